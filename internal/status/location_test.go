package status

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestNoActionUsesTheToolsOfAnotherSupervisor(t *testing.T) {
	tools := map[string]cluster.SupervisorKind{
		"systemctl": cluster.Systemd, "journalctl": cluster.Systemd, "docker": cluster.Container, "kubectl": cluster.Pod,
	}
	kinds := []cluster.SupervisorKind{"", cluster.Unsupervised, cluster.Systemd, cluster.Container, cluster.Pod}

	for _, kind := range kinds {
		l := Location{kind: KindKeeper, supervisor: cluster.Supervisor{Kind: kind}}
		actions := []event.Action{
			l.inspect(), l.start(), l.Disable(), l.showLog("read"), l.exec("run", "du"), l.addReplica(),
			l.listChildren(), l.restartAny(), l.inspectAll(),
		}
		for _, action := range actions {
			for tool, owner := range tools {
				if owner != kind && strings.Contains(action.Do+action.Command, tool) {
					t.Errorf("supervisor %q: %+v uses %s", kind, action, tool)
				}
			}
		}
	}
}

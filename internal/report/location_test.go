package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

// supervise lets a keeper of the scene publish a supervisor.
func (s *scene) supervise(uid string, by cluster.Supervisor) {
	s.info(uid, func(info *cluster.KeeperInfo) { info.Supervisor = by })
}

func TestAdviceFitsTheSupervisorOfTheKeeper(t *testing.T) {
	for _, test := range []struct {
		supervisor cluster.Supervisor
		want       string
	}{
		{cluster.Supervisor{Kind: cluster.Systemd, Name: "db@main"}, "systemctl status db@main"},
		{cluster.Supervisor{Kind: cluster.Systemd, Name: "db; reboot"}, "systemctl status stolon-keeper"},
		{cluster.Supervisor{Kind: cluster.Container, Name: "0123456789ab"}, "docker ps --all --filter id=0123456789ab"},
		{cluster.Supervisor{Kind: cluster.Pod, Name: "db-2", Namespace: "shop"}, "kubectl -n shop get pod db-2 -o wide"},
		{cluster.Supervisor{Kind: cluster.Unsupervised}, "pgrep -a stolon-keeper"},
		{cluster.Supervisor{Kind: "of a later version"}, "pgrep -a stolon-keeper"},
	} {
		s := newScene()
		s.supervise("keeper2", test.supervisor)
		s.silence("keeper2", 30*time.Second)

		problems := Of(s.In).Problems
		i := slices.IndexFunc(problems, func(p Problem) bool { return p.Code == KeeperGone })
		if i < 0 {
			t.Fatalf("the silent keeper is no problem: %+v", problems)
		}
		if got := problems[i].Remedy[0].Command; got != test.want {
			t.Errorf("%+v: command = %q, want %q", test.supervisor, got, test.want)
		}
	}
}

func TestProcessWithoutInfoIsAssumedToBeDeployedLikeTheOthers(t *testing.T) {
	s := newScene()
	s.supervise("keeper0", cluster.Supervisor{Kind: cluster.Pod, Name: "db-0", Namespace: "shop"})
	s.Proxies = nil

	got := Of(s.In).Locate(ProxyKind, "").reviveAny().Command
	if want := "kubectl -n shop describe pod -l component=stolon-proxy"; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

func TestNoStepUsesTheToolsOfAnotherSupervisor(t *testing.T) {
	tools := map[string]cluster.SupervisorKind{
		"systemctl": cluster.Systemd, "journalctl": cluster.Systemd, "docker": cluster.Container, "kubectl": cluster.Pod,
	}
	for _, kind := range []cluster.SupervisorKind{"", cluster.Unsupervised, cluster.Systemd, cluster.Container, cluster.Pod} {
		l := Location{kind: KeeperKind, supervisor: cluster.Supervisor{Kind: kind}}
		steps := []Step{
			l.inspect(), l.restart(), l.Disable(), l.ShowLog("read"), l.Exec("run", "du"), l.AddReplica(),
			l.listChildren(), l.reviveAny(), l.inspectAll(),
		}
		for _, step := range steps {
			for tool, owner := range tools {
				if owner != kind && strings.Contains(step.Do+step.Command, tool) {
					t.Errorf("supervisor %q: %+v uses %s", kind, step, tool)
				}
			}
		}
	}
}

func TestAdviceForPodsWithoutWritesAssumesNoEtcd(t *testing.T) {
	s := newScene()
	s.supervise("keeper0", cluster.Supervisor{Kind: cluster.Pod, Name: "db-0", Namespace: "shop"})
	s.fullFor(32 * time.Second)

	problems := Of(s.In).Problems
	if len(problems) == 0 || problems[0].Code != NoWrites {
		t.Fatalf("problems = %+v, want %s", problems, NoWrites)
	}
	want := "kubectl -n shop logs -l component=stolon-keeper --tail 200"
	if got := problems[0].Remedy[0].Command; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

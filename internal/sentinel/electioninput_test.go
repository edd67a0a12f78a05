package sentinel

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

func TestElectionInputIsStoredWithoutSecrets(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		spec := &cluster.Spec{
			PGParameters: map[string]string{"archive_command": "put --key hunter2", "work_mem": "4MB"},
			PGHBA:        []string{"host all all ::/0 ldap ldapbindpasswd=hunter2"},
		}
		in := plan.Input{View: cluster.View{Data: cluster.New("cluster1", spec, time.Time{})}}

		// A switchover back to the old master must not replace the input of the failover.
		for _, sw := range []*cluster.Switchover{nil, {ID: "back"}} {
			s.recordElectionInput(in, plan.Decision{Records: cluster.Records{Switchover: sw}})
			s.saveElectionInput(t.Context(), f.state())
		}

		for _, kind := range store.ElectionKinds() {
			stored, err := f.state().ElectionInput(kind)
			if text := string(stored); err != nil || strings.Contains(text, "hunter2") || !strings.Contains(text, "4MB") {
				t.Errorf("%s: stored %s (%v), want work_mem and no secret", kind, text, err)
			}
		}
		if n := f.logs.FilterLevelExact(zap.InfoLevel).FilterMessage("input of the election").Len(); n > 0 {
			t.Errorf("logged %d times at info level, want 0", n)
		}
	})
}

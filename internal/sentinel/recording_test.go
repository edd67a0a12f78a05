package sentinel

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// What a change of master was decided on is stored when clients have a master again, and
// without the secrets that the cluster spec may hold.
func TestWhatAChangeOfMasterWentByIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		if err := r.client().Update(t.Context(), func(cd *cluster.ClusterData) error {
			cd.Cluster.Spec.PGParameters = map[string]string{"archive_command": "put --key hunter2", "work_mem": "4MB"}
			cd.Cluster.Spec.PGHBA = []string{"host all all ::/0 ldap ldapbindpasswd=hunter2"}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		s := r.stepping("s1")
		r.beat("1")
		read := func() *store.State {
			t.Helper()
			st, err := r.client().State(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return st
		}
		st := read()
		s.mem = plan.Observe(s.mem, View(st), s.opts.Clock(), true)
		d, recording := s.next(View(st), s.opts.Clock(), 0)
		if len(d.Events) == 0 {
			t.Fatal("nothing was decided")
		}
		for _, kind := range []event.Code{event.KeeperUnhealthy, event.MasterFailed, event.MasterElected, event.SwitchoverFenced} {
			s.keepRecording(recording, []event.Event{{Code: event.EnabledProxiesChanged}, {Code: kind}})
		}
		s.saveRecordings(t.Context(), st)
		if got := cluster.ParseRecordedDecisions(read().Ext[cluster.ExtDecisions].Value); len(got) != 0 {
			t.Errorf("%d recordings were stored while clients had no master", len(got))
		}
		led := read()
		led.Data.Proxy = &cluster.Proxy{Spec: cluster.ProxySpec{MasterDBUID: "db"}}
		s.saveRecordings(t.Context(), led)
		stored := cluster.ParseRecordedDecisions(read().Ext[cluster.ExtDecisions].Value)
		if len(stored) != 3 {
			t.Fatalf("%d recordings are stored, want 3", len(stored))
		}
		s.saveRecordings(t.Context(), led)
		if got := cluster.ParseRecordedDecisions(read().Ext[cluster.ExtDecisions].Value); len(got) != 3 {
			t.Errorf("%d recordings are stored when there is none to add", len(got))
		}
		again, err := UnpackRecording(stored[0])
		if err != nil {
			t.Fatal(err)
		}
		if text := string(store.Encode(again)); strings.Contains(text, "hunter2") || !strings.Contains(text, "4MB") {
			t.Errorf("stored: %s", text)
		}
		if !slices.Equal(again.Outcome.Did, recording.Outcome.Did) {
			t.Errorf("stored as %q, decided %q", again.Outcome.Did, recording.Outcome.Did)
		}
		if differs := Replay(again); len(differs) > 0 {
			t.Errorf("decided again, it differs: %v", differs)
		}
		again.Input.Data.Keepers["k"].Status.Healthy = false
		again.Input.StoreTimeout = 0
		again.Outcome.Did = nil
		if differs := Replay(again); len(differs) == 0 {
			t.Error("a difference is not told")
		}
	})
}

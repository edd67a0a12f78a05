package sentinel

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// recordDecision returns a leader and the recording of a decision on a spec that contains the secret "hunter2".
func (f *fixture) recordDecision() (*Sentinel, *plan.Recording) {
	f.t.Helper()
	f.createCluster("")
	f.update(func(cd *cluster.ClusterData) {
		cd.Cluster.Spec.PGParameters = map[string]string{"archive_command": "put --key hunter2", "work_mem": "4MB"}
		cd.Cluster.Spec.PGHBA = []string{"host all all ::/0 ldap ldapbindpasswd=hunter2"}
	})
	s := f.newLeader("s1")
	f.publishKeeper("1")

	st := f.state()
	s.observe(st, true)
	d, recording := s.decide(st, s.opts.Clock())
	if len(d.Events) == 0 {
		f.t.Fatal("nothing was decided")
	}
	return s, recording
}

func TestRecordingsAreStoredOnceClientsHaveMaster(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		s, recording := f.recordDecision()
		codes := []event.Code{event.KeeperUnhealthy, event.MasterFailed, event.MasterElected, event.SwitchoverFenced}
		for _, code := range codes {
			s.queueRecording(recording, []event.Event{{Code: event.EnabledProxiesChanged}, {Code: code}})
		}
		save := func(when string, st *store.State, want int) {
			t.Helper()
			s.saveRecordings(t.Context(), st)
			stored, err := f.store.Decisions(t.Context())
			if err != nil || len(stored) != want {
				t.Errorf("%s: %d recordings are stored (%v), want %d", when, len(stored), err, want)
			}
		}

		save("while fenced", f.state(), 0)

		routed := f.state()
		routed.Data = f.data()
		routed.Data.Proxy = &cluster.Proxy{Spec: cluster.ProxySpec{MasterDBUID: "db"}}
		save("when routed", routed, 3)
		save("with an empty queue", routed, 3)
	})
}

func TestStoredRecordingHasNoSecretsAndReplays(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		_, recording := f.recordDecision()
		unpacked, err := UnpackRecording(cluster.RecordedDecision{Recording: packRecording(recording)})
		f.must(err)

		if text := string(store.Encode(unpacked)); strings.Contains(text, "hunter2") || !strings.Contains(text, "4MB") {
			t.Errorf("stored %s, want work_mem but no secret", text)
		}
		if got, want := unpacked.Outcome.Events, recording.Outcome.Events; !slices.Equal(got, want) {
			t.Errorf("stored outcome = %q, want %q", got, want)
		}
		if differences := Replay(unpacked); len(differences) > 0 {
			t.Errorf("Replay() = %v, want no differences", differences)
		}

		unpacked.Input.Data.Keepers["k"].Status.Healthy = false
		unpacked.Input.StoreTimeout = 0
		unpacked.Outcome.Events = nil
		if differences := Replay(unpacked); len(differences) == 0 {
			t.Error("Replay() of a modified recording found no difference")
		}
	})
}

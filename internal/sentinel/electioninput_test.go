package sentinel

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/log"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

func TestElectionInputIsLoggedWithoutSecrets(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		f.must(f.commitElection(f.newLeader("s1"), f.state(), &cluster.Spec{
			PGParameters: map[string]string{
				"archive_command": "put --key hunter2",
				"extension.key":   "hunter3",
				"cluster_name":    "https://user:hunter4@host",
				"work_mem":        "4MB",
			},
			PGHBA:         []string{"host all all ::/0 ldap ldapbindpasswd=hunter5"},
			StandbyConfig: &cluster.StandbyConfig{StandbySettings: &cluster.StandbySettings{PrimaryConninfo: "hunter6"}},
		}))

		logged := f.loggedElectionInputs()
		if len(logged) != 1 || strings.Contains(logged[0], "hunter") || !strings.Contains(logged[0], "4MB") {
			t.Errorf("logged %q, want one input, with work_mem and no secret", logged)
		}
	})
}

func TestInputOfARejectedElectionIsNotLogged(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		stale := f.state()
		stale.DataRevision--

		err := f.commitElection(s, stale, &cluster.Spec{})
		if logged := f.loggedElectionInputs(); err == nil || len(logged) > 0 {
			t.Errorf("commit() = %v, and logged %q; want a conflict and no input", err, logged)
		}
	})
}

// The write itself adds to the evidence, but the log must have what the election was decided on.
func TestLoggedElectionInputHasTheEvidenceFromBeforeTheWrite(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		time.Sleep(time.Second) // the write then records its latency at a later time
		want := string((&log.Redactor{KeepSingleWords: true}).JSON(store.Encode(s.evidence)))
		f.must(f.commitElection(s, f.state(), &cluster.Spec{}))

		if logged := f.loggedElectionInputs(); len(logged) != 1 || !strings.Contains(logged[0], want) {
			t.Errorf("logged %q, want one input with the evidence %s", logged, want)
		}
	})
}

// commitElection makes the sentinel write an election that is based on st, and whose input has that spec.
func (f *fixture) commitElection(s *Sentinel, st *store.State, spec *cluster.Spec) error {
	in := plan.Input{Data: cluster.New("c", spec, time.Time{})}
	return s.commit(f.t.Context(), st, in, plan.Decision{
		Data:   f.data(),
		Events: []event.Event{{Code: event.MasterElected, DB: "db"}},
	})
}

// loggedElectionInputs returns the inputs in the default log, as JSON.
func (f *fixture) loggedElectionInputs() (inputs []string) {
	for _, entry := range f.logs.FilterLevelExact(zap.InfoLevel).FilterMessage("input of the election").All() {
		inputs = append(inputs, string(store.Encode(entry.ContextMap()["election"])))
	}
	return inputs
}

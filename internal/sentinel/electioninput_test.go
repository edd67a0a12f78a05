package sentinel

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestElectionInputIsStoredWithoutSecrets(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		spec := &cluster.Spec{
			PGParameters: map[string]string{"archive_command": "put --key hunter2", "work_mem": "4MB"},
			PGHBA:        []string{"host all all ::/0 ldap ldapbindpasswd=hunter2"},
		}

		// A switchover back to the old master must not replace the input of the failover.
		for _, sw := range []*cluster.Switchover{nil, {ID: "back"}} {
			f.must(f.commitElection(s, spec, sw))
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

// The leader may never learn that its election was written, or lose the leadership before its next write.
func TestElectionInputIsWrittenWithTheElection(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		before := f.state().DataRevision
		f.hangIf(func(r memory.Request) bool { return r.Kind == memory.Commit && r.Stage == memory.After })

		err := f.commitElection(s, &cluster.Spec{}, nil)
		if written := f.state().DataRevision != before; err == nil || !written {
			t.Fatalf("commit() = %v, written = %t; want a write whose response is lost", err, written)
		}
		if stored, err := f.state().ElectionInput(store.FailoverElection); stored == nil || err != nil {
			t.Errorf("stored %q (%v), want the input", stored, err)
		}
	})
}

// A report must not present the input of an earlier election as that of the last one.
func TestOversizedElectionInputIsOmitted(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		f.must(f.commitElection(s, &cluster.Spec{}, nil))
		f.must(f.commitElection(s, &cluster.Spec{PGHBA: []string{strings.Repeat("x", 1<<20)}}, nil))

		stored, err := f.state().ElectionInput(store.FailoverElection)
		if err != nil || !strings.HasPrefix(string(stored), `{"omitted":`) {
			t.Errorf("stored %.100q (%v), want a notice of the omission", stored, err)
		}
	})
}

// The write itself adds to the evidence, but the log must have what the election was decided on.
func TestLoggedElectionInputIsTheStoredOne(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		core, logs := observer.New(zap.DebugLevel)
		s.log = zap.New(core)
		time.Sleep(time.Second) // the write then records its latency at a later time
		f.must(f.commitElection(s, &cluster.Spec{}, nil))

		stored, err := f.state().ElectionInput(store.FailoverElection)
		entries := logs.FilterMessage("input of the election").All()
		if err != nil || len(entries) != 1 {
			t.Fatalf("ElectionInput() = %v, with %d log entries; want the input and 1", err, len(entries))
		}
		if logged := store.Encode(entries[0].ContextMap()["election"]); !bytes.Equal(logged, stored) {
			t.Errorf("logged %s, want %s", logged, stored)
		}
	})
}

// commitElection makes the sentinel write an election whose input has that spec. sw is nil for a failover.
func (f *fixture) commitElection(s *Sentinel, spec *cluster.Spec, sw *cluster.Switchover) error {
	in := plan.Input{View: cluster.View{Data: cluster.New("c", spec, time.Time{})}}
	return s.commit(f.t.Context(), f.state(), in, plan.Decision{
		Data:    f.data(),
		Records: cluster.Records{Switchover: sw},
		Events:  []event.Event{{Code: event.MasterElected, DB: "db"}},
	})
}

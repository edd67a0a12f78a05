package sentinel

import (
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/event"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// Reports are dated by the response to a read, and timeouts are evaluated as of its request.
func TestSlowReadDoesNotCountAsSilence(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		s := f.newLeader("s1")
		for _, infoUID := range []string{"1", "2"} {
			f.publishKeeper(infoUID)
			f.step(s)
		}
		for range 6 {
			time.Sleep(3200 * time.Millisecond)
			s.maintainSession(t.Context())
			f.put(f.raw.ExtKey("other"), 1) // shows that the store accepts writes
			f.step(s)
		}

		f.hangIf(func(r memory.Request) bool {
			if r.Kind == memory.List && r.Stage == memory.After {
				time.Sleep(900 * time.Millisecond) // a slower read would be repeated
			}
			return false
		})
		f.step(s) // sent 19.2 s after the last heartbeat, answered 20.1 s after it
		if status := f.data().Keepers["k"].Status; !status.Healthy {
			t.Errorf("keeper status = %+v, want healthy", status)
		}

		f.publishKeeper("3")
		f.step(s)
		if got, want := s.writeDueAt(), s.opts.Clock().Add(s.settings.SleepInterval.Duration*11/10); got != want {
			t.Errorf("the next write is due at %s, want %s, counted from the response", got, want)
		}
	})
}

func TestDeposedLeaderCannotWrite(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		s := f.newLeader("s1")
		f.depose("s1")

		f.publishKeeper("1")
		_ = s.readDecideWrite(t.Context()) // the first heartbeat may not cause a write
		f.publishKeeper("2")
		if err := s.readDecideWrite(t.Context()); !errors.Is(err, store.ErrConflict) {
			t.Errorf("readDecideWrite() = %v, want %v", err, store.ErrConflict)
		}
	})
}

// No process could repair cluster data that all of them reject.
func TestInvalidDecisionIsNotWritten(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		s := f.newLeader("s1")
		s.opts.NewUID = func() string { return "no/uid" } // for the first DB
		f.step(s)

		if cd := f.data(); cd.Validate() != nil || len(cd.DBs) != 0 {
			t.Errorf("the cluster data has %d DBs and the error %v, want none", len(cd.DBs), cd.Validate())
		}
		if !event.Contains(s.problems, event.InvalidDecision) {
			t.Errorf("problems = %v, want %s", s.problems, event.InvalidDecision)
		}
	})
}

func TestNewLeaderWritesOnce(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("db")
		s := f.newLeader("s1")
		for range 5 {
			f.step(s)
		}

		if n := f.dataWrites("s1"); n == 0 || n > 2 {
			t.Errorf("a new leader wrote %d times, want once, or twice with its observations", n)
		}
		if s.session.role != leader {
			t.Errorf("role = %d, want %d", s.session.role, leader)
		}
	})
}

func TestWatchOlderThanLastReadIsNotObserved(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		f.publishKeeper("1")
		s := f.newLeader("s1")
		s.session.role = follower
		synctest.Wait()
		s.watcher.Drain()
		initial := s.evidence

		s.newestRead = f.state().Newest + 1
		s.reconcile(t.Context(), false)
		if !reflect.DeepEqual(s.evidence, initial) {
			t.Errorf("a stale watch was observed: %+v", s.evidence)
		}

		s.newestRead = 0
		s.reconcile(t.Context(), false)
		if reflect.DeepEqual(s.evidence, initial) {
			t.Error("a current watch was not observed")
		}
	})
}

func TestHeartbeatShowsThatStoreAcceptsWrites(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		s := f.newLeader("s1")
		time.Sleep(time.Minute)

		s.publishHeartbeat(t.Context())
		if due, now := s.writeDueAt(), s.opts.Clock(); due <= now {
			t.Errorf("the next write is due at %s, want later than %s", due, now)
		}
	})
}

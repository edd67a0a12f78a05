package ctl

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// electSentinel makes a sentinel of this version the leader.
func (f *fixture) electSentinel() {
	f.t.Helper()
	f.put(f.store.Raw().SentinelKey("new"), `{"UID":"new","infoUID":"1"}`)
	if _, err := f.store.Raw().Campaign(f.t.Context(), f.store.Raw().ElectionKey(), "new", 2*time.Hour); err != nil {
		f.t.Fatal(err)
	}
}

// startSwitchover loads a cluster, runs "stolonctl switchover", and returns once that waits for the sentinel.
func (f *fixture) startSwitchover() <-chan result {
	f.t.Helper()
	f.load("async")
	f.electSentinel()
	ended := make(chan result, 1)
	go func() { ended <- f.run("", "switchover", "--yes") }()
	synctest.Wait()
	return ended
}

func (f *fixture) hasSwitchover() bool {
	f.t.Helper()
	requests, err := f.store.Requests(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	_, ok := requests.Operations[cluster.OpSwitchover]
	return ok
}

func TestSwitchoverIsRejectedUnderLeaderOf017(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	leader, err := f.store.Raw().Leader(t.Context(), f.store.Raw().ElectionKey())
	if err != nil || leader == "" {
		t.Fatalf("leader %q, %v", leader, err)
	}
	f.mustFail("sentinel "+leader+" leads: it runs stolon 0.17", "", "switchover", "--yes")
}

// The read after the switchover only provides the name of the new master.
func TestSwitchoverSucceedsEvenIfFinalReadFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		var unreachable atomic.Bool
		f.hook = func(_ context.Context, r memory.Request) error {
			if unreachable.Load() && r.Kind == memory.Get {
				return errors.New("store unreachable")
			}
			return nil
		}
		ended := f.startSwitchover()
		unreachable.Store(true)
		f.putResult(cluster.OpSwitchover, cluster.Result{ID: "0badcafe", State: cluster.OperationSucceeded})
		if r := <-ended; r.code != 0 || !strings.Contains(r.stdout, "switched over from keeper keeper1") {
			t.Errorf("stolonctl switchover ended with %+v, want a success", r)
		}
	})
}

// A switchover that no sentinel has accepted when the command ends never happens. For one in progress, the command
// waits for the result.
func TestSwitchoverIsWithdrawnWhenCommandEnds(t *testing.T) {
	for name, tt := range map[string]struct {
		accepted, interrupted bool
		why                   string
	}{
		"interrupted before a sentinel knows of it": {false, true, "not switched over: interrupted"},
		"interrupted while it is prepared":          {true, true, "not switched over: the request was withdrawn"},
		"no sentinel does anything": {
			false, false, "not switched over: no sentinel reported its end in time",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				interrupted, interrupt := context.WithCancel(t.Context())
				f.signals = func() (context.Context, func()) { return interrupted, func() {} }
				ended := f.startSwitchover()

				time.Sleep(50 * time.Second) // far longer than the lease of the request
				if !f.hasSwitchover() {
					t.Fatal("the request is gone while stolonctl waits")
				}
				if tt.accepted {
					f.put(f.store.Raw().ExtKey(store.ExtSwitchover), `{"id":"0badcafe","phase":"preparing"}`)
					synctest.Wait()
				}
				if tt.interrupted {
					interrupt()
				} else {
					time.Sleep(100 * time.Second)
				}
				synctest.Wait()
				if f.hasSwitchover() {
					t.Error("the operation was not withdrawn")
				}
				if tt.accepted {
					f.putResult(cluster.OpSwitchover, cluster.Result{
						ID: "0badcafe", State: cluster.OperationFailed, Reason: "the request was withdrawn",
					})
				}
				if r := <-ended; r.code != 1 || !strings.Contains(r.stderr, tt.why) {
					t.Errorf("stolonctl switchover ended with %+v, want %q", r, tt.why)
				}
				interrupt()
			})
		})
	}
}

func TestSwitchoverOutlastsSlowShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ended := f.startSwitchover()
		f.put(f.store.Raw().ExtKey(store.ExtSwitchover), `{"id":"0badcafe","phase":"stopping"}`)
		time.Sleep(time.Hour)
		f.putResult(cluster.OpSwitchover, cluster.Result{ID: "0badcafe", State: cluster.OperationSucceeded})
		if r := <-ended; r.code != 0 {
			t.Errorf("stolonctl switchover ended with %+v, want a success", r)
		}
	})
}

func TestSwitchoverWaitsUntilCommitsAreAcknowledged(t *testing.T) {
	for name, tt := range map[string]struct {
		commitsWait time.Duration
		code        int
		want        string
	}{
		"a standby comes":  {30 * time.Second, 0, "\nsync "},
		"no standby comes": {time.Hour, exitCommitsWait, "commits still wait for a synchronous standby"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				setCommitsWait := func(wait bool) {
					err := f.store.Update(t.Context(), func(cd *cluster.ClusterData) error {
						cd.Master().Status.CommitsWait = wait
						return nil
					})
					if err != nil {
						t.Fatal(err)
					}
				}
				ended := f.startSwitchover()
				setCommitsWait(true)
				f.putResult(cluster.OpSwitchover, cluster.Result{ID: "0badcafe", State: cluster.OperationSucceeded})
				time.Sleep(tt.commitsWait)
				setCommitsWait(false)
				if r := <-ended; r.code != tt.code || !strings.Contains(r.stdout+r.stderr, tt.want) {
					t.Errorf("stolonctl switchover ended with %+v, want exit code %d and %q", r, tt.code, tt.want)
				}
			})
		})
	}
}

// A leader that dies after the election leaves no result, and the next one refuses the request.
func TestSwitchoverIsNotReportedAsFailedIfTheMasterHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ended := f.startSwitchover()
		f.elect("keeper0")
		f.putResult(cluster.OpSwitchover, cluster.Result{ID: "0badcafe", State: cluster.OperationFailed})
		if r := <-ended; r.code != exitUnknown || !strings.Contains(r.stderr, "keeper keeper0 has the master now") {
			t.Errorf("stolonctl switchover ended with %+v, want an unknown outcome", r)
		}
	})
}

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
	"stolon/internal/store/kv/memory"
)

// A sentinel of 0.17 does nothing for switchovers, so that none is asked for.
func TestASwitchoverNeedsALeaderThatKnowsIt(t *testing.T) {
	b := newBench(t)
	b.load("async")
	leader, err := b.store.Leader(t.Context(), b.store.ElectionKey())
	if err != nil || leader == "" {
		t.Fatalf("leader %q, %v", leader, err)
	}
	b.fails("sentinel "+leader+" leads: it is of stolon 0.17", "", "switchover", "--yes")
}

// What is read after the end is only for the words.
func TestASwitchoverThatWasDoneIsASuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.put(b.store.SentinelKey("new"), `{"UID":"new","infoUID":"1"}`)
		if _, err := b.store.Campaign(t.Context(), b.store.ElectionKey(), "new", time.Hour); err != nil {
			t.Fatal(err)
		}
		var away atomic.Bool
		b.hook = func(_ context.Context, r memory.Request) error {
			if away.Load() && r.Kind == memory.Get {
				return errors.New("the store is away")
			}
			return nil
		}
		ended := make(chan result, 1)
		go func() { ended <- b.run("", "switchover", "--yes") }()
		synctest.Wait()
		away.Store(true)
		b.put(b.store.ResultKey(cluster.OpSwitchover), `{"id":"0badcafe","state":"succeeded"}`)
		if r := <-ended; r.code != 0 || !strings.Contains(r.out, "switched over from keeper keeper1") {
			t.Errorf("stolonctl switchover ended with %+v, want a success", r)
		}
	})
}

// A request ends with the stolonctl that made it: what no sentinel has taken up
// by then never happens, and of the rest the sentinel tells the end.
func TestASwitchoverEndsWithItsStolonctl(t *testing.T) {
	for name, tt := range map[string]struct {
		taken, interrupted bool
		why                string
	}{
		"interrupted before a sentinel knows of it": {false, true, "not switched over: interrupted"},
		"interrupted while it is prepared":          {true, true, "not switched over: the request was withdrawn"},
		"no sentinel does anything":                 {false, false, "not switched over: no sentinel reported its end in time"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.load("async")
				b.put(b.store.SentinelKey("new"), `{"UID":"new","infoUID":"1"}`)
				if _, err := b.store.Campaign(t.Context(), b.store.ElectionKey(), "new", time.Hour); err != nil {
					t.Fatal(err)
				}
				interrupted, interrupt := context.WithCancel(t.Context())
				b.signals = func() (context.Context, func()) { return interrupted, func() {} }
				ended := make(chan result, 1)
				go func() { ended <- b.run("", "switchover", "--yes") }()

				time.Sleep(100 * time.Second) // far longer than the lease of the request
				asked := func() bool {
					kv, err := b.store.Get(t.Context(), b.store.OperationKey(cluster.OpSwitchover))
					return err == nil && kv != nil
				}
				if !asked() {
					t.Fatal("the request is gone while stolonctl waits")
				}
				if tt.taken {
					b.put(b.store.ExtKey(cluster.ExtSwitchover), `{"id":"0badcafe","phase":"preparing"}`)
					synctest.Wait()
				}
				if tt.interrupted {
					interrupt()
				} else {
					time.Sleep(100 * time.Second)
				}
				synctest.Wait()
				if asked() {
					t.Error("the request outlives the end of the waiting")
				}
				if tt.taken {
					b.put(b.store.ResultKey(cluster.OpSwitchover), `{"id":"0badcafe","state":"failed","reason":"the request was withdrawn"}`)
				}
				if r := <-ended; r.code != 1 || !strings.Contains(r.errout, tt.why) {
					t.Errorf("stolonctl switchover ended with %+v, want %q", r, tt.why)
				}
				interrupt()
			})
		})
	}
}

func TestASwitchoverLastsUntilCommitsAreAcknowledged(t *testing.T) {
	for name, tt := range map[string]struct {
		commitsWait time.Duration
		want        string
	}{
		"a standby comes":  {30 * time.Second, "\nsync "},
		"no standby comes": {time.Hour, "commits still wait for a synchronous standby"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.load("async")
				b.put(b.store.SentinelKey("new"), `{"UID":"new","infoUID":"1"}`)
				if _, err := b.store.Campaign(t.Context(), b.store.ElectionKey(), "new", 2*time.Hour); err != nil {
					t.Fatal(err)
				}
				setCommitsWait := func(wait bool) {
					err := b.store.Update(t.Context(), func(cd *cluster.ClusterData) error {
						cd.Master().Status.CommitsWait = wait
						return nil
					})
					if err != nil {
						t.Fatal(err)
					}
				}
				ended := make(chan result, 1)
				go func() { ended <- b.run("", "switchover", "--yes") }()
				synctest.Wait()
				setCommitsWait(true)
				b.put(b.store.ResultKey(cluster.OpSwitchover), `{"id":"0badcafe","state":"succeeded"}`)
				time.Sleep(tt.commitsWait)
				setCommitsWait(false)
				if r := <-ended; r.code != 0 || !strings.Contains(r.out, tt.want) {
					t.Errorf("stolonctl switchover ended with %+v, want a success with %q", r, tt.want)
				}
			})
		})
	}
}

package ctl

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// ackPause makes all keepers acknowledge the pause.
func (f *fixture) ackPause(id string) {
	st, err := f.store.State(f.t.Context())
	if err != nil {
		f.t.Error(err)
		return
	}
	for uid, info := range st.Keepers {
		info.Paused = id
		if _, err := f.store.Raw().Commit(context.Background(), nil, []kv.Op{
			{Key: f.store.Raw().KeeperKey(uid), Value: store.Encode(info)},
		}); err != nil {
			f.t.Error(err)
		}
	}
}

func TestPauseAndResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.mustFail("not paused: sentinel ", "", "pause")
		f.upgradeProcesses()
		f.daemons.Go(func() {
			time.Sleep(time.Second)
			f.ackPause("0badcafe")
		})
		if out := f.mustRun("", "pause", "--for=2h"); out != "paused for 2h0m0s, or until \"stolonctl resume\"\n" {
			t.Errorf("pause printed %q", out)
		}
		for format, want := range map[string]string{
			"text":    "The cluster was paused 0s ago by ann@db1 and remains paused for another 2h",
			"json":    `The cluster was paused`,
			"table":   "The cluster is paused.",
			"json-v2": `"by": "ann@db1"`, "yaml": `by: "ann@db1"`,
		} {
			if out := f.mustRun("", "status", "-f", format); !strings.Contains(out, want) {
				t.Errorf("status -f %s printed %s without %q", format, out, want)
			}
		}
		for _, args := range [][]string{{"switchover", "--yes"}, {"failkeeper", "keeper1"}, {"promote", "--yes"}} {
			f.mustFail(`the cluster is paused, by ann@db1; run "stolonctl resume" first`, "", args...)
		}
		if out := f.mustRun("", "resume", "--yes"); out != "resumed after 0s\n" {
			t.Errorf("resume printed %q", out)
		}
		if r := f.run("", "resume"); r.code != 0 || r.stderr != "the cluster is not paused\n" {
			t.Errorf("resume of a cluster that is not paused: %+v", r)
		}
		h, err := f.store.History(t.Context())
		if err != nil || len(h) != 2 {
			t.Fatalf("the history is %+v, %v", h, err)
		}
		if h[0].What != event.Paused || h[1].What != event.Resumed || h[0].By != "ann@db1" {
			t.Errorf("the history is %+v", h)
		}
	})
}

func TestPauseListsBusyKeepers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		r := f.run("", "pause")
		if r.code != 0 || !strings.Contains(r.stderr,
			"keeper keeper1: it has not answered yet; after that it leaves PostgreSQL alone\n") {
			t.Errorf("pause: %+v", r)
		}
	})
}

// A master whose keeper doesn't run would be replaced soon after the end of the pause.
func TestResumeIsRejectedIfItWouldCauseFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		f.run("", "pause")
		master := f.data().Master().Spec.KeeperUID
		st, err := f.store.State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		info := st.Keepers[master]
		info.Stopping = true
		f.put(f.store.Raw().KeeperKey(master), string(store.Encode(info)))
		f.mustFail("not resumed: the master's keeper, "+master+", is not running", "", "resume")
		f.mustRun("", "resume", "--yes")
	})
}

// Whether the master is replaced after the pause is the leader's verdict.
func TestResumeFollowsTheVerdict(t *testing.T) {
	for name, tt := range map[string]struct {
		edit    func(*cluster.Verdicts)
		refusal string
	}{
		"replaced":     {func(*cluster.Verdicts) {}, "keeper keeper0 takes over"},
		"kept":         {func(v *cluster.Verdicts) { v.KeptWithoutKeeper = true }, ""},
		"no candidate": {func(v *cluster.Verdicts) { v.Candidates = nil }, ""},
		"outdated":     {func(v *cluster.Verdicts) { v.KeptWithoutKeeper, v.Master = true, "former" }, "is unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.load("async")
				f.upgradeProcesses()
				f.run("", "pause")
				master := f.data().Master()
				verdicts := &cluster.Verdicts{
					SilentKeepers: []string{master.Spec.KeeperUID}, Master: master.UID, Candidates: []string{"keeper0"},
				}
				tt.edit(verdicts)
				f.publishVerdicts(verdicts)

				if tt.refusal == "" {
					f.mustRun("", "resume")
				} else if r := f.run("", "resume"); r.code != 1 || !strings.Contains(r.stderr, tt.refusal) {
					t.Errorf("got %+v, want code 1 and %q", r, tt.refusal)
				}
			})
		})
	}
}

// A sentinel whose clock is past the end of the pause ends it at once. The operator must not believe that the cluster
// is paused.
func TestPauseFailsIfItExpiresImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		f.daemons.Go(func() { // the sentinel
			time.Sleep(time.Second)
			if _, err := f.store.Resume(context.Background(), cluster.HistoryEntry{}); err != nil {
				t.Error(err)
			}
		})
		r := f.run("", "pause", "--for=10m")
		if r.code != 1 || r.stdout != "" || !containsAll(r.stderr, "the pause has ended already", "2026-01-02 03:14 UTC") {
			t.Errorf("pause: %+v", r)
		}
	})
}

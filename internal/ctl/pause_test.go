package ctl

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// modern makes the processes of a store of 0.17 ones of ours.
func (b *bench) modern() {
	b.t.Helper()
	st, err := b.store.State(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	for uid, info := range st.Sentinels {
		info.InfoUID, info.Features = "i", cluster.Features{cluster.Pausing, cluster.Copying, cluster.Scheduling}
		b.put(b.store.SentinelKey(uid), string(store.Encode(info)))
	}
	for uid, info := range st.Keepers {
		info.Features = cluster.Features{cluster.FailClosedPromotion, cluster.Ping, cluster.SwitchoverSupport, cluster.Pausing, cluster.Restarting, cluster.Reloading, cluster.Crashing, cluster.Quitting, cluster.Checking, cluster.Copying}
		b.put(b.store.KeeperKey(uid), string(store.Encode(info)))
	}
}

// heed has the keepers say that they heed the pause.
func (b *bench) heed(id string) {
	st, err := b.store.State(b.t.Context())
	if err != nil {
		b.t.Error(err)
		return
	}
	for uid, info := range st.Keepers {
		info.Paused = id
		if _, err := b.store.Commit(b.t.Context(), nil, []store.Op{{Key: b.store.KeeperKey(uid), Value: store.Encode(info)}}); err != nil {
			b.t.Error(err)
		}
	}
}

func TestAClusterIsPausedAndResumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.fails("not paused: sentinel ", "", "pause")
		b.modern()
		go func() {
			time.Sleep(time.Second)
			b.heed("0badcafe")
		}()
		if out := b.ok("", "pause", "--for=2h"); out != "paused for 2h0m0s, or until \"stolonctl resume\"\n" {
			t.Errorf("pause printed %q", out)
		}
		for format, want := range map[string]string{
			"text": "The cluster was paused 0s ago by ann@db1 and stays so for another 2h", "json": `The cluster was paused`, "table": "The cluster is paused.",
			"json-v2": `"by": "ann@db1"`, "yaml": `by: "ann@db1"`,
		} {
			if out := b.ok("", "status", "-f", format); !strings.Contains(out, want) {
				t.Errorf("status -f %s printed %s without %q", format, out, want)
			}
		}
		for _, args := range [][]string{{"switchover", "--yes"}, {"failkeeper", "keeper1"}, {"promote", "--yes"}} {
			b.fails(`the cluster is paused, by ann@db1; run "stolonctl resume" first`, "", args...)
		}
		if out := b.ok("", "resume", "--yes"); out != "resumed after 0s\n" {
			t.Errorf("resume printed %q", out)
		}
		if r := b.run("", "resume"); r.code != 0 || r.errout != "the cluster is not paused\n" {
			t.Errorf("resume of a cluster that is not paused: %+v", r)
		}
		h, err := b.store.History(t.Context())
		if err != nil || len(h) != 2 || h[0].What != "paused" || h[1].What != "resumed" || h[0].By != "ann@db1" {
			t.Errorf("the history is %+v, %v", h, err)
		}
	})
}

// Who pauses is told which keepers are still busy, such as with a copy.
func TestAPauseTellsWhoIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.modern()
		r := b.run("", "pause")
		if r.code != 0 || !strings.Contains(r.errout, "keeper keeper1: it has not answered yet; after that it leaves PostgreSQL alone\n") {
			t.Errorf("pause: %+v", r)
		}
	})
}

// A master whose keeper doesn't run would be replaced soon after the end of the pause.
func TestAResumeThatWouldReplaceTheMasterIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.modern()
		b.run("", "pause")
		master := b.data().Master().Spec.KeeperUID
		st, err := b.store.State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		info := st.Keepers[master]
		info.Stopping = true
		b.put(b.store.KeeperKey(master), string(store.Encode(info)))
		b.fails("not resumed: the master's keeper, "+master+", is not running", "", "resume")
		b.ok("", "resume", "--yes")
	})
}

// The end of a pause is reckoned from the answer, and a sentinel whose clock is past it ends the
// pause at once. The operator must not believe that the cluster is paused then.
func TestAPauseThatHasEndedAtOnceIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.modern()
		go func() { // the sentinel
			time.Sleep(time.Second)
			if _, err := b.store.Resume(t.Context(), cluster.HistoryEntry{}); err != nil {
				t.Error(err)
			}
		}()
		if r := b.run("", "pause", "--for=10m"); r.code != 1 || r.out != "" || !strings.Contains(r.errout, "the pause has ended already") || !strings.Contains(r.errout, "2026-01-02 03:14 UTC") {
			t.Errorf("pause: %+v", r)
		}
	})
}

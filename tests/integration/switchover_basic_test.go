//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A switchover loses nothing, with and without synchronous replication: no
// connection fails to be made, and the old master follows as it is.
func TestSwitchoverLosesNothing(t *testing.T) {
	forEachShape(t, func(t *testing.T, v variant, keepers int) {
		c := harness.Start(t, harness.Options{Keepers: keepers, Sentinels: 2, Proxies: 2, Spec: defaults(v.spec)})
		w := harness.StartWriter(c.Proxies[0].SQL(), c.Proxies[1].SQL())
		w.AwaitRows(t, waitTimeout, 20)
		for range 3 {
			master, standbys := c.Roles()
			at := time.Now()
			args := []string{"switchover", "--yes"}
			if !v.sync() { // else it may be one that isn't in sync
				args = append(args, "--to="+standbys[0].UID)
			}
			output := c.Ctl(args...)
			if !strings.Contains(output, "switched over from keeper "+master.UID+" to keeper ") {
				t.Errorf("stolonctl printed %q", output)
			}
			now, _ := c.Roles()
			if now == master || !v.sync() && now != standbys[0] {
				t.Errorf("%s is master after a switchover from %s", now.UID, master.UID)
			}
			w.AwaitRowsSince(t, waitTimeout, at, 20)
			t.Logf("%s without an acknowledgement", w.Gap(at).Round(time.Millisecond)) // 0.25 s on an idle machine
			c.AwaitHealthy(2*waitTimeout, keepers)
			master.WantLog("rejoined with the existing data")
		}

		master, _ := c.Roles()
		at := time.Now()
		c.Ctl("switchover", "--yes")
		w.AwaitRowsSince(t, waitTimeout, at, 20)
		now, _ := c.Roles()
		c.WantExplained(t, w, at, master, now, "to replace keeper "+master.UID+"; requested by ", "in a switchover.",
			"Nothing. "+master.UID+" was shut down normally")
		w.WantAll(t, c.Proxies[0].SQL())
	})
}

// An impossible switchover is rejected with the reason, and changes nothing.
func TestImpossibleSwitchoverIsRejected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: defaults(nil), Keeper: func(k *harness.Keeper) {
		if k.UID == "keeper2" {
			k.Flags = append(k.Flags, "--can-be-master=false")
		}
	}})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, standbys := c.Roles()
	var other *harness.Keeper
	for _, k := range standbys {
		if k.UID != "keeper2" {
			other = k
		}
	}
	refuse := func(why string, args ...string) {
		t.Helper()
		stdout, stderr, code := c.RunCtl("", append([]string{"switchover", "--yes"}, args...)...)
		if code != 1 || !strings.Contains(stderr, why) {
			t.Errorf("switchover %v: exit status %d, %q %q, want %q", args, code, stdout, stderr, why)
		}
	}
	refuse("doesn't exist", "--to=keeper9")
	refuse("already has the master", "--to="+master.UID)
	refuse("can't take over: canBeMaster or --can-be-master is false", "--to=keeper2")
	refuse("--timeout must be positive", "--timeout=0s")
	other.Freeze()
	harness.Await(t, 2*waitTimeout, "the standby is unhealthy", func() (string, bool) {
		return "", !c.DB(other).Status.Healthy
	})
	refuse("can't take over: unhealthy", "--to="+other.UID)
	refuse("no standby can take over")
	other.Resume()

	// A request that was submitted without a leader expires with its stolonctl.
	c.Sentinels[0].Stop()
	refuse("no sentinel runs")
	starting := kv.Op{
		Key:   c.Store.Raw().SentinelKey("starting"),
		Value: store.Encode(cluster.SentinelInfo{UID: "starting", InfoUID: "1"}),
	}
	if _, err := c.Store.Raw().Commit(t.Context(), nil, []kv.Op{starting}); err != nil {
		t.Fatal(err)
	}
	for _, end := range []func(*harness.Process){(*harness.Process).Stop, (*harness.Process).Kill} {
		ctl := c.StartCtl("switchover", "--yes")
		asked := func(yes bool) func() (string, bool) {
			return func() (string, bool) {
				pair, err := c.Store.Raw().Get(t.Context(), c.Store.Raw().OperationKey(cluster.OpSwitchover))
				return fmt.Sprint(pair, err), err == nil && (pair != nil) == yes
			}
		}
		harness.Await(t, waitTimeout, "a switchover is asked for", asked(true))
		end(ctl)
		harness.Await(t, waitTimeout, "the request is gone", asked(false))
	}
	if _, err := c.Store.Raw().Commit(t.Context(), nil, []kv.Op{{Key: starting.Key, Delete: true}}); err != nil {
		t.Fatal(err)
	}
	resign := c.LeadAs017("old")
	refuse("sentinel old leads: it runs stolon 0.17")
	resign()
	c.Sentinels[0].Start()
	c.Leader()
	harness.WantSameMaster(t, c, time.Second)
	if n := w.Connections(); n > 0 {
		t.Errorf("%d connections have ended", n)
	}
}

// If the target or the leader dies during a switchover, no acknowledged row is lost and the cluster recovers.
// Package crashpoints kills the master.
func TestSwitchoverSurvivesCrashes(t *testing.T) {
	t.Parallel()
	deaths := map[string]struct {
		after string // what the master's keeper says just before
		kill  func(c *harness.Cluster, target *harness.Keeper)
	}{
		"the target": {
			"stopping postgres for a switchover",
			func(_ *harness.Cluster, target *harness.Keeper) { target.KillBoth() },
		},
		"the leading sentinel": {
			"stopping postgres for a switchover",
			func(c *harness.Cluster, _ *harness.Keeper) { c.Leader().Kill() },
		},
		"the leader, in checkpoint": {
			"preparing a switchover",
			func(c *harness.Cluster, _ *harness.Keeper) { c.Leader().Kill() },
		},
	}
	for name, death := range deaths {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 3, Sentinels: 2, Proxies: 1, Spec: harness.FastSpec(nil)})
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			master, standbys := c.Roles()
			ctl := c.StartCtl("switchover", "--yes", "--to="+standbys[0].UID)
			harness.Await(t, waitTimeout, "it has begun", func() (string, bool) { return "", master.Logged(0, death.after) })
			death.kill(c, standbys[0])
			w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 20)
			code := ctl.AwaitExit(2 * time.Minute)
			t.Logf("stolonctl ended with %d: %s", code, ctl.Log())
			for _, k := range c.Keepers {
				if !k.Running() {
					k.Start()
				}
			}
			c.AwaitHealthy(3*waitTimeout, 3)
			w.Stop()
			if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
				t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
			}
		})
	}
}

// A standby that is frozen when the master shuts down does not delay the switchover.
func TestFrozenStandbyDoesNotDelaySwitchover(t *testing.T) {
	t.Parallel()
	spec := defaults(harness.Spec{"minSynchronousStandbys": 0}) // otherwise commits wait until the old master has rejoined
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	_, standbys := c.Roles()
	standbys[1].Freeze()
	at := time.Now()
	c.Ctl("switchover", "--yes", "--to="+standbys[0].UID)
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	if gap := w.Gap(at); gap > 5*time.Second { // 0.3 s on an idle machine
		t.Errorf("%s without an acknowledgement", gap)
	}
	standbys[1].Resume()
	c.AwaitHealthy(3*waitTimeout, 3)
	w.Stop()
	if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}

// PostgreSQL would wait for the standby for a minute, and the master would be replaced after failInterval.
func TestFrozenStandbyDoesNotHoldUpShutdown(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(nil)})
	master, standbys := c.Roles()
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	standbys[0].Freeze()
	defer standbys[0].Resume()

	mark := master.Mark()
	master.Stop()
	if !master.Logged(mark, "terminating a WAL sender") || master.Logged(mark, "did not stop in time") {
		t.Error("the shutdown did not end by the termination of the WAL sender")
	}
}

func TestDryRunOfSwitchoverChecksTheTarget(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: harness.FastSpec(harness.Spec{"failInterval": "1h"})})
	_, standbys := c.Roles()
	awaitDryRun := func(to string, want int) {
		t.Helper()
		harness.Await(t, waitTimeout, fmt.Sprintf("a dry run to %q exits with %d", to, want), func() (string, bool) {
			_, stderr, code := c.RunCtl("", "switchover", "--dry-run", "--to="+to)
			return stderr, code == want && (want == 0 || strings.HasPrefix(stderr, "would not be switched over: "))
		})
	}

	awaitDryRun(standbys[0].UID, 0)
	standbys[0].Stop()
	awaitDryRun(standbys[0].UID, 1)
	awaitDryRun("", 0)
	standbys[1].KillBoth()
	awaitDryRun(standbys[1].UID, 1)
	awaitDryRun("", 1)
}

func TestSwitchoverThatLosesTheStoreReportsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2})
	master, _ := c.Roles()
	relay := servers.StartRelay(t, c.Server)

	master.SignalServer("checkpointer", unix.SIGSTOP) // the preparation waits for it
	mark := master.Mark()
	ctl := c.StartCtl("switchover", "--yes", "--store-timeout=2s", "--store-endpoints="+relay.Endpoint)
	master.AwaitLog(waitTimeout, mark, "preparing a switchover")
	relay.Partition()
	master.SignalServer("checkpointer", unix.SIGCONT)

	if code := ctl.AwaitExit(2 * waitTimeout); code != 3 || !ctl.Logged(0, "the outcome is unknown") {
		t.Errorf("stolonctl switchover: exit status %d, %q; want 3 and an unknown outcome", code, ctl.Log())
	}
}

// A target that freezes after it was chosen blocks the old master's shutdown. The old master serves
// again within seconds, although failInterval is shorter than that, and stolonctl reports the
// rollback.
func TestSwitchoverToFrozenStandbyIsRolledBack(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 2, Spec: defaults(harness.Spec{"sleepInterval": "1s", "failInterval": "3s"}),
	})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, standbys := c.Roles()

	// One that has frozen before doesn't replay the master's checkpoint.
	before := c.Data().Proxy.Generation
	standbys[0].Freeze()
	_, stderr, code := c.RunCtl("", "switchover", "--yes", "--timeout=2s", "--to="+standbys[0].UID)
	if code == 0 || !strings.Contains(stderr, "not switched over") {
		t.Errorf("stolonctl switchover to a frozen standby: exit status %d, %q", code, stderr)
	}
	if now := c.Data().Proxy.Generation; now != before {
		t.Errorf("clients were cut off for a frozen standby: generation %d, then %d", before, now)
	}
	standbys[0].Resume()
	c.AwaitHealthy(waitTimeout, 3)
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	masters := master.Mark()
	c.Proxies[1].Freeze() // the drain waits a second for it
	at := time.Now()
	ctl := c.StartCtl("switchover", "--yes", "--to="+standbys[0].UID)
	harness.Await(t, waitTimeout, "the proxies drain", func() (string, bool) {
		st, err := c.Store.State(t.Context())
		if err != nil || st.Records.Switchover == nil {
			return fmt.Sprint("no switchover: ", err), false
		}
		return string(st.Records.Switchover.Phase), st.Records.Switchover.Phase == cluster.Draining
	})
	standbys[0].Freeze()
	if code := ctl.AwaitExit(waitTimeout); code == 0 || !ctl.Logged(0, "not switched over") {
		t.Errorf("stolonctl switchover to a standby that freezes: exit status %d, %q", code, ctl.Log())
	}
	master.AwaitLog(waitTimeout, masters, "stopping postgres for a switchover")
	c.Proxies[1].Resume()
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	if now, _ := c.Roles(); now != master {
		t.Errorf("%s is master after a switchover from %s that was given up", now.UID, master.UID)
	}
	t.Logf("%s without an acknowledgement",
		w.Gap(at).Round(time.Millisecond)) // 7 s on an idle machine, 6 s of them timeouts
	if harness.MajorVersion(t) >= 19 {
		if !master.Logged(masters, "terminating walsender process due to replication shutdown timeout") ||
			master.Logged(masters, "postgres did not stop in time") {
			t.Error("PostgreSQL 19 did not end by itself for a standby that is frozen")
		}
		master.SQL().AwaitQuery(waitTimeout, "show wal_sender_shutdown_timeout", "-1") // later shutdowns wait as usual
	}
	standbys[0].Resume()
	w.Stop()
	if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}

// failkeeper shuts a responsive master down cleanly, so nothing is lost even with asynchronous
// replication.
func TestFailKeeperLosesNothing(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: defaults(asyncOnly.spec)})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	var old, now *harness.Keeper
	var at time.Time
	for range 3 {
		old, _ = c.Roles()
		at = time.Now()
		c.Ctl("failkeeper", old.UID)
		now = c.AwaitNewMaster(waitTimeout, old)
		w.AwaitRowsSince(t, waitTimeout, at, 20)
		c.AwaitData(2*waitTimeout, "all are well again", func(cd *cluster.ClusterData) bool { return len(cd.DBs) == 3 })
		c.AwaitHealthy(2*waitTimeout, 3)
	}
	// The keeper has 1 s to list unlogged tables. If it can't, the explanation says so instead of "Nothing".
	c.WantExplained(t, w, at, old, now, "the master was failed by an operator (", old.UID+" was shut down normally")
	if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}

// With --switchover-on-stop a keeper switches its master over before it shuts down. Clients don't wait
// for failInterval, and nothing is lost.
func TestSwitchoverOnStop(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: defaults(nil), Keeper: func(k *harness.Keeper) {
		k.Flags = append(k.Flags, "--switchover-on-stop=true")
	}})
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, _ := c.Roles()
	at := time.Now()
	master.Stop()
	master.WantLog("switchover completed, stopping")
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	now, _ := c.Roles()
	c.WantExplained(
		t,
		w,
		at,
		master,
		now,
		"to replace keeper "+master.UID+"; requested by keeper "+master.UID+", which was being stopped",
		"in a switchover.",
		"Nothing.",
	) // 0.3 s on an idle machine
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}

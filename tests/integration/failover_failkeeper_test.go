//go:build integration

package integration

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// startLaggingCluster returns an asynchronous cluster with a client whose last commits the standby has not received.
// The lag is within maxStandbyLag, so the standby could be elected. resume lets it receive WAL again.
func startLaggingCluster(t *testing.T) (c *harness.Cluster, w *harness.Writer, resume func()) {
	t.Helper()
	spec := asyncOnly.with(harness.Spec{"maxStandbyLag": 1 << 30})
	c = harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	master, _ := pair(c)
	w = harness.StartWriter(c.Proxies[0].SQL())
	w.Throttle(10 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 20)

	senders := master.SignalServer("walsender", unix.SIGSTOP)
	resume = func() {
		for _, pid := range senders {
			_ = unix.Kill(pid, unix.SIGCONT)
		}
	}
	t.Cleanup(resume)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	return c, w, resume
}

// stallReceiver keeps the standby from receiving WAL until the test ends, even if the master restarts.
func stallReceiver(t *testing.T, standby *harness.Keeper) {
	t.Helper()
	pids := append(standby.SignalServer("walreceiver", unix.SIGSTOP), standby.SignalServer("startup", unix.SIGSTOP)...)
	t.Cleanup(func() {
		for _, pid := range pids {
			_ = unix.Kill(pid, unix.SIGCONT)
		}
	})
}

func TestFailkeeperLeavesAMasterWhoseStandbyLags(t *testing.T) {
	t.Parallel()
	c, w, resume := startLaggingCluster(t)
	master, standby := pair(c)
	awaitStatus(t, c, waitTimeout, "the standby has stalled", func(s status) bool { return len(s.Problems) > 0 })

	c.WantCtl(1, "--force", "failkeeper", master.UID)
	if n := w.Connections(); n > 0 {
		t.Errorf("the refusal has ended %d connections", n)
	}

	resume()
	c.WantCtl(0, "keeper "+standby.UID+" takes over", "failkeeper", master.UID)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}

// The standby stalls only after the command's own check, so the sentinel finds out when the master is already down.
func TestSentinelReturnsToAMarkedMasterWhoseStandbyLags(t *testing.T) {
	t.Parallel()
	c, w, resume := startLaggingCluster(t)
	master, standby := pair(c)
	stallReceiver(t, standby)
	resume()
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)

	err := c.Store.Update(t.Context(), func(cd *cluster.ClusterData) error {
		cd.Keepers[master.UID].Status.ForceFail = true
		cd.Keepers[master.UID].Status.ForceFailLossless = true
		return nil
	})
	must(t, err)
	c.AwaitHistory(3*waitTimeout, "failkeeper refused")
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	harness.WantSameMaster(t, c, 3*time.Second)
	c.AwaitRoute(waitTimeout, master)
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}

// The reports still show a working master when the command reads them. One that hangs may only be slow to shut down,
// and may have commits that it has not reported, so it gets failInterval.
func TestFailkeeperReplacesAMasterThatHasJustStoppedCommitting(t *testing.T) {
	t.Parallel()
	hang := func(k *harness.Keeper) {
		k.SignalServer("", unix.SIGSTOP)
		_ = unix.Kill(k.Postmaster(), unix.SIGSTOP)
	}
	for name, tt := range map[string]struct {
		stop         func(*harness.Keeper)
		failInterval string
	}{
		"dead": {(*harness.Keeper).KillBoth, "5m"},
		"hung": {hang, "20s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spec := defaults(harness.Spec{
				"synchronousReplication": false, "fastFailover": false, "failInterval": tt.failInterval,
			})
			c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
			master, standby := pair(c)
			c.AwaitCaughtUp(waitTimeout, master, standby)
			tt.stop(master)
			start := time.Now()
			ctl := c.StartCtl("failkeeper", master.UID)
			if code := ctl.AwaitExit(2 * waitTimeout); code != 0 {
				t.Fatalf("exit code %d: %s", code, ctl.Log())
			}
			c.AwaitRoute(waitTimeout, standby)
			t.Logf("replaced after %s", time.Since(start))
		})
	}
}

// PostgreSQL serves clients without its keeper, and only the standby's keeper can see the lag.
func TestFailkeeperLeavesAMasterWithoutKeeperWhoseStandbyLags(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(asyncOnly.spec)})
	master, standby := pair(c)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.Throttle(10 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 20)
	master.Kill()
	stallReceiver(t, standby)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)

	ctl := c.StartCtl("failkeeper", master.UID)
	if code := ctl.AwaitExit(2 * waitTimeout); code != 1 {
		t.Errorf("exit code %d, want 1: %s", code, ctl.Log())
	}
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	c.AwaitRoute(waitTimeout, master)
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}

func TestForcedFailkeeperElectsAStandbyThatLags(t *testing.T) {
	t.Parallel()
	c, w, _ := startLaggingCluster(t)
	master, standby := pair(c)
	master.Process.Freeze() // a shutdown would deliver the WAL
	defer master.Process.Resume()

	c.WantCtl(0, "MAY BE LOST", "failkeeper", "--force", master.UID)
	c.AwaitRoute(2*waitTimeout, standby)
	w.Stop()
	if len(w.Lost(c.Proxies[0].SQL())) == 0 {
		t.Error("no row is lost, so the standby has not lagged")
	}
}

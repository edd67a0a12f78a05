//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/tests/lib/harness"
)

// The master serves for longer than proxyTimeout while the store is down, and then dies. Its stored position says
// nothing about the standby's lag (protocol.md S22).
func TestMaxStandbyLagAfterStoreOutage(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, stall bool) (c *harness.Cluster, standby *harness.Keeper) {
		// The standby must keep up under any load, unless its replication is stalled.
		c = harness.Start(t, harness.Options{
			Keepers: 2, Proxies: 1, Spec: asyncOnly.with(harness.Spec{"maxStandbyLag": 1 << 20}),
		})
		master, standbys := c.Roles()
		master.SQL().Query("create table outage (n int)")
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		awaitMasterPosition(t, c, standbys[0])

		c.Server.Kill() // a frozen store would apply some of the master's heartbeats later
		var stalled []int
		if stall {
			if stalled = master.SignalServer("walsender", unix.SIGSTOP); len(stalled) == 0 {
				t.Fatal("the master has no WAL sender")
			}
		}
		master.SQL().Query("insert into outage select generate_series(1, 50000)")
		master.SQL().Query("select pg_sleep(7)") // proxyTimeout is 5 s
		if !stall {
			standbys[0].SQL().AwaitQuery(waitTimeout, "select count(*) from outage", "50000")
		}

		master.KillBoth()
		for _, pid := range stalled { // the postmaster would have replaced it
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		c.Server.Restart()
		return c, standbys[0]
	}

	t.Run("a stalled standby needs an operator", func(t *testing.T) {
		t.Parallel()
		c, standby := run(t, true)
		continueWithDataOf(t, c, standby)
	})
	t.Run("a streaming standby is elected, even by a new sentinel", func(t *testing.T) {
		t.Parallel()
		c, standby := run(t, false)
		c.Sentinels[0].Kill()
		c.Sentinels[0].Start()
		c.AwaitMaster(2*waitTimeout, standby)
	})
}

// After a power failure no sentinel knows how old the master's position is. The standby's keeper remembers that its
// standby streamed until then.
func TestAsynchronousFailoverAfterPowerFailure(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: asyncOnly.with(nil)})
	master, standbys := c.Roles()
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	awaitMasterPosition(t, c, standbys[0])

	cutPower(c)
	restorePower(c, standbys...)
	c.AwaitMaster(2*waitTimeout, standbys[0])
}

// A proxy on another machine survives, and tells the new sentinel when the master last served. The position that the
// standby's keeper has stored has no age, so it can't be compared with that time (protocol.md S22).
func TestAsynchronousFailoverAfterPowerFailureThatSparesProxy(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T) (c *harness.Cluster, master, standby *harness.Keeper) {
		c = harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Metrics: true, Spec: asyncOnly.with(nil)})
		master, standby = pair(c)
		c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select 1", "1")
		c.AwaitCaughtUp(waitTimeout, master, standby)
		awaitMasterPosition(t, c, standby)
		return c, master, standby
	}
	// The store stays, and with it the proxy's lease and its knowledge of the master.
	returnAlone := func(t *testing.T, c *harness.Cluster, standby *harness.Keeper) {
		harness.Await(t, waitTimeout, "the proxy reports when the master has served", func() (string, bool) {
			state, err := c.Store.State(t.Context())
			return fmt.Sprint(err), err == nil && state.Proxies[c.Proxies[0].UID()].Served > 0
		})
		c.Sentinels[0].Start()
		standby.Start()
	}

	t.Run("a standby that streamed until the end is elected", func(t *testing.T) {
		t.Parallel()
		c, master, standby := start(t)
		c.Proxies[0].SQL().Query("create table kept as select 1 as n")
		standby.SQL().AwaitQuery(waitTimeout, "select n from kept", "1")
		c.Sentinels[0].Kill()
		cutPowerOf(master, standby)

		returnAlone(t, c, standby)
		c.AwaitRoute(2*waitTimeout, standby)
		c.Proxies[0].SQL().AwaitQuery(waitTimeout, "update kept set n = 2 returning n", "2")
		if at := c.Sentinels[0].Metric("stolon_sentinel_last_failover_seconds"); at == 0 {
			t.Error("the sentinel's metrics have no failover")
		}
	})
	t.Run("a standby that failed earlier needs an operator", func(t *testing.T) {
		t.Parallel()
		c, master, standby := start(t)
		c.Sentinels[0].Kill()
		cutPowerOf(standby)
		c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select 1", "1")
		c.Proxies[0].SQL().Query("create table lost as select generate_series(1, 100000)") // exceeds maxStandbyLag
		c.Proxies[0].SQL().Query("select pg_sleep(7)")                                     // proxyTimeout is 5 s
		c.Proxies[0].SQL().Query("select 1")
		cutPowerOf(master)

		returnAlone(t, c, standby)
		continueWithDataOf(t, c, standby)
	})
}

// awaitMasterPosition waits until the standby's keeper has read the master's position.
func awaitMasterPosition(t *testing.T, c *harness.Cluster, standby *harness.Keeper) {
	t.Helper()
	harness.Await(t, waitTimeout, standby.UID+" has stored the master's position", func() (string, bool) {
		saved, err := os.ReadFile(filepath.Join(standby.DataDir, state.FileName))
		var stored state.State
		_ = json.Unmarshal(saved, &stored) // it may not exist yet
		return fmt.Sprintf("%s, %v", saved, err), stored.MasterPosition.DB == c.Data().Master().UID
	})
}

// cutPower kills every process of the cluster.
func cutPower(c *harness.Cluster) {
	c.Server.Kill()
	cutPowerOf(c.Keepers...)
	c.Sentinels[0].Kill()
	c.Proxies[0].Kill()
}

// cutPowerOf kills the keepers and their instances, so that none sees the end of another.
func cutPowerOf(keepers ...*harness.Keeper) {
	for _, k := range keepers {
		k.Freeze()
	}
	for _, k := range keepers {
		k.SignalServer("", unix.SIGKILL)
		k.KillBoth()
	}
}

// restorePower starts the store, the sentinel, the proxy and these keepers.
func restorePower(c *harness.Cluster, keepers ...*harness.Keeper) {
	c.Server.Restart()
	c.Sentinels[0].Start()
	c.Proxies[0].Start()
	for _, k := range keepers {
		k.Start()
	}
}

// continueWithDataOf requires that the master is not replaced, and that status offers the command to continue with the
// keeper's data. It runs that command, and waits until clients are routed to the keeper.
func continueWithDataOf(t *testing.T, c *harness.Cluster, k *harness.Keeper) {
	t.Helper()
	patch := fmt.Sprintf(`{"initMode":"existing","existingConfig":{"keeperUID":"%s"}}`, k.UID)
	elected := func(cd *cluster.ClusterData) bool { return cd.Master().Spec.KeeperUID == k.UID }

	harness.Await(t, 2*waitTimeout, "status offers a last resort", func() (string, bool) {
		if cd, err := c.TryData(); err == nil && elected(cd) {
			t.Fatalf("%s was elected without an operator:\n%s", k.UID, c.Ctl("history", "--explain", "1"))
		}
		out, _, _ := c.RunCtl("", "status")
		return out, strings.Contains(out, "stolonctl init --patch '"+patch+"'")
	})
	harness.WantSameMaster(t, c, 3*time.Second)
	out, _, _ := c.RunCtl("", "status")
	t.Log(out)

	c.Ctl("init", "--yes", "--patch", patch)
	c.AwaitRoute(2*waitTimeout, k)
}

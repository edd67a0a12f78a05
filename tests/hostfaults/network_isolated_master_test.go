//go:build integration

package hostfaults

import (
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// isolate cuts a process off from all others of the cluster. The test's own clients still reach it.
func isolate(c *harness.Cluster, net *network.Network, name string) {
	others := []string{"store"}
	for _, k := range c.Keepers {
		others = append(others, k.UID)
	}
	for _, s := range c.Sentinels {
		others = append(others, s.Name)
	}
	for _, p := range c.Proxies {
		others = append(others, p.Name)
	}
	for _, other := range others {
		if other != name {
			net.Partition(net.Host(name), net.Host(other))
		}
	}
}

func hostList(c *harness.Cluster) harness.Server {
	var instances []harness.Server
	for _, k := range c.Keepers {
		instances = append(instances, k.SQL())
	}
	return harness.HostList(instances...)
}

func awaitStopped(t *testing.T, k *harness.Keeper) {
	t.Helper()
	harness.Await(t, waitTimeout, "PostgreSQL stops on "+k.UID, func() (string, bool) {
		return "it runs", k.Postmaster() == 0
	})
}

// A client with a list of hosts leaves a master that has lost the store and its standbys, because its keeper stops it.
func TestIsolatedMasterStops(t *testing.T) {
	t.Parallel()
	for name, isBusy := range map[string]bool{"busy": true, "idle": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spec := harness.FastSpec(harness.Spec{"synchronousReplication": true})
			c, net := start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
			c.AwaitSynchronous(waitTimeout)
			old, _ := c.Roles()
			w := harness.StartWriter(hostList(c))
			w.AwaitRows(t, waitTimeout, 20)
			w.SetPaused(!isBusy)
			if !isBusy {
				c.AwaitHeartbeats(waitTimeout, old)
			}

			isolate(c, net, old.UID)
			cutAt := time.Now()
			awaitStopped(t, old)
			t.Logf("it has stopped after %s; proxyTimeout is 5 s", time.Since(cutAt).Round(time.Millisecond))
			master := c.AwaitNewMaster(waitTimeout, old)
			w.SetPaused(false)
			w.AwaitRows(t, waitTimeout, 20)

			net.Heal()
			c.AwaitHealthy(3*waitTimeout, 3)
			w.WantAll(t, master.SQL())
		})
	}
}

// Nothing less than that stops a master, and one that is stopped remains the master if nobody could replace it.
func TestOutageOfEverythingCausesNoFailover(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "failInterval": "20s"})
	c, net := start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	w := harness.StartWriter(hostList(c))
	w.AwaitRows(t, waitTimeout, 20)

	loseStore := func() {
		for _, name := range []string{master.UID, standbys[0].UID, c.Sentinels[0].Name, c.Proxies[0].Name} {
			net.Partition(net.Host("store"), net.Host(name))
		}
	}
	loseStandby := func() { net.Partition(net.Host(master.UID), net.Host(standbys[0].UID)) }
	heal := func() {
		t.Helper()
		net.Heal()
		w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 20)
		c.AwaitRoute(waitTimeout, master)
	}
	wantRunning := func(what string, faults ...func()) {
		t.Helper()
		pid := master.Postmaster()
		for _, fault := range faults {
			fault()
		}
		harness.Consistently(t, 10*time.Second, "the master runs "+what, func() (string, bool) {
			return "it has stopped", master.Postmaster() == pid
		})
		heal()
	}

	wantRunning("without the store", loseStore)
	wantRunning("without its standby", loseStandby)
	c.Ctl("pause")
	c.AwaitHeartbeats(waitTimeout, master)
	wantRunning("without both during a pause", loseStore, loseStandby)
	c.Ctl("resume")
	c.AwaitHealthy(waitTimeout, 2)

	for _, name := range []string{master.UID, standbys[0].UID, c.Sentinels[0].Name, c.Proxies[0].Name} {
		isolate(c, net, name)
	}
	healAt := time.Now().Add(20 * time.Second)
	awaitStopped(t, master)
	harness.Consistently(t, time.Until(healAt), "the master stays down", func() (string, bool) {
		return "it runs", master.Postmaster() == 0
	})
	heal()
	t.Logf("the first commit came %s after the network", w.FirstSince(healAt).Sub(healAt).Round(time.Millisecond))

	if timeline := master.SQL().Query("select timeline_id from pg_control_checkpoint()"); timeline != "1" {
		t.Errorf("the master is on timeline %s", timeline)
	}
	c.AwaitHistory(waitTimeout, "neither the store nor its synchronous standbys")
	w.WantAll(t, master.SQL())
}

//go:build integration

package hostfaults

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// start starts a cluster of which each process has a machine of its own. A
// keeper and its PostgreSQL share one.
func start(t *testing.T, o harness.Options) (*harness.Cluster, *network.Network) {
	t.Helper()
	net := network.New(t)
	o.Place = net.Place
	return harness.Start(t, o), net
}

// wantNoFastFailover fails the test if a sentinel declared the master dead before failInterval
// expired.
func wantNoFastFailover(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, s := range c.Sentinels {
		if s.Logged(0, "the master is dead") {
			t.Errorf("%s took the master for dead", s.Name)
		}
	}
}

// A broken link between two processes never causes a failover, however long it lasts.
func TestBrokenLinkCausesNoFailover(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"failInterval": "9s"})
	c, net := start(t, harness.Options{Keepers: 3, Sentinels: 2, Proxies: 2, Spec: spec})
	master, standbys := c.Roles()
	host := net.Host(master.UID)
	reached, cut := c.Proxies[0], c.Proxies[1]
	w := harness.StartWriter(reached.SQL())
	w.AwaitRows(t, waitTimeout, 20)
	long := 12 * time.Second // longer than failInterval

	t.Run("a proxy and the master", func(t *testing.T) {
		net.Partition(host, net.Host(cut.Name))
		if _, err := cut.SQL().Try(3*time.Second, "select 1"); err == nil {
			t.Fatal("there is a way to the master")
		}
		harness.WantSameMaster(t, c, long)
		net.Heal()
		c.AwaitRoute(waitTimeout, master)
	})
	t.Run("a standby and the master", func(t *testing.T) {
		lsn := "select pg_last_wal_receive_lsn()"
		net.Partition(host, net.Host(standbys[0].UID))
		was := standbys[0].SQL().Query(lsn)
		harness.WantSameMaster(t, c, long)
		if now := standbys[0].SQL().Query(lsn); now != was {
			t.Errorf("there is a way to the master: received until %s, then %s", was, now)
		}
		net.Heal()
		c.AwaitHealthy(2*waitTimeout, 3)
	})
	t.Run("the store and the master", func(t *testing.T) {
		net.Partition(host, net.Host("store"))
		c.AwaitData(waitTimeout, "its keeper counts as silent", func(cd *cluster.ClusterData) bool {
			return !cd.Keepers[master.UID].Status.Healthy
		})
		before := c.Data().Proxy.Generation
		harness.Consistently(t, long, "the route stays", func() (string, bool) {
			cd := c.Data()
			return harness.Summary(cd), cd.Proxy.Generation == before && cd.Proxy.Spec.MasterDBUID != ""
		})
		net.Heal()
		c.AwaitHealthy(2*waitTimeout, 3)
	})
	t.Run("the sentinels and the master", func(t *testing.T) {
		for _, s := range c.Sentinels {
			net.Partition(host, net.Host(s.Name))
		}
		harness.WantSameMaster(t, c, long)
		net.Heal()
	})
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	if n := w.Connections(); n > 0 {
		t.Errorf("%d connections have ended", n)
	}
	wantNoFastFailover(t, c)
}

// A synchronous standby that cannot reach the master is replaced, so writes don't wait for the
// partition to heal.
func TestPartitionedSyncStandbyIsReplaced(t *testing.T) {
	t.Parallel()
	c, net := start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true,
		// The time after which PostgreSQL closes a silent replication connection.
		"pgParameters": harness.Parameters(map[string]string{"wal_receiver_timeout": "3s", "wal_sender_timeout": "3s"}),
	})})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	cut := standbys[0]
	if c.DB(cut).UID != c.DB(master).Spec.SynchronousStandbys[0] {
		cut = standbys[1]
	}
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	net.Partition(net.Host(master.UID), net.Host(cut.UID))
	at := time.Now()
	c.AwaitData(2*waitTimeout, "the other standby is the synchronous one", func(cd *cluster.ClusterData) bool {
		m := cd.Master()
		return len(m.Spec.SynchronousStandbys) == 1 && m.Spec.SynchronousStandbys[0] != cd.DBOf(cut.UID).UID
	})
	t.Logf("replaced after %s, failInterval is 5 s", time.Since(at).Round(time.Millisecond))
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	if now, _ := c.Roles(); now != master {
		t.Errorf("%s is master, was %s", now.UID, master.UID)
	}
	net.Heal()
	c.AwaitHealthy(2*waitTimeout, 3)
	w.WantAll(t, c.Proxies[0].SQL())
}

// A firewall that rejects new connections to the master causes no failover while its keeper or an open
// connection shows that it is alive.
func TestFirewallOnMasterCausesNoFailover(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"sleepInterval": "5s", "failInterval": "20s"})
	c, net := start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	master, _ := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	const long = 8 * time.Second // many times what it takes to confirm a death

	reject := func(t *testing.T, way string) {
		t.Helper()
		net.Host(master.UID).Reject(master.Port, way)
		if _, err := c.Proxies[0].SQL().Try(time.Second, "select 1"); err == nil {
			t.Fatal("a new connection was made")
		}
		harness.WantSameMaster(t, c, long)
		net.Heal()
		c.AwaitRoute(waitTimeout, master)
	}
	for _, way := range []string{network.Reset, network.Unreachable} {
		t.Run(way, func(t *testing.T) { reject(t, way) })
	}
	t.Run("and the keeper is silent", func(t *testing.T) {
		master.Process.Freeze() // its PostgreSQL keeps running
		reject(t, network.Reset)
		master.Process.Resume()
	})
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	if n := w.Connections(); n > 0 {
		t.Errorf("%d connections have ended", n)
	}
	wantNoFastFailover(t, c)
}

// A master that is partitioned from the cluster is replaced after failInterval or silenceTimeout. It is
// fenced, no acknowledged row is lost, and it rejoins when the partition heals.
func TestPartitionedMasterIsReplaced(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, reason string
		spec         harness.Spec
		cut, heal    func(net *network.Network, master *network.Host)
	}{
		{
			"from the store and the proxies", "the master's keeper is silent",
			harness.Spec{"synchronousReplication": true},
			func(net *network.Network, master *network.Host) {
				for _, name := range []string{"store", "proxy0", "proxy1"} {
					net.Partition(master, net.Host(name))
				}
			},
			func(net *network.Network, _ *network.Host) { net.Heal() },
		},
		{
			"from everybody", "the master does not answer its standbys",
			// FastSpec's failInterval counts from the last heartbeat, so it could expire before silenceTimeout.
			// After proxyTimeout the isolated master stops, but the test needs two masters.
			harness.Spec{"synchronousReplication": true, "failInterval": "20s", "proxyTimeout": "60s"},
			func(_ *network.Network, master *network.Host) { master.Unplug() },
			func(_ *network.Network, master *network.Host) { master.Plug() },
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c, net := start(t, harness.Options{Keepers: 3, Sentinels: 2, Proxies: 2, Spec: harness.FastSpec(tt.spec)})
			c.AwaitSynchronous(waitTimeout)
			w := harness.StartWriter(c.Proxies[0].SQL())
			other := harness.StartWriterFrom(1_000_000, c.Proxies[1].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			other.AwaitRows(t, waitTimeout, 20)
			old, _ := c.Roles()
			tt.cut(net, net.Host(old.UID))
			at := time.Now()

			c.AwaitData(waitTimeout, "the route to it is cut", func(cd *cluster.ClusterData) bool {
				return cd.Proxy.Spec.MasterDBUID != c.DB(old).UID
			})
			if took := time.Since(at); took < 2*time.Second {
				// It was last heard of a moment before the partition.
				t.Errorf("the proxies were fenced after %s, silenceTimeout is 3 s", took)
			}
			master := c.AwaitNewMaster(waitTimeout, old)
			t.Logf("another is routed after %s", time.Since(at).Round(time.Millisecond))
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			other.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			c.WantExplained(t, w, at, old, master, tt.reason, "No acknowledged commit.")
			if old.Postmaster() == 0 {
				t.Error("the old master's PostgreSQL does not run: nothing was shown of two masters")
			}
			harness.Consistently(t, 3*time.Second, "every proxy leads to the new master", func() (string, bool) {
				for _, p := range c.Proxies {
					if got := p.SQL().Query("select inet_server_port()"); got != master.Port {
						return p.Name + " leads to port " + got, false
					}
				}
				return "", true
			})

			tt.heal(net, net.Host(old.UID))
			c.AwaitHealthy(3*waitTimeout, 3)
			if now, _ := c.Roles(); now != master {
				t.Errorf("%s is master, was %s", now.UID, master.UID)
			}
			w.WantAll(t, c.Proxies[0].SQL())
			other.WantAll(t, c.Proxies[0].SQL())
			wantNoFastFailover(t, c)
		})
	}
}

// The elected master and the other standby can't reach each other, so commits block. The previous
// master becomes the synchronous standby (protocol.md S11).
func TestPreviousMasterBecomesSyncStandby(t *testing.T) {
	t.Parallel()
	c, net := start(
		t,
		harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true})},
	)
	c.AwaitSynchronous(waitTimeout)
	first, standbys := c.Roles()
	c.Proxies[0].SQL().Query("create table rows as select 1 as id")
	c.AwaitCaughtUp(waitTimeout, first, standbys...) // so that the next master lists the other standby

	net.Partition(net.Host(standbys[0].UID), net.Host(standbys[1].UID))
	first.KillBoth()
	second := c.AwaitNewMaster(waitTimeout, first)
	c.AwaitRoute(waitTimeout, second)
	first.Start()
	at := time.Now()
	c.Proxies[0].SQL().AwaitQuery(3*waitTimeout, "select 1", "1")
	// The insert is sent once, because one that times out while it waits for a standby commits too.
	if _, err := c.Proxies[0].SQL().Try(3*waitTimeout, "insert into rows values (2)"); err != nil {
		t.Fatal(err)
	}
	t.Logf("it takes writes %s after the start of the master before", time.Since(at).Round(time.Millisecond))
	if now, _ := c.Roles(); now != second {
		t.Errorf("%s is master, not %s", now.UID, second.UID)
	}

	net.Heal()
	c.AwaitHealthy(3*waitTimeout, 3)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "select count(*) from rows", "2")
	}
}

func TestSwitchoverAvoidsTargetBehindFirewall(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "maxSynchronousStandbys": 2})
	c, net := start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	c.Ctl("wait")
	_, standbys := c.Roles()
	blocked, open := standbys[0], standbys[1]

	net.Host(blocked.UID).DropFrom(net.Host(c.Proxies[0].Name), blocked.Port)
	c.WantCtl(1, "no proxy can connect", "switchover", "--dry-run", "--to="+blocked.UID)
	c.WantCtl(1, "no proxy can connect", "switchover", "--yes", "--to="+blocked.UID)

	// The old master is enough for the commits of the new one.
	net.Host(open.UID).DropFrom(net.Host(blocked.UID), open.Port)
	c.WantCtl(0, "to keeper "+open.UID, "switchover", "--yes")
	c.Proxies[0].SQL().Query("create table served ()")
}

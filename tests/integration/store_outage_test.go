//go:build integration

package integration

import (
	"maps"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// storeFaults are the faults of a store member, each with its repair.
var storeFaults = map[string]storeFault{
	"killed":  {(*servers.Store).Kill, (*servers.Store).Restart},
	"stopped": {(*servers.Store).Freeze, (*servers.Store).Resume},
}

type storeFault struct{ do, undo func(*servers.Store) }

// wantNoFailover checks that no failover happened and no row was lost.
func wantNoFailover(t *testing.T, c *harness.Cluster, before *cluster.ClusterData, w *harness.Writer) {
	t.Helper()
	cd := c.Data()
	if cd.Cluster.Status.Master != before.Cluster.Status.Master {
		t.Errorf("the master was %s and is %s", before.Cluster.Status.Master, cd.Cluster.Status.Master)
	}
	w.Stop()
	if lost := w.Lost(c.Proxies[0].SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}

// One of three store members, also the leader, is killed, frozen, or partitioned from its peers but
// not from its clients. That closes no connection and causes no failover or fence, with the default
// --store-timeout, which equals failInterval and proxyTimeout here.
func TestLostStoreMemberClosesNoConnection(t *testing.T) {
	t.Parallel()
	faults := maps.Clone(storeFaults)
	faults["cut off"] = storeFault{(*servers.Store).Partition, (*servers.Store).Rejoin}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{
				Members: 3, Keepers: 2, Sentinels: 2, Proxies: 2, Flags: []string{"--store-timeout=5s"},
			})
			c.AwaitData(waitTimeout, "two proxies are enabled", func(cd *cluster.ClusterData) bool {
				return len(cd.Proxy.Spec.EnabledProxies) == 2
			})
			before := c.Data()
			w := harness.StartWriter(c.Proxies[0].SQL())
			other := harness.StartWriterFrom(1_000_000, c.Proxies[1].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			other.AwaitRows(t, waitTimeout, 20)
			// First the endpoint in use, then the leader.
			led := ""
			for _, pick := range []func() *servers.Store{
				func() *servers.Store { return c.Members[0] },
				func() *servers.Store { return servers.EtcdLeader(t, c.Members) },
			} {
				at, m := time.Now(), pick()
				led = m.Endpoint
				fault.do(m)
				harness.Consistently(t, 12*time.Second, "the master and the route stay", func() (string, bool) {
					cd, err := c.TryData()
					if err != nil {
						return err.Error(), true // the store elects
					}
					return harness.Summary(cd), cd.Cluster.Status.Master == before.Cluster.Status.Master &&
						cd.Proxy.Spec.MasterDBUID == before.Proxy.Spec.MasterDBUID &&
						slices.Equal(cd.Proxy.Spec.EnabledProxies, before.Proxy.Spec.EnabledProxies)
				})
				fault.undo(m)
				gap := max(w.Gap(at), other.Gap(at))
				t.Logf("%s %s: %s without an acknowledgement", m.Endpoint, name, gap)
				if gap > 5*time.Second { // proxyTimeout, after which it fences; below 0.2 s on an idle machine
					t.Errorf("%s without an acknowledgement", gap)
				}
			}
			if leads := servers.EtcdLeader(t, c.Members).Endpoint; leads == led {
				t.Errorf("%s leads on: it was not %s", leads, name)
			}
			if n, m := w.Connections(), other.Connections(); n+m > 0 {
				t.Errorf("%d and %d connections have ended", n, m)
			}
			other.Stop()
			wantNoFailover(t, c, before, w)
		})
	}
}

// The whole store is killed or frozen for longer than proxyTimeout. The keepers renew the proxy's lease,
// so old and new clients are served, also when the store returns. Nothing is promoted.
func TestStoreOutageInterruptsNoClient(t *testing.T) {
	t.Parallel()
	for name, fault := range storeFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Sentinels: 2, Proxies: 1})
			before := c.Data()
			master, standbys := c.Roles()
			var pids []int
			for _, k := range c.Keepers {
				pids = append(pids, k.Postmaster())
			}
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			awaitGrants(t, c)
			start := time.Now()
			fault.do(c.Server)
			wantLogins(t, 12*time.Second, c.Proxies[0])
			harness.Consistently(t, 2*time.Second, "PostgreSQL goes on in its roles", func() (string, bool) {
				for i, k := range c.Keepers {
					if k.Postmaster() != pids[i] {
						return k.UID + " restarted or ended PostgreSQL", false
					}
				}
				for k, want := range map[*harness.Keeper]string{master: "f", standbys[0]: "t"} {
					got, err := k.SQL().Try(5*time.Second, "select pg_is_in_recovery()")
					if err != nil || got[:1] != want {
						return k.UID + ": pg_is_in_recovery is " + got, false
					}
				}
				return "", true
			})
			fault.undo(c.Server)
			harness.Await(t, waitTimeout, "the store answers", func() (string, bool) {
				_, err := c.TryData()
				return "", err == nil
			})
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 1)
			harness.Consistently(t, 12*time.Second, "the master stays", func() (string, bool) {
				cd := c.Data()
				return harness.Summary(
						cd,
					), cd.Cluster.Status.Master == before.Cluster.Status.Master &&
						cd.Proxy.Spec.MasterDBUID == before.Proxy.Spec.MasterDBUID
			})
			t.Logf("longest pause: %s", w.Gap(start))
			if n := w.Connections(); n > 0 {
				t.Errorf("the writer has lost %d connections", n)
			}
			wantNoFailover(t, c, before, w)
		})
	}
}

// Scenarios read the cluster data while the machine is overloaded, so one read that times out must not fail them.
func TestHarnessRetriesReadsOfTheClusterData(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})

	c.Server.Freeze()
	defer c.Server.Resume()
	defer time.AfterFunc(4*time.Second, c.Server.Resume).Stop() // longer than the timeout of a read
	c.Data()
}

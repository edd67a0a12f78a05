//go:build integration

package integration

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// A row written on the master appears on the standby, which is synchronous where
// that is asked for (HA-1).
func TestStandbyReplicates(t *testing.T) {
	forEachVariant(t, eachMode, 2, nil, func(c scenario, v variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.awaitRows(standbys[0], "1")
		if v.sync() {
			master.SQL().AwaitQuery(waitTimeout, "select sync_state from pg_stat_replication", "sync")
		}
	})
}

// The master's keeper stops; the standby takes over and has all rows (HA-2).
func TestFailover(t *testing.T) {
	forEachVariant(t, eachMode, 2, nil, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		master.Stop()
		if master.Postmaster() != 0 {
			c.t.Error("PostgreSQL runs on after its keeper stopped")
		}
		c.AwaitMaster(waitTimeout, standbys[0])
		c.awaitRows(standbys[0], "1")
	})
}

// The elected standby fails before its promotion. With asynchronous replication the old master is
// elected again; with synchronous replication and a minimum of 1 it must not be (HA-3). With a minimum of 0, that
// depends on whether the promotion has begun, for which the following scenarios have both cases.
func TestFailedFailover(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly, syncOnly}, 2, nil, func(c scenario, v variant) {
		master, standbys := c.Roles()
		standby := standbys[0]
		c.AwaitCaughtUp(waitTimeout, master, standby)
		// It can be elected, but its recovery never ends, so it is never promoted.
		if pids := standby.SignalServer("startup", unix.SIGSTOP); len(pids) != 1 {
			c.t.Fatalf("%d startup processes instead of 1", len(pids))
		}
		master.KillBoth()
		c.AwaitData(waitTimeout, "the standby is elected", func(cd *cluster.ClusterData) bool {
			return cd.Master() != nil && cd.Master().Spec.KeeperUID == standby.UID
		})
		standby.Kill()
		standby.StopPostgres()
		master.Start()
		if v.sync() {
			c.neverElected(master)
			return
		}
		c.AwaitMaster(2*waitTimeout, master)
	})
}

// electWithoutPromotion kills the master, and returns the standby that is elected. No standby is promoted until its
// startup process gets SIGCONT. The cluster has the row 1. beforeElection is called once the standbys have reported.
func electWithoutPromotion(t *testing.T, c *harness.Cluster, beforeElection func()) (elected *harness.Keeper) {
	t.Helper()
	first, standbys := c.Roles()
	c.Proxies[0].SQL().Query("create table rows as select 1 as n")
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	for _, k := range standbys {
		if pids := k.SignalServer("startup", unix.SIGSTOP); len(pids) != 1 {
			t.Fatalf("%d startup processes instead of 1", len(pids))
		}
	}

	// The election lists the other standby only if that has reported since the fence, and waits just
	// 100 ms for it. A frozen proxy delays the election until it has.
	c.Proxies[0].Freeze()
	first.KillBoth()
	c.AwaitData(waitTimeout, "the master is fenced", (*cluster.ClusterData).IsFenced)
	c.AwaitHeartbeats(waitTimeout, standbys...)
	beforeElection()
	c.Proxies[0].Resume()

	c.AwaitData(waitTimeout, "a standby is elected", func(cd *cluster.ClusterData) bool {
		for _, k := range standbys {
			if m := cd.Master(); m != nil && m.Spec.KeeperUID == k.UID {
				elected = k
			}
		}
		return elected != nil
	})
	return elected
}

// forEachPromotionShape runs f on a cluster that elects a master with a synchronous standby, and on one that has none
// left but needs none.
func forEachPromotionShape(t *testing.T, f func(t *testing.T, c *harness.Cluster)) {
	t.Parallel()
	for keepers, spec := range map[int]harness.Spec{2: nil, 3: {"synchronousReplication": true}} {
		t.Run(fmt.Sprint(keepers, " keepers"), func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: harness.FastSpec(spec)})
			c.AwaitSynchronous(waitTimeout)
			f(t, c)
		})
	}
}

// The elected standby fails before its promotion begins, so the previous master has every commit (protocol.md S11).
func TestPreviousMasterIsReelectedIfSuccessorNeverServed(t *testing.T) {
	forEachPromotionShape(t, func(t *testing.T, c *harness.Cluster) {
		first, standbys := c.Roles()
		first.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
		elected := electWithoutPromotion(t, c, func() {
			if len(standbys) == 1 { // it has no other standby's WAL to wait for, and would register its promotion at once
				standbys[0].Process.Freeze()
			}
		})
		for _, k := range standbys {
			if k == elected {
				k.Kill()
				k.StopPostgres()
			} else {
				k.SignalServer("startup", unix.SIGCONT)
			}
		}
		first.Start()
		c.AwaitMaster(2*waitTimeout, first)
		c.AwaitRoute(waitTimeout, first)
		c.Proxies[0].SQL().AwaitQuery(waitTimeout, insert(2)+" returning n", "2")
		first.SQL().AwaitQuery(waitTimeout, userSlots, "backup")
	})
}

// The elected standby is promoted and commits, as it would for a subscription, but fails before the sentinel has routed
// clients to it (protocol.md S11).
func TestPreviousMasterIsNotReelectedIfSuccessorWasPromoted(t *testing.T) {
	forEachPromotionShape(t, func(t *testing.T, c *harness.Cluster) {
		first, standbys := c.Roles()
		elected := electWithoutPromotion(t, c, func() {})
		c.Sentinels[0].Stop()
		for _, k := range standbys {
			k.SignalServer("startup", unix.SIGCONT)
		}
		elected.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
		elected.SQL().Load(insert(2))
		for _, k := range standbys {
			k.KillBoth()
		}
		if !c.Data().IsFenced() {
			t.Fatal("clients were routed to the elected standby")
		}

		first.Start()
		c.Sentinels[0].Start()
		c.AwaitProblem(2*waitTimeout, "status", event.AdoptCommand(first.UID))
		harness.Consistently(t, 5*time.Second, "the previous master is not elected", func() (string, bool) {
			cd := c.Data()
			return harness.Summary(cd), cd.Master().Spec.KeeperUID == elected.UID
		})
		for _, k := range standbys {
			k.Start()
		}
		c.Proxies[0].SQL().AwaitQuery(2*waitTimeout, allRows, "1,2")
	})
}

// Both of two keepers die, one after the other, and the first one returns. Its data lacks what
// the second has committed, so an operator has to choose it (doc/operations/troubleshooting.md).
func TestOperatorChoosesOlderOfTwoDeadMasters(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(nil)})
	first, standbys := c.Roles()
	c.Proxies[0].SQL().Query("create table rows as select 1 as id")
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	first.KillBoth()
	c.AwaitRoute(waitTimeout, c.AwaitNewMaster(waitTimeout, first))
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "insert into rows values (2) returning id", "2")
	standbys[0].KillBoth()
	first.Start()

	spec := harness.FastSpec(
		harness.Spec{"initMode": "existing", "existingConfig": map[string]string{"keeperUID": first.UID}},
	)
	c.Leader().AwaitLog(waitTimeout, 0, "no eligible masters")
	c.Ctl("init", "-y", "-f", c.WriteSpec(spec))
	c.AwaitMaster(2*waitTimeout, first)
	c.AwaitRoute(waitTimeout, first)
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select string_agg(id::text, ',') from rows", "1")
}

// The master's keeper and PostgreSQL are frozen, as in a partition. A standby takes over, and the old
// master becomes a standby when it resumes (HA-6).
func TestPartition(t *testing.T) {
	forEachVariant(t, rejoining, 3, nil, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		master.Freeze()
		other := c.AwaitNewMaster(2*waitTimeout, master)
		c.insert(2)
		master.Resume()
		c.awaitRows(master, "1 2")
		master.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "true")
		if now, _ := c.Roles(); now != other {
			c.t.Errorf("the master changed back to %s", now.UID)
		}
	})
}

// "stolonctl removekeeper" refuses the master. A removed standby comes back with a new db, whether its
// keeper was stopped or running (HA-12).
func TestRemoveKeeper(t *testing.T) {
	forEachVariant(t, eachMode, 3, nil, func(c scenario, v variant) {
		master, standbys := c.Roles()
		standby := standbys[0]
		if _, _, code := c.RunCtl("", "removekeeper", master.UID); code == 0 {
			c.t.Error("removekeeper of the master succeeded")
		}

		old := c.DB(standby).UID
		if v.sync() {
			c.Ctl("removekeeper", standby.UID)
		} else {
			standby.Stop()
			c.Ctl("removekeeper", standby.UID)
			if n := len(c.Data().Keepers); n != 2 {
				c.t.Errorf("%d keepers left, want 2", n)
			}
			standby.Start()
		}

		c.insert(1)
		c.AwaitData(waitTimeout, "the keeper has a new db", func(cd *cluster.ClusterData) bool {
			db := cd.DBOf(standby.UID)
			return db != nil && db.UID != old && db.Status.Healthy && db.Status.CurrentGeneration > 0
		})
		c.awaitRows(standby, "1")
	})
}

// A standby whose required WAL no longer exists is resynced as a new DB (HA-13).
func TestStandbyThatCannotSync(t *testing.T) {
	wal := harness.Parameters(map[string]string{"min_wal_size": "32MB", "max_wal_size": "32MB", "wal_keep_size": "0"})
	forEachVariant(
		t,
		[]variant{asyncOnly},
		3,
		harness.Spec{"sleepInterval": "1s", "pgParameters": wal},
		func(c scenario, _ variant) {
			master, standbys := c.Roles()
			behind, other := standbys[0], standbys[1]
			c.AwaitCaughtUp(waitTimeout, master, standbys...)
			old := c.DB(behind).UID
			behind.KillBoth()
			master.KillBoth()
			c.AwaitMaster(2*waitTimeout, other)
			// The new master retains WAL for it through its slot, so drop the slot.
			harness.Await(c.t, 2*waitTimeout, "the WAL is recycled", func() (string, bool) {
				for _, q := range []string{
					"select pg_drop_replication_slot(slot_name) from pg_replication_slots where not active",
					"select pg_switch_wal()", "checkpoint", "insert into rows select coalesce(max(n),0)+1 from rows",
				} {
					if _, err := other.SQL().Try(waitTimeout, q); err != nil {
						return err.Error(), false
					}
				}
				left := other.SQL().Query(
					"select count(*) from pg_ls_waldir() where length(name) = 24 and name < '000000020000000000000008'",
				)
				return left + " old files", left == "0"
			})
			behind.Start()
			c.AwaitData(2*waitTimeout, "the standby is resynced", func(cd *cluster.ClusterData) bool {
				db := cd.DBOf(behind.UID)
				return db != nil && db.UID != old
			})
			c.awaitRows(behind, c.sql(selectRows))
		},
	)
}

// The master's data directory is gone: it must not serve; the standby does (HA-14).
func TestLostData(t *testing.T) {
	forEachVariant(t, []variant{byDefault}, 2, nil, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		master.Stop()
		if err := os.RemoveAll(master.DataDir); err != nil {
			c.t.Fatal(err)
		}
		master.Start()
		c.AwaitMaster(2*waitTimeout, standbys[0])
		c.awaitRows(standbys[0], "1")
		c.AwaitHealthy(2*waitTimeout, 2)
		c.awaitRows(master, "1")
	})
}

// "stolonctl failkeeper" replaces a healthy master (HA-15).
func TestFailKeeper(t *testing.T) {
	forEachVariant(t, eachMode, 3, nil, func(c scenario, _ variant) {
		master, _ := c.Roles()
		c.Ctl("failkeeper", master.UID)
		c.AwaitNewMaster(waitTimeout, master)
		c.insert(1)
		c.awaitRows(master, "1")
	})
}

// Of three standbys at different positions the most advanced is elected.
func TestMostAdvancedIsElected(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 4, harness.Spec{"maxStandbyLag": 100 << 20}, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		for i, s := range standbys[:2] {
			c.insert(i)
			c.AwaitCaughtUp(waitTimeout, master, s)
			// Its receiver is stopped, and can't come back: it stays where it is.
			s.SignalServer("walreceiver", unix.SIGSTOP)
		}
		c.insert(10)
		c.awaitRows(standbys[2], "0 1 10")
		master.KillBoth()
		for _, s := range standbys[:2] {
			s.SignalServer("walreceiver", unix.SIGKILL)
		}
		c.AwaitMaster(2*waitTimeout, standbys[2])
		c.sql("select 1")
	})
}

// With synchronous replication no acknowledged row is lost over failovers in a row.
func TestSynchronousFailoversLoseNothing(t *testing.T) {
	forEachVariant(t, []variant{byDefault, syncOnly}, 3, nil, func(c scenario, _ variant) {
		client := c.Proxies[0].SQL()
		w := harness.StartWriter(client)
		for range 3 {
			w.AwaitRows(c.t, waitTimeout, 10)
			master, _ := c.Roles()
			master.KillBoth()
			c.AwaitNewMaster(2*waitTimeout, master)
			master.Start()
			c.AwaitHealthy(2*waitTimeout, 3)
		}
		w.AwaitRows(c.t, waitTimeout, 10)
		w.WantAll(c.t, client)
	})
}

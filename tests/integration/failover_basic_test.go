//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// variant is a configuration in which a scenario runs.
type variant struct {
	name string
	spec harness.Spec
}

func (v variant) sync() bool { return v.spec["synchronousReplication"] == true }

// mayWriteAlone reports whether the master accepts writes without any standby.
func (v variant) mayWriteAlone() bool { return !v.sync() || v.spec["minSynchronousStandbys"] == 0 }

// with returns the default test spec, merged with the variant's and with more.
func (v variant) with(more harness.Spec) harness.Spec {
	s := harness.FastSpec(v.spec)
	for name, value := range more {
		s[name] = value
	}
	return s
}

var (
	asyncOnly   = variant{"async", nil}
	syncOnly    = variant{"sync", harness.Spec{"synchronousReplication": true}}
	syncMin0    = variant{"sync min 0", harness.Spec{"synchronousReplication": true, "minSynchronousStandbys": 0}}
	asyncRewind = variant{"async rewind", harness.Spec{"usePgrewind": true}}
	syncRewind  = variant{"sync rewind", harness.Spec{"synchronousReplication": true, "usePgrewind": true}}

	both      = []variant{asyncOnly, syncOnly}
	rejoining = []variant{asyncOnly, syncOnly, syncMin0, asyncRewind, syncRewind}
)

// scenario is a cluster with a table of rows, and clients that use its first proxy.
type scenario struct {
	*harness.Cluster
	t *testing.T
}

// forEachVariant runs a scenario in each variant, with the given number of keepers and one proxy.
func forEachVariant(t *testing.T, variants []variant, keepers int, more harness.Spec, f func(c scenario, v variant)) {
	t.Parallel()
	for _, v := range variants {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			c := scenario{harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: v.with(more)}), t}
			c.sql(makeTable)
			f(c, v)
		})
	}
}

// sql runs a statement through the proxy, once that routes to a master.
func (c scenario) sql(statement string) string {
	c.t.Helper()
	var out string
	harness.Await(c.t, 2*waitTimeout, "the proxy's clients can run "+statement, func() (string, bool) {
		var err error
		out, err = c.Proxies[0].SQL().Try(waitTimeout, statement)
		return fmt.Sprint(err), err == nil
	})
	return out
}

func (c scenario) insert(n int) { c.t.Helper(); c.sql(insert(n)) }

const (
	makeTable  = "create table if not exists rows (n int primary key)"
	selectRows = "select string_agg(n::text, ' ' order by n) from rows"
	// sleepInterval is the one that the harness sets.
	sleepInterval = 2 * time.Second
)

func insert(n int) string { return fmt.Sprintf("insert into rows values (%d)", n) }

// awaitRows waits until the keeper's instance has these rows.
func (c scenario) awaitRows(k *harness.Keeper, want string) {
	c.t.Helper()
	k.SQL().AwaitQuery(2*waitTimeout, selectRows, want)
}

// neverElected checks that a keeper does not become master, although its DB is healthy and the
// sentinel has had time for several decisions.
func (c scenario) neverElected(k *harness.Keeper) {
	c.t.Helper()
	c.AwaitData(waitTimeout, "the db of "+k.UID+" is in health", func(cd *cluster.ClusterData) bool {
		db := cd.DBOf(k.UID)
		return db != nil && db.Status.Healthy && cd.Keepers[k.UID].Status.Healthy
	})
	harness.Consistently(c.t, 4*sleepInterval, k.UID+" is not elected", func() (string, bool) {
		cd := c.Data()
		m := cd.Master()
		return harness.Summary(cd), m == nil || m.Spec.KeeperUID != k.UID
	})
}

// A row written on the master appears on the standby, which is synchronous where
// that is asked for (HA-1).
func TestStandbyReplicates(t *testing.T) {
	forEachVariant(t, both, 2, nil, func(c scenario, v variant) {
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
	forEachVariant(t, both, 2, nil, func(c scenario, _ variant) {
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
// elected again; with synchronous replication it must not be (HA-3).
func TestFailedFailover(t *testing.T) {
	forEachVariant(t, both, 2, nil, func(c scenario, v variant) {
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

// The elected standby fails before clients are routed to it. If another standby could have been
// synchronous, the previous master is elected again (protocol.md S11).
func TestPreviousMasterIsReelectedIfSuccessorNeverServed(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	first, standbys := c.Roles()
	c.Proxies[0].SQL().Query("create table rows as select 1 as id")
	first.SQL().Query("select pg_create_physical_replication_slot('backup', true)")
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	for _, k := range standbys { // whichever is elected is never promoted, because its recovery never ends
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
	c.Proxies[0].Resume()

	elected := ""
	c.AwaitData(waitTimeout, "a standby is elected", func(cd *cluster.ClusterData) bool {
		if m := cd.Master(); m != nil {
			elected = m.Spec.KeeperUID
		}
		return elected != "" && elected != first.UID
	})
	for _, k := range standbys {
		if k.UID == elected {
			k.Kill()
			k.StopPostgres()
		} else {
			k.SignalServer("startup", unix.SIGCONT)
		}
	}
	first.Start()
	c.AwaitMaster(2*waitTimeout, first)
	c.AwaitRoute(waitTimeout, first)
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "insert into rows values (2) returning id", "2")
	first.SQL().AwaitQuery(waitTimeout, userSlots, "backup")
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

// The old master returns after a failover and becomes a standby with all rows (HA-5).
func TestOldMasterReturns(t *testing.T) {
	forEachVariant(t, rejoining, 2, nil, func(c scenario, v variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		master.KillBoth()
		c.AwaitMaster(waitTimeout, standbys[0])
		want := "1 3"
		if v.mayWriteAlone() {
			c.insert(2)
			want = "1 2 3"
		}
		master.Start()
		c.AwaitHealthy(2*waitTimeout, 2)
		c.insert(3)
		c.awaitRows(master, want)
		master.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "true")
	})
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

// The master and the most advanced standby are down, and the lagging standby returns. With
// asynchronous replication it takes over, and the other standby later follows its timeline. With
// synchronous replication it must not take over (HA-7).
func TestTimelineFork(t *testing.T) {
	forEachVariant(
		t,
		[]variant{asyncOnly, asyncRewind, syncOnly},
		3,
		harness.Spec{"maxStandbyLag": 100 << 20},
		func(c scenario, v variant) {
			master, standbys := c.Roles()
			behind, ahead := standbys[0], standbys[1]
			if v.sync() && c.DB(behind).UID == c.DB(master).Spec.SynchronousStandbys[0] {
				behind, ahead = ahead, behind
			}
			c.insert(1)
			c.AwaitCaughtUp(waitTimeout, master, behind)
			behind.KillBoth()
			c.insert(2)
			c.AwaitCaughtUp(waitTimeout, master, ahead)
			// At once, so that the better one is not elected meanwhile.
			master.Freeze()
			ahead.KillBoth()
			master.Resume()
			master.KillBoth()
			behind.Start()
			if v.sync() {
				c.neverElected(behind)
				return
			}
			c.AwaitMaster(2*waitTimeout, behind)
			c.insert(3)
			ahead.Start()
			c.awaitRows(ahead, "1 3")
			c.insert(4)
			c.awaitRows(ahead, "1 3 4")
		},
	)
}

// Two standbys are promoted in turn, and both create timeline 2. The first master's WAL ends before either fork, so it
// needs no base backup (protocol.md K7).
func TestOldMasterKeepsItsDataIfTimelineIsCreatedTwice(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 3, harness.Spec{"maxStandbyLag": 100 << 20}, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		first, second := standbys[0], standbys[1]
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		c.Sentinels[0].Stop()
		master.Stop() // both standbys receive its last record
		second.Stop()
		c.Sentinels[0].Start()
		c.AwaitMaster(2*waitTimeout, first)
		c.insert(2)
		first.KillBoth()
		second.Start()
		c.AwaitMaster(2*waitTimeout, second)
		c.insert(3)
		if timeline := second.SQL().Query("select left(pg_walfile_name(pg_current_wal_lsn()), 8)"); timeline != "00000002" {
			c.t.Fatalf("the second successor is on timeline %s, want 2", timeline)
		}

		master.Start()
		c.awaitRows(master, "1 3")
		master.AwaitLog(waitTimeout, 0, "sync succeeded")
		master.WantLog("rejoined with the existing data")

		first.Start() // it has the other timeline 2
		c.awaitRows(first, "1 3")
		first.AwaitLog(waitTimeout, 0, "keeping the old data directory")
	})
}

// A lagging standby has the history file of the new master's timeline, and is elected before it reaches that timeline.
// Its own history must name the position at which it really left timeline 1 (protocol.md K22). Otherwise the first
// master's data would seem to be part of it.
func TestStandbyIsPromotedBeforeTheForkOfAKnownTimeline(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 3, harness.Spec{"maxStandbyLag": 100 << 20}, func(c scenario, _ variant) {
		const historyFile = "pg_wal/00000002.history"
		master, standbys := c.Roles()
		first, second := standbys[0], standbys[1]
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		second.SignalServer("walreceiver", unix.SIGSTOP)
		c.sql("select pg_logical_emit_message(true, '', repeat('x', 30 << 20))") // more than the sockets' buffers hold
		c.insert(2)
		c.AwaitCaughtUp(waitTimeout, master, first)
		master.KillBoth()
		c.AwaitMaster(2*waitTimeout, first)

		// A WAL receiver fetches this file as soon as it connects.
		history, err := os.ReadFile(filepath.Join(first.PGDir(), historyFile))
		must(c.t, err)
		must(c.t, os.WriteFile(filepath.Join(second.PGDir(), historyFile), history, 0o644))
		first.KillBoth()
		second.SignalServer("walreceiver", unix.SIGCONT)
		c.AwaitMaster(2*waitTimeout, second)
		c.insert(3)
		second.WantLog("new target timeline is 2") // PostgreSQL's message

		entries, err := wal.ParseHistory(second.SQL().Query("select pg_read_file('pg_wal/00000003.history')"))
		if err != nil || len(entries) != 1 {
			c.t.Errorf("the history of timeline 3 is %+v, %v; want only timeline 1", entries, err)
		}
		timelines, err := c.Store.Timelines(c.t.Context(), c.Data().Cluster.UID)
		must(c.t, err)
		for _, timeline := range []uint64{2, 3} { // the skipped timeline is registered too (protocol.md K7)
			creators := timelines.Creators(timeline)
			if _, listed := creators[c.DB(second).UID]; !listed {
				c.t.Errorf("the creators of timeline %d are %v, want %s among them", timeline, creators, c.DB(second).UID)
			}
		}
		for _, k := range []*harness.Keeper{master, first} {
			k.Start()
			c.awaitRows(k, "1 3")
			k.AwaitLog(waitTimeout, 0, "keeping the old data directory")
		}
	})
}

// The master's keeper restarts with another port within failInterval. It stays master, and the standby
// follows it (HA-8).
func TestChangedAddress(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 2, harness.Spec{"failInterval": "20s"}, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		master.Stop()
		master.Port = strconv.Itoa(servers.Port(c.t))
		master.Start()
		c.AwaitMaster(2*waitTimeout, master)
		c.insert(1)
		c.awaitRows(standbys[0], "1")
		c.AwaitHistory(waitTimeout,
			master.UID+": PostgreSQL started by a new keeper process: it had been shut down normally. ")
	})
}

// "stolonctl removekeeper" refuses the master. A removed standby comes back with a new db, whether its
// keeper was stopped or running (HA-12).
func TestRemoveKeeper(t *testing.T) {
	forEachVariant(t, both, 3, nil, func(c scenario, v variant) {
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
	forEachVariant(t, []variant{asyncOnly}, 2, nil, func(c scenario, _ variant) {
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
	forEachVariant(t, both, 3, nil, func(c scenario, _ variant) {
		master, _ := c.Roles()
		c.Ctl("failkeeper", master.UID)
		c.AwaitNewMaster(waitTimeout, master)
		c.insert(1)
		c.awaitRows(master, "1")
	})
}

// A synchronous master that restarts alone admits only stolon's roles until its standby has caught up
// (HA-16).
func TestInternalOnly(t *testing.T) {
	forEachVariant(t, []variant{syncOnly, syncMin0}, 2, harness.Spec{"failInterval": "20s"}, func(c scenario, v variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.sql("create role app login password 'app'")
		app := master.SQL().As("app", "app")
		app.AwaitQuery(waitTimeout, "select 1", "1")
		standbys[0].Stop()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = master.SQL().Try(2*waitTimeout, "insert into rows values (2)") // it is interrupted
		}()
		master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where wait_event = 'SyncRep'", "1")
		master.Stop()
		<-ended
		master.Start()
		c.awaitRows(master, "1 2")
		if v.mayWriteAlone() {
			master.SQL().AwaitQuery(2*waitTimeout, "show synchronous_standby_names", "")
			app.AwaitQuery(waitTimeout, "select 1", "1")
			return
		}
		if _, err := app.Try(waitTimeout, "select 1"); err == nil || !strings.Contains(err.Error(), "no pg_hba.conf entry") {
			c.t.Errorf("an ordinary user got %v, want: no pg_hba.conf entry", err)
		}
		standbys[0].Start()
		app.AwaitQuery(2*waitTimeout, "select 1", "1")
		c.awaitRows(standbys[0], "1 2")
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

// A keeper that is killed and started again adopts its PostgreSQL: no restart, and
// clients stay connected.
func TestKeeperAdoptsPostgres(t *testing.T) {
	forEachVariant(t, both, 2, nil, func(c scenario, _ variant) {
		master, _ := c.Roles()
		postmaster := master.Postmaster()
		master.Kill()
		c.sql("select 1")
		master.Start()
		from := master.Mark()
		harness.Await(c.t, waitTimeout, "the new process is recorded", func() (string, bool) {
			st, err := c.Store.State(c.t.Context())
			if err != nil {
				return err.Error(), false
			}
			boot := st.Keepers[master.UID].BootUUID
			return boot, st.Data.Keepers[master.UID].Status.BootUUID == boot
		})
		c.AwaitHealthy(waitTimeout, 2)
		if got := master.Postmaster(); got != postmaster {
			c.t.Errorf("postmaster %d, was %d; log:\n%s", got, postmaster, master.Log()[from:])
		}
	})
}

// With synchronous replication no acknowledged row is lost over failovers in a row.
func TestSynchronousFailoversLoseNothing(t *testing.T) {
	forEachVariant(t, []variant{syncOnly}, 3, nil, func(c scenario, _ variant) {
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

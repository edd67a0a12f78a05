//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
)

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

// The second promotion renames the first segment of timeline 2 to .partial. The master would send the end of timeline 1
// from that file.
func TestStandbyThatMissedTwoForksInOneSegmentIsResynced(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": "true"})
	c := harness.Start(t, harness.Options{
		Keepers: 3,
		Spec:    harness.FastSpec(harness.Spec{"sleepInterval": "1s", "usePgrewind": true, "pgParameters": parameters}),
	})
	first, standbys := c.Roles()
	second, absent := standbys[0], standbys[1]
	first.SQL().Query("create table rows (n int)")
	first.AwaitProbed(waitTimeout, 2)
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	absentDB := c.DB(absent).UID
	absent.Stop()
	// The standby gets only the beginning of this record, so its position stays in an earlier segment than the forks.
	first.SQL().Query("select pg_logical_emit_message(true, '', repeat('x', 17 << 20))")
	first.SQL().Query(insert(1))
	c.AwaitCaughtUp(waitTimeout, first, second)

	// A shutdown would switch to the next segment.
	c.AwaitSynchronous(waitTimeout)
	first.KillBoth()
	c.AwaitMaster(waitTimeout, second)
	first.Start()
	c.AwaitData(waitTimeout, "the first master is a standby", func(cd *cluster.ClusterData) bool {
		db := cd.DBOf(first.UID)
		return db != nil && db.Spec.Role == cluster.RoleStandby && db.Spec.InitMode == cluster.InitNone
	})
	c.AwaitCaughtUp(waitTimeout, second, first)
	c.AwaitSynchronous(waitTimeout)
	second.KillBoth()
	c.AwaitMaster(waitTimeout, first)
	c.Patch(`{"minSynchronousStandbys": 0}`)
	first.SQL().Query(insert(2))

	mark := absent.Mark()
	absent.Start()
	absent.AwaitLog(waitTimeout, mark, "has already been removed")
	absent.SQL().AwaitQuery(2*waitTimeout, "select count(*) from rows", "2")
	if absent.Logged(mark, "pg_rewind") {
		t.Error("the standby has run pg_rewind, although its data has not diverged")
	}
	if c.DB(absent).UID == absentDB {
		t.Error("the standby has followed without a resync, so the master has not lacked the segment")
	}
}

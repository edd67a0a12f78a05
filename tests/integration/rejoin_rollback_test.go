//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/tests/lib/harness"
)

// snapshotWithState returns a crash-consistent copy of a keeper's directory. The change of its state stands for a
// snapshot at a moment that is too short to hit.
func snapshotWithState(t *testing.T, k *harness.Keeper, change state.Change) string {
	t.Helper()
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	k.Freeze()
	copyAll(t, k.DataDir, snapshot)
	k.Resume()

	path := filepath.Join(snapshot, state.FileName)
	text, err := os.ReadFile(path)
	must(t, err)
	var stored state.State
	must(t, json.Unmarshal(text, &stored))
	change(&stored)
	text, err = json.Marshal(stored)
	must(t, err)
	must(t, os.WriteFile(path, text, 0o600))
	return snapshot
}

// checkpointSize is the condition that a commit has as many bytes of WAL as a checkpoint.
const checkpointSize = "= 120"

// rollBackMaster rolls the disk of a synchronous master back to before a commit of that many rows, whose number of WAL
// bytes must meet the condition lostSize. It returns when the old master is parked. The successor's startup process is
// stopped, so that its promotion waits.
func rollBackMaster(
	t *testing.T, moment state.Change, rows int, lostSize string,
) (c *harness.Cluster, old, successor *harness.Keeper) {
	t.Helper()
	c = harness.Start(t, harness.Options{Keepers: 2, Spec: syncRewind.with(harness.Spec{
		"failInterval": "1m", // the master is frozen during the snapshot, which must not cause a failover
		"newConfig":    harness.Spec{"dataChecksums": true},
	})})
	c.AwaitSynchronous(waitTimeout)
	old, successor = pair(c)
	old.SQL().Query("create table rows (n int, padding text)")
	old.SQL().Query("vacuum freeze") // so that the recovery logs no hints between its checkpoints
	old.SQL().Query("vacuum freeze") // for the catalog rows that the first has written
	old.SQL().Query("checkpoint")
	old.SQL().Query(insert(0)) // so that the next insert needs no full-page image
	snapshot := snapshotWithState(t, old, moment)

	old.StopWriters(waitTimeout)
	start := old.SQL().Query("select pg_current_wal_flush_lsn()")
	old.SQL().Query(fmt.Sprintf("insert into rows select generate_series(1, %d), repeat('x', 16)", rows))
	lost := old.SQL().Query("select pg_current_wal_flush_lsn() - '" + start + "'")
	if old.SQL().Query("select "+lost+lostSize) != "true" {
		t.Fatalf("the commit has %s bytes of WAL, want %s", lost, lostSize)
	}
	c.AwaitHeartbeats(waitTimeout, old, successor)
	c.AwaitHeartbeats(waitTimeout, old, successor) // the first may have an earlier sample

	// The successor receives a shutdown checkpoint directly after the commit.
	mark := old.Mark()
	old.Kill()
	must(t, unix.Kill(old.Postmaster(), unix.SIGINT))
	old.AwaitLog(waitTimeout, mark, "aborting any active transactions")
	old.SignalServer("walwriter", unix.SIGCONT)
	old.SignalServer("background writer", unix.SIGCONT)
	old.AwaitLog(waitTimeout, mark, "database system is shut down")

	// While the promotion waits, the old master recovers and is parked. Its second recovery will pass the fork.
	successor.SignalServer("startup", unix.SIGSTOP)
	must(t, os.RemoveAll(old.DataDir))
	must(t, os.Rename(snapshot, old.DataDir))
	old.Start()
	old.AwaitLog(waitTimeout, mark, "the data directory has lost WAL")
	old.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "true")
	return c, old, successor
}

// checkRolledBackRows checks that all keepers are healthy, and that the old master has the rows of rollBackMaster.
func checkRolledBackRows(t *testing.T, c *harness.Cluster, old, master *harness.Keeper, rows int) {
	t.Helper()
	c.AwaitHealthy(2*waitTimeout, len(c.Keepers))
	c.AwaitCaughtUp(waitTimeout, master, old)
	for _, k := range []*harness.Keeper{master, old} {
		if got, want := k.SQL().Query("select count(*) from rows where n > 0"), fmt.Sprint(rows); got != want {
			t.Errorf("%s has %s of the rows, want %s", k.UID, got, want)
		}
	}
}

// The crash recovery of a master whose disk was rolled back writes checkpoints where the lost WAL was. If the successor
// has a checkpoint at the position of one of them, pg_rewind takes that for a common checkpoint, and the commits before
// it are never replayed (protocol.md K9).
func TestMasterWhoseDiskIsRolledBackRejoinsWithAllCommits(t *testing.T) {
	t.Parallel()
	// Between a promotion and the keeper's next change of the configuration, its state still names a followed DB.
	justPromoted := func(s *state.State) { s.Followed = state.Followed{DB: "0badcafe"} }
	for name, tt := range map[string]struct {
		moment   state.Change // of the snapshot
		rows     int
		lostSize string
	}{
		"large loss after a promotion":      {moment: justPromoted, rows: 20000, lostSize: "> 1000000"},
		"small loss after a promotion":      {moment: justPromoted, rows: 1, lostSize: checkpointSize},
		"small loss in a recovery in place": {moment: state.RecoveryInPlaceBegun, rows: 1, lostSize: checkpointSize},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, old, successor := rollBackMaster(t, tt.moment, tt.rows, tt.lostSize)
			successor.SignalServer("startup", unix.SIGCONT)

			c.AwaitMaster(waitTimeout, successor)
			checkRolledBackRows(t, c, old, successor, tt.rows)
			if kept, _ := filepath.Glob(filepath.Join(old.DataDir, "postgres.aside*")); len(kept) == 0 { // a valid pattern
				t.Error("the data that was rolled back has not been kept")
			}
		})
	}
}

// A master publishes only the last entries of its timeline history. Without the fork, nothing shows the rollback.
func TestMasterWhoseDiskIsRolledBackRejoinsAfterThreePromotions(t *testing.T) {
	t.Parallel()
	c, old, successor := rollBackMaster(t, func(*state.State) {}, 1, checkpointSize)
	old.Kill()
	old.KillAllOfPostgres()
	successor.SignalServer("startup", unix.SIGCONT)

	c.Patch(`{"failInterval": "5s", "pgParameters": {"wal_keep_size": "1GB"}}`)
	third := c.AddKeeper()
	third.Start()
	c.AwaitMaster(waitTimeout, successor)
	for _, k := range []*harness.Keeper{third, successor} {
		harness.Await(t, waitTimeout, "a switchover to "+k.UID, func() (string, bool) {
			stdout, stderr, code := c.RunCtl("", "switchover", "--yes", "--to="+k.UID)
			return stdout + stderr, code == 0
		})
		c.AwaitMaster(waitTimeout, k)
	}
	c.AwaitData(waitTimeout, "a history without the first timeline", func(cd *cluster.ClusterData) bool {
		history := cd.Master().Status.TimelinesHistory
		return len(history) > 0 && history[0].TimelineID > 1
	})

	old.Start()
	checkRolledBackRows(t, c, old, successor, 1)
}

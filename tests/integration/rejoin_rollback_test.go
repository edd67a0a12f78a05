//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/keeper/state"
	"stolon/tests/lib/harness"
)

// snapshotWithState returns a crash-consistent copy of a keeper's directory. The change of its state stands for a
// snapshot at a moment that is too short to hit.
func snapshotWithState(t *testing.T, k *harness.Keeper, change state.Change) string {
	t.Helper()
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	k.Freeze()
	out, err := exec.Command("cp", "-aT", k.DataDir, snapshot).CombinedOutput()
	k.Resume()
	if err != nil {
		t.Fatalf("copy %s: %v: %s", k.DataDir, err, out)
	}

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

// The crash recovery of a master whose disk was rolled back writes checkpoints where the lost WAL was. If the successor
// has a checkpoint at the position of one of them, pg_rewind takes that for a common checkpoint, and the commits before
// it are never replayed (protocol.md K9).
func TestMasterWhoseDiskIsRolledBackRejoinsWithAllCommits(t *testing.T) {
	t.Parallel()
	const checkpointSize = "= 120"
	// Between a promotion and the keeper's next change of the configuration, its state still names a followed DB.
	justPromoted := func(s *state.State) { s.Followed = state.Followed{DB: "0badcafe"} }
	for name, tt := range map[string]struct {
		moment   state.Change // of the snapshot
		rows     int
		lostSize string // a condition on the number of lost bytes
	}{
		"large loss after a promotion":      {moment: justPromoted, rows: 20000, lostSize: "> 1000000"},
		"small loss after a promotion":      {moment: justPromoted, rows: 1, lostSize: checkpointSize},
		"small loss in a recovery in place": {moment: state.RecoveryInPlaceBegun, rows: 1, lostSize: checkpointSize},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The master is frozen during the snapshot, which must not cause a failover.
			c := harness.Start(t, harness.Options{Keepers: 2, Spec: syncRewind.with(harness.Spec{"failInterval": "1m"})})
			c.AwaitSynchronous(waitTimeout)
			old, successor := pair(c)
			old.SQL().Query("create table rows (n int, padding text)")
			old.SQL().Query("vacuum freeze") // so that the recovery logs no hints between its checkpoints
			old.SQL().Query("vacuum freeze") // for the catalog rows that the first has written
			old.SQL().Query("checkpoint")
			old.SQL().Query(insert(0)) // so that the next insert needs no full-page image
			snapshot := snapshotWithState(t, old, tt.moment)

			old.StopWriters(waitTimeout)
			start := old.SQL().Query("select pg_current_wal_flush_lsn()")
			old.SQL().Query(fmt.Sprintf("insert into rows select generate_series(1, %d), repeat('x', 16)", tt.rows))
			lost := old.SQL().Query("select pg_current_wal_flush_lsn() - '" + start + "'")
			if old.SQL().Query("select "+lost+tt.lostSize) != "true" {
				t.Fatalf("the commit has %s bytes of WAL, want %s", lost, tt.lostSize)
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

			// While the promotion waits, the old master recovers and is parked. Its second recovery passes the fork.
			successor.SignalServer("startup", unix.SIGSTOP)
			must(t, os.RemoveAll(old.DataDir))
			must(t, os.Rename(snapshot, old.DataDir))
			old.Start()
			old.AwaitLog(waitTimeout, mark, "the data directory has lost WAL")
			old.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "true")
			successor.SignalServer("startup", unix.SIGCONT)

			c.AwaitMaster(waitTimeout, successor)
			c.AwaitHealthy(2*waitTimeout, 2)
			c.AwaitCaughtUp(waitTimeout, successor, old)
			for _, k := range c.Keepers {
				if got, want := k.SQL().Query("select count(*) from rows where n > 0"), fmt.Sprint(tt.rows); got != want {
					t.Errorf("%s has %s of the rows, want %s", k.UID, got, want)
				}
			}
			if kept, _ := filepath.Glob(filepath.Join(old.DataDir, "postgres.aside*")); len(kept) == 0 { // a valid pattern
				t.Error("the data that was rolled back has not been kept")
			}
		})
	}
}

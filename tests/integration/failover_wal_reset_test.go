//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

const countRows = "select count(*) from t"

// runOnData runs one of PostgreSQL's programs on the keeper's data, as an operator does.
func runOnData(t *testing.T, k *harness.Keeper, program string, args ...string) {
	t.Helper()
	args = append([]string{"-D", k.PGDir()}, args...)
	if out, err := exec.Command(filepath.Join(harness.PGBin(), program), args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// resetWAL crashes the instance in a paused cluster, and runs pg_resetwal.
func resetWAL(t *testing.T, k *harness.Keeper) {
	t.Helper()
	runOnData(t, k, "pg_ctl", "-m", "immediate", "stop")
	runOnData(t, k, "pg_resetwal", "-f")
}

// startWithUnflushedRows returns a paused cluster whose table t has 100 rows in the master's files, and 134 more in
// the WAL.
func startWithUnflushedRows(t *testing.T, keepers int, synchronous bool) *harness.Cluster {
	t.Helper()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": synchronous, "usePgrewind": true})
	c := harness.Start(t, harness.Options{Keepers: keepers, Proxies: 1, Spec: spec})
	if synchronous {
		c.AwaitSynchronous(waitTimeout)
	}
	master, standbys := c.Roles()
	master.SQL().Query("create table t as select generate_series(1, 100) as n")
	master.SQL().Query("checkpoint")
	master.SQL().Query("insert into t select generate_series(101, 234)")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	c.Ctl("pause")
	return c
}

// After pg_resetwal, the master seems to be ahead of its standbys, although it lacks commits (protocol.md K42).
func TestStandbyReplacesAMasterWhoseWALWasReset(t *testing.T) {
	t.Parallel()
	for name, synchronous := range map[string]bool{"synchronous": true, "asynchronous": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startWithUnflushedRows(t, 3, synchronous)
			old, standbys := c.Roles()
			resetWAL(t, old)
			c.Ctl("resume")

			c.AwaitNewMaster(2*waitTimeout, old)
			c.AwaitHealthy(3*waitTimeout, 3)
			for _, k := range append(standbys, old) {
				k.SQL().AwaitQuery(waitTimeout, countRows, "234")
			}
			history := strings.Join(strings.Fields(c.Ctl("history", "--explain", "1")), " ")
			if want := "could not be started: its WAL was reset with pg_resetwal"; !strings.Contains(history, want) {
				t.Errorf("got the history %s, want %q", history, want)
			}
		})
	}
}

// The master has a commit that the standby lacks, and the reverse. Its keeper sees neither the reset nor the start.
func TestOperatorChoosesIfTheMasterHasRunSinceAReset(t *testing.T) {
	t.Parallel()
	c := startWithUnflushedRows(t, 2, false)
	old, standbys := c.Roles()
	standby, standbyDB := standbys[0], c.DB(standbys[0]).UID
	old.Kill()
	resetWAL(t, old)
	runOnData(t, old, "pg_ctl", "-l", filepath.Join(t.TempDir(), "log"), "start")
	old.SQL().Query("insert into t values (0)")
	old.SQL().Query("checkpoint")
	old.Start()
	c.AwaitProblem(waitTimeout, "status", "PostgreSQL has run since")
	c.Ctl("resume")

	problem, _ := c.AwaitProblem(2*waitTimeout, "status", event.AdoptCommand(standby.UID))
	must(t, event.CheckRemedy(problem.Remedy))
	harness.Await(t, waitTimeout, "the master is stopped", func() (string, bool) { return "", old.Postmaster() == 0 })
	old.Kill()
	harness.WantSameMaster(t, c, 10*time.Second)
	if db := c.DB(standby); db.UID != standbyDB {
		t.Fatalf("the standby's DB is %+v, want %s", db, standbyDB)
	}

	old.Start()
	c.Paste(waitTimeout, event.AdoptCommand(standby.UID))
	c.AwaitRoute(2*waitTimeout, standby)
	c.AwaitHealthy(3*waitTimeout, 2)
	old.SQL().AwaitQuery(waitTimeout, countRows, "234")
	old.AwaitLog(waitTimeout, 0, "keeping the old data directory")
}

func TestOperatorContinuesWithAResetMaster(t *testing.T) {
	t.Parallel()
	for name, keepers := range map[string]int{"without a standby": 1, "on purpose": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startWithUnflushedRows(t, keepers, false)
			master, standbys := c.Roles()
			resetWAL(t, master)
			if keepers == 1 {
				c.Ctl("resume")
			}

			c.AwaitProblem(waitTimeout, "status", "the WAL was reset with pg_resetwal")
			c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "status", event.AdoptCommand(master.UID)))
			c.AwaitRoute(2*waitTimeout, master)
			master.SQL().Query("insert into t values (0)")
			c.AwaitHealthy(3*waitTimeout, keepers)
			for _, k := range append(standbys, master) {
				k.Restart()
				k.SQL().AwaitQuery(2*waitTimeout, countRows, "101")
			}
			c.AwaitHealthy(3*waitTimeout, keepers)
		})
	}
}

// A standby would be ahead of the master after a reset, and win the next election.
func TestStandbyWhoseWALWasResetIsReplaced(t *testing.T) {
	t.Parallel()
	c := startWithUnflushedRows(t, 2, false)
	_, standbys := c.Roles()
	resetWAL(t, standbys[0])
	c.Ctl("resume")

	standbys[0].SQL().AwaitQuery(3*waitTimeout, countRows, "234")
	c.AwaitHealthy(2*waitTimeout, 2)
	if _, err := os.Stat(standbys[0].PGDir() + ".aside"); err != nil {
		t.Errorf("the reset data was not kept: %v", err)
	}
}

// One keeper is cut off. The master dies, then its successor, and the first master returns, without a DB.
func TestLastResortNamesAnEarlierMasterWithNewerData(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: harness.FastSpec(nil)})
	first, standbys := c.Roles()
	second, stale := standbys[0], standbys[1]
	first.SQL().Query("create table t (n int)")
	c.AwaitCaughtUp(waitTimeout, first, standbys...)
	stale.KillBoth()
	first.SQL().Query("insert into t select generate_series(1, 10000)")
	c.AwaitCaughtUp(waitTimeout, first, second)

	first.KillBoth()
	c.AwaitMaster(2*waitTimeout, second)
	harness.Await(t, waitTimeout, "the first DB is removed", func() (string, bool) { return "", c.DB(first).UID == "" })
	second.KillBoth()
	stale.Start()
	problem, _ := c.AwaitProblem(2*waitTimeout, "status", event.AdoptCommand(stale.UID))
	if advice := problem.Remedy[0]; advice.LastResort || !strings.Contains(advice.Do, first.UID) {
		t.Errorf("the first advice is %q, want to start %s", advice, first.UID)
	}

	first.Start()
	continueWithDataOf(t, c, first)
	first.SQL().AwaitQuery(waitTimeout, countRows, "10000")
}

//go:build integration

package integration

import (
	"errors"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
)

// hintsQuery returns the instance's wal_log_hints, and whether that waits for a restart.
const hintsQuery = `select setting || case when pending_restart then ', pending' else '' end
	from pg_settings where name = 'wal_log_hints'`

// restartWithHints stops the node in that mode if it runs, and starts it with the wal_log_hints of a cluster spec,
// which is "" if that has none.
func (n *node) restartWithHints(mode postgresql.StopMode, recovery *conf.Recovery, requested string) {
	n.t.Helper()
	n.must(n.postmaster.Stop(short(n.t), mode))
	config := n.config(recovery)
	if config.Parameters[conf.WALLogHints] = requested; requested == "" {
		delete(config.Parameters, conf.WALLogHints)
	}
	n.must(n.postmaster.Start(short(n.t), config, false))
	n.must(n.postmaster.WaitReady(short(n.t)))
}

func (n *node) wantHints(when, want string) {
	n.t.Helper()
	if got := n.query("show wal_log_hints"); got != want {
		n.t.Errorf("%s: wal_log_hints is %s, want %s", when, got, want)
	}
}

// wantRewindable stops the node, and checks whether pg_rewind may be used.
func (n *node) wantRewindable(when string, want bool) {
	n.t.Helper()
	want = want || n.query("show data_checksums") == "on" // the default since PostgreSQL 18
	n.must(n.postmaster.Stop(short(n.t), postgresql.Immediate))
	undiverged := wal.Branch{Timeline: 1, Position: math.MaxUint64}
	err := n.dataDir.CheckRewind(short(n.t), undiverged)
	if refused := errors.Is(err, postgresql.ErrCannotRewind); refused == want || (err != nil && !refused) {
		n.t.Errorf("%s: the check for pg_rewind returns %v, want it to pass: %t", when, err, want)
	}
}

// protocol.md K37.
func TestPrimaryGetsHintsOnlyAfterACleanShutdown(t *testing.T) {
	t.Parallel()
	n := newNode(t, "primary", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	n.restartWithHints(postgresql.Fast, nil, "off")
	n.wantHints("turned off", "off")

	for _, requested := range []string{"", "on"} {
		n.restartWithHints(postgresql.Immediate, nil, requested)
		n.wantHints("after a crash without hints", "off")
		n.wantRewindable("after a crash without hints", false)
	}

	n.must(n.dataDir.RecoverCrash(t.Context(), n.config(nil), 0, nil))
	recovered := n.config(nil)
	recovered.KeepsHints = true
	n.must(n.postmaster.Start(short(t), recovered, false))
	n.must(n.postmaster.WaitReady(short(t)))
	n.wantHints("after a recovery in single-user mode", "off")

	n.restartWithHints(postgresql.Fast, nil, "")
	n.wantHints("after a clean shutdown", "on")
	n.restartWithHints(postgresql.Immediate, nil, "")
	n.wantHints("after a crash with hints", "on")
	n.wantRewindable("after a crash with hints", true)
	n.restartWithHints(postgresql.Immediate, nil, "off")
	n.wantHints("turned off at a crash recovery", "off")
}

// A standby's pg_control has the setting of its primary, not its own (protocol.md K37).
func TestStandbyKeepsItsOwnHintsAfterACrash(t *testing.T) {
	t.Parallel()
	for ofPrimary, own := range map[string]string{"on": "off", "off": "on"} {
		t.Run("primary "+ofPrimary+", standby "+own, func(t *testing.T) {
			t.Parallel()
			roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
			primary, standby := newNode(t, "primary", roles, "trust"), newNode(t, "standby", roles, "trust")
			primary.initialise(cluster.NewConfig{})
			primary.restartWithHints(postgresql.Fast, nil, ofPrimary)
			slot, recovery := conf.SlotName("standby"), primary.behind("standby")
			primary.must(primary.client.CreateSlot(short(t), slot))
			standby.must(standby.dataDir.BaseBackup(short(t), primary.source(false, slot), postgresql.BackupMetadata{}, nil))
			standby.restartWithHints(postgresql.Fast, recovery, "")
			standby.wantHints("after a base backup", ofPrimary)

			standby.restartWithHints(postgresql.Fast, recovery, own)
			standby.wantRewindable("with a setting that differs from the primary's", false)
			standby.restartWithHints(postgresql.Immediate, recovery, "")
			standby.wantHints("after a crash", own)

			standby.query("select pg_promote()")
			standby.wantRewindable("after its promotion", own == "on")
			standby.restartWithHints(postgresql.Immediate, nil, "")
			standby.wantHints("after a crash as a primary", own)
		})
	}
}

// startAsOldKeeper restarts the keeper's instance as 0.17 would run it, and lets a new keeper process adopt it.
func startAsOldKeeper(t *testing.T, k *harness.Keeper) {
	t.Helper()
	k.Kill()
	k.StopPostgres()
	log := filepath.Join(t.TempDir(), "postgres.log")
	must(t, exec.Command(filepath.Join(harness.PGBin(), "pg_ctl"), "start", "-D", k.PGDir(), "-l", log).Run())
	k.Start()
}

func TestDefaultHintsCauseNoRestartAndStayOutOfTheSpec(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"automaticPgRestart": true})})
	master, standby := pair(c)
	master.SQL().AwaitQuery(waitTimeout, hintsQuery, "on")
	standby.SQL().AwaitQuery(waitTimeout, hintsQuery, "on")

	harness.Await(t, waitTimeout, "usePgrewind is known to need no restart", func() (string, bool) {
		preview := c.Ctl("update", "--dry-run", "--patch", `{"usePgrewind": true}`)
		return preview, !strings.Contains(preview, "must be restarted")
	})

	c.Sentinels[0].Stop()
	startAsOldKeeper(t, standby)
	startAsOldKeeper(t, master)
	c.Sentinels[0].Start()
	pids := []int{master.Postmaster(), standby.Postmaster()}
	c.Patch(`{"pgParameters": {"work_mem": "5MB"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	}
	c.AwaitHealthy(waitTimeout, 2)
	c.AwaitHeartbeats(waitTimeout, master, standby)
	for i, k := range []*harness.Keeper{master, standby} {
		if got := k.SQL().Query(hintsQuery); got != "off" || k.Postmaster() != pids[i] {
			t.Errorf("%s after a reload: wal_log_hints is %q, restarted: %t", k.UID, got, k.Postmaster() != pids[i])
		}
	}
	if problems := c.Problems("doctor"); event.Contains(problems, event.RestartPending) {
		t.Errorf("doctor reports %v", problems)
	}

	c.Ctl("switchover", "--yes", "--to="+standby.UID)
	c.AwaitHealthy(waitTimeout, 2)
	master.SQL().AwaitQuery(waitTimeout, hintsQuery, "on") // it was shut down cleanly
	standby.SQL().AwaitQuery(waitTimeout, hintsQuery, "off")
	if data := c.Ctl("clusterdata", "read"); strings.Contains(data, conf.WALLogHints) {
		t.Errorf("the cluster data has the parameter: %s", data)
	}
}

// protocol.md K37.
func TestUsePgrewindTurnsHintsOnAtARestartButNotAtACrash(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{conf.WALLogHints: "off"}),
	})})
	k := c.Keepers[0]
	k.SQL().AwaitQuery(waitTimeout, hintsQuery, "off")
	c.Patch(`{"usePgrewind": true}`)
	k.SQL().AwaitQuery(waitTimeout, hintsQuery, "off, pending")

	mark := k.Mark()
	k.KillAllOfPostgres()
	k.AwaitLog(waitTimeout, mark, "automatic recovery in progress")
	c.AwaitHealthy(waitTimeout, 1)
	c.AwaitHeartbeats(waitTimeout, k)
	k.SQL().AwaitQuery(waitTimeout, "show wal_log_hints", "off")

	c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "doctor", "restart --pending"))
	k.SQL().AwaitQuery(waitTimeout, hintsQuery, "on")
}

// adoptFromOldKeeper calls startAsOldKeeper without causing a failover.
func adoptFromOldKeeper(t *testing.T, c *harness.Cluster, k *harness.Keeper) {
	t.Helper()
	c.Sentinels[0].Stop()
	startAsOldKeeper(t, k)
	c.Sentinels[0].Start()
	c.AwaitHealthy(waitTimeout, len(c.Keepers))
}

// startWithoutChecksums starts a cluster whose rewinds depend on hints, and that elects a standby however far it lags.
func startWithoutChecksums(t *testing.T, keepers int, usePgrewind bool) *harness.Cluster {
	t.Helper()
	c := harness.Start(t, harness.Options{Keepers: keepers, Spec: asyncOnly.with(harness.Spec{
		"usePgrewind": usePgrewind, "maxStandbyLag": 1 << 30, "newConfig": map[string]any{"dataChecksums": false},
	})})
	if c.Keepers[0].SQL().Query("show data_checksums") == "on" {
		// Job all runs this.
		t.Skip("this version of PostgreSQL has data checksums")
	}
	return c
}

// commitWithout stops the lagging standby between the insert of a row into the table hinted and its commit. The table's
// page is thus in no WAL that the standby lacks, unless hints are logged.
func commitWithout(c *harness.Cluster, lagging *harness.Keeper) {
	master, standbys := c.Roles()
	master.SQL().Query("create table hinted (n int) with (autovacuum_enabled = off)")
	session := master.SQL().Session()
	session("begin; insert into hinted values (1)")
	master.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	for _, k := range standbys {
		k.SQL().Query("checkpoint")
	}
	lagging.Stop()
	session("commit")
}

// rejoinLagging has the lagging standby elected, starts the diverged keeper, and checks its rows and its method.
func rejoinLagging(t *testing.T, c *harness.Cluster, lagging, diverged *harness.Keeper, wantRewind bool) {
	t.Helper()
	lagging.Start()
	c.AwaitMaster(waitTimeout, lagging)
	lagging.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	lagging.SQL().Query("create table promoted ()")

	mark := diverged.Mark()
	diverged.Start()
	diverged.AwaitLog(waitTimeout, mark, "sync succeeded")
	diverged.SQL().AwaitQuery(waitTimeout, "select count(*) from promoted", "0")
	if rows := diverged.SQL().Query("select count(*) from hinted"); rows != "0" {
		t.Errorf("%s shows %s rows that the new master never committed", diverged.UID, rows)
	}
	if rewound := diverged.Logged(mark, "pg_rewind succeeded"); rewound != wantRewind {
		t.Errorf("%s was rewound: %t, want %t", diverged.UID, rewound, wantRewind)
	}
}

// protocol.md K37.
func TestMasterIsRewoundOnlyIfItsHintsBeganBeforeTheFork(t *testing.T) {
	t.Parallel()
	for name, hadHints := range map[string]bool{"adopted with hints": true, "adopted without hints": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startWithoutChecksums(t, 2, hadHints)
			master, standby := pair(c)
			adoptFromOldKeeper(t, c, master)
			c.Patch(`{"usePgrewind": true}`)
			commitWithout(c, standby)
			master.SQL().AwaitQuery(waitTimeout, "select count(*) from hinted", "1")

			c.Sentinels[0].Stop()
			master.Restart()
			c.Sentinels[0].Start()
			master.SQL().AwaitQuery(waitTimeout, hintsQuery, "on")
			// The standby is down, so it is elected only if the new sentinel has seen the master's position.
			c.AwaitHeartbeats(waitTimeout, master)
			c.AwaitHeartbeats(waitTimeout, master) // the first may have an earlier sample
			master.KillBoth()
			rejoinLagging(t, c, standby, master, hadHints)
		})
	}
}

// protocol.md K37.
func TestAdoptedStandbyIsRewoundOnlyIfItRanWithHints(t *testing.T) {
	t.Parallel()
	for name, hadHints := range map[string]bool{"with hints": true, "without hints": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startWithoutChecksums(t, 3, hadHints)
			master, standbys := c.Roles()
			adopted, lagging := standbys[0], standbys[1]
			adoptFromOldKeeper(t, c, adopted)
			c.Patch(`{"usePgrewind": true, "pgParameters": {"work_mem": "5MB"}}`)
			adopted.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
			master.SQL().Query("create table hinted (n int)")
			c.AwaitCaughtUp(waitTimeout, master, standbys...)

			// With a commit, no standby would be rewound (K47).
			lagging.Stop()
			master.SQL().Session()("begin; insert into hinted values (1)")
			master.SQL().Query("checkpoint")
			c.AwaitCaughtUp(waitTimeout, master, adopted)
			adopted.Stop()
			master.KillBoth()
			rejoinLagging(t, c, lagging, adopted, hadHints)
		})
	}
}

func TestRemovingHintsFromTheSpecLeavesNoRestartPending(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"usePgrewind": true})})
	k := c.Keepers[0]
	awaitPending := func(want bool) {
		t.Helper()
		harness.Await(t, waitTimeout, "doctor shows whether a restart is pending", func() (string, bool) {
			problems := c.Problems("doctor")
			return fmt.Sprint(problems), event.Contains(problems, event.RestartPending) == want
		})
	}
	adoptFromOldKeeper(t, c, k)
	pid := k.Postmaster()

	c.Patch(`{"usePgrewind": false, "pgParameters": {"wal_log_hints": "off"}}`)
	awaitPending(true)
	c.Patch(`{"pgParameters": {"wal_log_hints": null}}`)
	awaitPending(false)

	c.Patch(`{"automaticPgRestart": true, "pgParameters": {"work_mem": "5MB"}}`)
	k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	c.AwaitHeartbeats(waitTimeout, k)
	if got := k.SQL().Query(hintsQuery); got != "on, pending" || k.Postmaster() != pid {
		t.Errorf("PostgreSQL shows wal_log_hints as %q, restarted: %t", got, k.Postmaster() != pid)
	}
}

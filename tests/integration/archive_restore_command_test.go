//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/tests/lib/harness"
)

// The tests in this file show protocol.md K33 and K26 for a restore_command in pgParameters.

const currentSegment = "select pg_walfile_name(pg_current_wal_lsn())"

// hangOnRequest returns a shell command that hangs if the archive has a file named "hang".
func hangOnRequest(a harness.Archive) string {
	return fmt.Sprintf("test -e %s && touch %s && sleep 600", a.Path("hang"), a.Path("hangs"))
}

func awaitHang(t *testing.T, a harness.Archive) {
	t.Helper()
	harness.Await(t, waitTimeout, "restore_command hangs", func() (string, bool) {
		_, err := os.Stat(a.Path("hangs"))
		return fmt.Sprint(err), err == nil
	})
}

// archiveParameters make a cluster use the archive, and retain no WAL for a standby that is down.
func archiveParameters(a harness.Archive) map[string]string {
	return map[string]string{
		"archive_mode": "on", "archive_command": a.ArchiveCommand(),
		"restore_command": hangOnRequest(a) + "; " + a.RestoreCommand(),
		"wal_keep_size":   "0", "max_slot_wal_keep_size": "16MB",
	}
}

func startRestoringCluster(t *testing.T, a harness.Archive, v variant, keepers int) *harness.Cluster {
	t.Helper()
	c := harness.Start(t, harness.Options{Keepers: keepers, Spec: v.with(harness.Spec{
		"pgParameters": harness.Parameters(archiveParameters(a)), "maxStandbyLag": 1 << 30,
	})})
	master, _ := c.Roles()
	fillSegments(master, 1)
	return c
}

// killInSegment kills standbys that have received a new row, and returns the segment that has it.
func killInSegment(c *harness.Cluster, master *harness.Keeper, standbys ...*harness.Keeper) string {
	master.SQL().Query("insert into segments default values")
	segment := master.SQL().Query(currentSegment)
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	for _, k := range standbys {
		k.KillBoth()
	}
	return segment
}

// awaitRemoval makes checkpoints until the master has reported that it has removed a segment.
func awaitRemoval(t *testing.T, c *harness.Cluster, master *harness.Keeper, segment string) {
	t.Helper()
	harness.Await(t, waitTimeout, segment+" is removed", func() (string, bool) {
		master.SQL().Query("checkpoint")
		oldest := c.DB(master).Status.OlderWalFile
		return oldest, oldest != "" && oldest[8:] > segment[8:]
	})
}

// wantCaughtUp waits until the standby streams and has the master's rows. It must still be the same DB.
func wantCaughtUp(t *testing.T, c *harness.Cluster, master, standby *harness.Keeper, db *cluster.DB) {
	t.Helper()
	master.SQL().Query("insert into segments default values")
	standby.SQL().AwaitQuery(waitTimeout, countSegments, master.SQL().Query(countSegments))
	if got := c.DB(standby).UID; got != db.UID {
		t.Errorf("the standby is DB %s, want %s: it was resynced", got, db.UID)
	}
	standby.WantLog("fetched WAL from the archive")
}

func readBytes(t *testing.T, path ...string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return content
}

// PostgreSQL alone would replace the standby's last segment with the outdated one.
func TestRestoredSegmentReplacesNoReceivedWAL(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	c := startRestoringCluster(t, a, byDefault, 2)
	master, standby := pair(c)
	db := c.DB(standby)

	master.SQL().Query("insert into segments default values")
	outdated := readBytes(t, master.PGDir(), "pg_wal", master.SQL().Query(currentSegment))
	segment := killInSegment(c, master, standby)
	received := readBytes(t, standby.PGDir(), "pg_wal", segment)
	fillSegments(master, 4)
	awaitRemoval(t, c, master, segment)
	complete := readBytes(t, a.Path("wal"), segment)
	must(t, os.WriteFile(a.Path("wal/"+segment), outdated, 0o600))

	standby.Start()
	standby.AwaitLog(waitTimeout, 0, segment+" is rejected")
	if !bytes.Equal(readBytes(t, standby.PGDir(), "pg_wal", segment), received) {
		t.Fatal("the standby's segment has changed")
	}

	must(t, os.WriteFile(a.Path("wal/"+segment), complete, 0o600))
	wantCaughtUp(t, c, master, standby, db)
}

// A killed keeper leaves an offer that was valid for the standby's segment at that time, but is outdated now.
func TestLeftoverSegmentReplacesNoReceivedWAL(t *testing.T) {
	t.Parallel()
	c := startRestoringCluster(t, harness.NewArchive(t), byDefault, 2)
	master, standby := pair(c)
	master.SQL().Query("insert into segments default values")
	c.AwaitCaughtUp(waitTimeout, master, standby)
	segment := master.SQL().Query(currentSegment)
	local, fetched := filepath.Join(standby.PGDir(), "pg_wal", segment), filepath.Join(standby.PGDir(), conf.FetchedWALDir)
	before, err := os.Stat(local)
	must(t, err)

	standby.Kill()
	script := fmt.Sprintf(`mkdir %[1]s && cp pg_wal/%%f %[1]s && ln %[1]s/%%f "%[1]s/%%f.$(%s)"`,
		conf.FetchedWALDir, conf.LocalChecksumCommand)
	offer := exec.Command("sh", "-c", strings.ReplaceAll(script, "%f", segment))
	offer.Dir = standby.PGDir()
	must(t, offer.Run())
	for range 2 { // recovery runs restore_command before it streams again
		master.SQL().Query("insert into segments default values")
		standby.SQL().AwaitQuery(waitTimeout, countSegments, master.SQL().Query(countSegments))
		receiver := standby.SQL().Query("select pid from pg_stat_wal_receiver")
		standby.SignalServer("walreceiver", unix.SIGTERM)
		standby.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_wal_receiver where pid <> "+receiver, "1")
	}
	if got := standby.SQL().Query("show restore_command"); got != conf.FetchedWALCommand {
		t.Fatalf("restore_command = %q, want the one that takes offers", got)
	}
	if after, err := os.Stat(local); err != nil || !os.SameFile(before, after) {
		t.Fatalf("the standby's segment was replaced (error %v)", err)
	}

	standby.Start()
	harness.Await(t, waitTimeout, "the leftover files are removed", func() (string, bool) {
		_, err := os.Stat(fetched)
		return fmt.Sprint(err), os.IsNotExist(err)
	})
}

// PostgreSQL 13 can't reload restore_command, so its keeper restarts it, but only when it needs the archive.
func TestRunningStandbyGetsARestoreCommand(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	parameters := archiveParameters(a)
	delete(parameters, "restore_command")
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(parameters), "maxStandbyLag": 1 << 30,
	})})
	master, standby := pair(c)
	fillSegments(master, 1)
	db := c.DB(standby)

	c.Patch(fmt.Sprintf(`{"pgParameters": {"restore_command": %q, "work_mem": "5MB"}}`, a.RestoreCommand()))
	standby.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	if got := standby.SQL().Query("select count(*) from pg_file_settings where error is not null"); got != "0" {
		t.Errorf("%s settings can't be applied, want none", got)
	}

	segment := master.SQL().Query(currentSegment)
	standby.SignalServer("startup", unix.SIGSTOP) // it starts no other WAL receiver
	standby.SignalServer("walreceiver", unix.SIGTERM)
	standby.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_wal_receiver", "0")
	fillSegments(master, 4)
	awaitRemoval(t, c, master, segment)
	standby.SignalServer("startup", unix.SIGCONT)
	wantCaughtUp(t, c, master, standby, db)
}

// PostgreSQL alone would exit at the history files. Without them, it would restore the former master's version of
// the segment with the fork, because the new master has not archived its own yet.
func TestStandbyRestoresNoWALPastTheFork(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	c := startRestoringCluster(t, a, asyncOnly, 3)
	former, standbys := c.Roles()
	successor, lagging := standbys[0], standbys[1]
	db := c.DB(lagging)

	needed := killInSegment(c, former, lagging)
	fillSegments(former, 1)
	c.AwaitCaughtUp(waitTimeout, former, successor)
	fillSegments(former, 1)
	fork := killInSegment(c, former, successor)
	fillSegments(former, 1)
	former.SQL().AwaitQuery(waitTimeout, "select last_archived_wal >= '"+fork+"' from pg_stat_archiver", "true")
	former.KillBoth()
	for _, name := range []string{"wal/00000002.history", "wal/00000003.history"} {
		must(t, os.WriteFile(a.Path(name), []byte("garbage\n"), 0o600))
	}

	successor.Start()
	c.AwaitMaster(waitTimeout, successor)
	successor.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	awaitRemoval(t, c, successor, needed)
	lagging.Start()
	wantCaughtUp(t, c, successor, lagging, db)
}

func TestStandbyIsPromotedWhileRestoreCommandHangs(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	c := startRestoringCluster(t, a, asyncOnly, 2)
	master, standby := pair(c)
	segment := killInSegment(c, master, standby)
	fillSegments(master, 4)
	awaitRemoval(t, c, master, segment)

	must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
	standby.Start()
	awaitHang(t, a)
	killed := time.Now()
	master.KillBoth()
	standby.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	t.Logf("promoted after %s", time.Since(killed).Round(time.Millisecond))
}

// The archive has an outdated segment and a foreign history file, and its command hangs.
func TestStandbysThatCanStreamIgnoreTheArchive(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	c := startSyncCluster(t, archiveParameters(a))
	must(t, os.WriteFile(a.Path("hang"), nil, 0o600))
	must(t, os.WriteFile(a.Path("wal/00000002.history"), []byte("garbage\n"), 0o600))
	a.Run("cp", filepath.Join(c.master.PGDir(), "pg_wal", c.master.SQL().Query(currentSegment)), a.Path("wal"))
	c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)

	c.sync.SignalServer("walreceiver", unix.SIGTERM)
	c.spare.Restart()
	c.AwaitHealthy(waitTimeout, 3)
	c.AwaitSynchronous(waitTimeout)
	c.killAndAwaitCommits(t, c.master)
	c.writer.WantAll(t, c.Proxies[0].SQL())
	if _, err := os.Stat(a.Path("hangs")); err == nil {
		t.Error("restore_command has run")
	}

	// The new timeline has the number of the foreign one, which an operator has to remove from the archive.
	c.master.Start()
	c.AwaitHealthy(waitTimeout, 3)
	awaitProblem(t, c.Cluster, "archive_command fails")
	must(t, os.Remove(a.Path("wal/00000002.history")))
	awaitArchived(t, c.Cluster, 2*waitTimeout)
}

// foreignHistory forks before the first checkpoint of any cluster.
const foreignHistory = "1\t0/1000100\tno recovery target specified\n"

func TestStandbyStartsWithAForeignHistoryFile(t *testing.T) {
	t.Parallel()
	c := startRestoringCluster(t, harness.NewArchive(t), byDefault, 2)
	master, standby := pair(c)
	db := c.DB(standby)

	for _, content := range []string{foreignHistory, "garbage\n"} {
		standby.Stop()
		must(t, os.WriteFile(filepath.Join(standby.PGDir(), "pg_wal", "00000002.history"), []byte(content), 0o600))
		master.SQL().Query("insert into segments default values")
		standby.Start()
		standby.SQL().AwaitQuery(waitTimeout, countSegments, master.SQL().Query(countSegments))
	}
	if got := c.DB(standby).UID; got != db.UID {
		t.Errorf("the standby is DB %s, want %s: it was resynced", got, db.UID)
	}
}

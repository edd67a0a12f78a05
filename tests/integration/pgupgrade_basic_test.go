//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const upgradeTimeout = 2 * time.Minute

// An upgradable is a cluster with a writer, whose keepers have a newer version of PostgreSQL too.
type upgradable struct {
	*harness.Cluster
	t        *testing.T
	writer   *harness.Writer
	sql      harness.Server // through the proxy
	from, to string
	// bin has links to the newer programs. Its pg_upgrade is a script, which runs the file "after" after an upgrade.
	bin    string
	logged int
}

func startUpgradable(t *testing.T, keepers int, spec harness.Spec, prepare ...func(*harness.Keeper)) *upgradable {
	newer := newerPostgres(t)
	u := &upgradable{t: t, bin: t.TempDir()}
	files, err := os.ReadDir(newer)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if f.Name() != "pg_upgrade" {
			err = os.Symlink(filepath.Join(newer, f.Name()), filepath.Join(u.bin, f.Name()))
		} else {
			script := "#!/bin/sh\n" + newer + `/pg_upgrade "$@" || exit` +
				"\ncase $* in *--check*) exit;; esac\n. " + u.bin + "/after"
			err = os.WriteFile(filepath.Join(u.bin, f.Name()), []byte(script), 0o700)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	u.afterPgUpgrade("")
	version, err := exec.Command(filepath.Join(newer, "postgres"), "-V").Output()
	if err != nil {
		t.Fatal(err)
	}
	u.to = regexp.MustCompile(`\d+`).FindString(string(version))

	u.Cluster = harness.Start(t, harness.Options{Spec: defaults(spec), NoWait: true})
	for i := range keepers {
		if i == 1 && len(prepare) > 0 {
			u.AwaitHealthy(upgradeTimeout, 1) // prepare may query the master, which restarts during its initialization
		}
		k := u.AddKeeper()
		k.Env = []string{"STKEEPER_PG_UPGRADE_BIN_PATH=" + u.bin}
		for _, f := range prepare {
			f(k)
		}
		k.Start()
	}
	p := u.AddProxy()
	p.Flags = []string{"--hold-timeout=10m"}
	p.Start()
	u.AwaitHealthy(upgradeTimeout, keepers)
	u.AwaitRoute(waitTimeout, u.master())

	u.sql = p.SQL()
	u.from = u.sql.Query(majorVersion)
	u.writer = harness.StartWriter(u.sql)
	u.writer.Throttle(10 * time.Millisecond)
	u.writer.AwaitRows(t, waitTimeout, 20)
	removeAttributeVersions(t, u.sql)
	return u
}

// removeAttributeVersions works around a known issue: 17.12 gives each new column the option pg_attver, which the
// pg_dump of 18.6 copies and its server rejects. ALTER TABLE ... RESET leaves the option in place, so this changes the
// catalog. It does nothing if the newer version knows the option.
//
// It affects the tables that the database has now, so a test that creates further ones must call it again.
func removeAttributeVersions(t *testing.T, database harness.Server) {
	t.Helper()
	program, err := os.ReadFile(filepath.Join(newerPostgres(t), "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(program, []byte("pg_attver")) {
		return
	}
	database.Query(`update pg_attribute
		set attoptions = nullif(array(select o from unnest(attoptions) o where o !~ '^pg_attver='), '{}')
		where attrelid >= 16384 and attoptions is not null`) // FirstNormalObjectId in transam.h
}

func synchronously() harness.Spec { return harness.Spec{"synchronousReplication": true} }

func (u *upgradable) master() *harness.Keeper {
	master, _ := u.Roles()
	return master
}

func (u *upgradable) fallback() *harness.Keeper {
	uid := u.Data().Upgrade().Fallback
	return u.Keepers[slices.IndexFunc(u.Keepers, func(k *harness.Keeper) bool { return k.UID == uid })]
}

func (u *upgradable) afterPgUpgrade(script string) {
	servers.WriteFile(u.t, filepath.Join(u.bin, "after"), script)
}

// holdPgUpgrade starts an upgrade whose pg_upgrade has done its work, but doesn't exit until release is called.
func (u *upgradable) holdPgUpgrade(flags ...string) (ctl *harness.Process, release func()) {
	held := filepath.Join(u.bin, "held")
	u.afterPgUpgrade(fmt.Sprintf("touch %[1]s; while test -e %[1]s; do sleep 0.1; done", held))
	ctl = u.StartCtl(u.args(flags...)...)
	u.awaitFile(held, true)
	u.afterPgUpgrade("")
	return ctl, func() { _ = os.Remove(held) }
}

func (u *upgradable) args(flags ...string) []string {
	return append([]string{"upgrade", "--yes", "--to=" + u.to}, flags...)
}

func (u *upgradable) awaitFile(path string, present bool) {
	u.t.Helper()
	harness.Await(u.t, upgradeTimeout, fmt.Sprintf("%s exists: %t", path, present), func() (string, bool) {
		_, err := os.Stat(path)
		return fmt.Sprint(err), (err == nil) == present
	})
}

// run runs stolonctl, and checks its exit code and that its output has the texts. It returns the output.
func (u *upgradable) run(code int, args []string, texts ...string) string {
	u.t.Helper()
	return u.want(u.StartCtl(args...), code, texts...)
}

func (u *upgradable) want(ctl *harness.Process, code int, texts ...string) string {
	u.t.Helper()
	got := ctl.AwaitExit(upgradeTimeout)
	output := ctl.Log()[u.logged:] // all runs share the log
	u.logged = ctl.Mark()
	u.t.Logf("stolonctl:\n%s", output)
	if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		u.t.Fatalf("got exit code %d, want %d and the texts %q", got, code, texts)
	}
	return output
}

// status returns the output of "stolonctl status" without its line breaks.
func (u *upgradable) status() string {
	status, _, _ := u.RunCtl("", "status", "--format=table")
	return strings.Join(strings.Fields(status), " ")
}

// wantParametersAccepted checks that no keeper has let the wrong version judge pgParameters.
func (u *upgradable) wantParametersAccepted() {
	u.t.Helper()
	if status := u.status(); strings.Contains(status, "PostgreSQL refuses") {
		u.t.Errorf("a parameter is refused: %s", status)
	}
}

// wantOutageRecorded checks that the last outage in the history spans the time from the upgrade's fence to the route.
func (u *upgradable) wantOutageRecorded() {
	u.t.Helper()
	last := regexp.MustCompile(`.* (\S+ \S+) \S+ clients disconnected for an upgrade` +
		`.* (\d{4}-\S+ \S+) .*? Clients (?:had no master|could not commit) for (\S+)\.`)
	harness.Await(u.t, waitTimeout, "the history has the whole outage", func() (string, bool) {
		history := strings.Join(strings.Fields(u.Ctl("history", "--last=0")), " ")
		found := last.FindStringSubmatch(history)
		if found == nil {
			return history, false
		}
		fenced, _ := time.Parse(time.DateTime, found[1])
		ended, _ := time.Parse(time.DateTime, found[2])
		outage, err := time.ParseDuration(found[3])
		return history, err == nil && (ended.Sub(fenced)-outage).Abs() < 100*time.Millisecond
	})
}

// wantServing waits until all keepers run that version, and checks that no acknowledged row is lost.
func (u *upgradable) wantServing(version string) {
	u.t.Helper()
	u.AwaitHealthy(upgradeTimeout, len(u.Keepers))
	for _, k := range u.Keepers {
		k.SQL().TLS().AwaitQuery(upgradeTimeout, majorVersion, version)
	}
	u.writer.AwaitRowsSince(u.t, upgradeTimeout, time.Now(), 5)
	if lost := u.writer.Lost(u.sql); len(lost) > 0 {
		u.t.Fatalf("of %d acknowledged rows %d are lost: %v", u.writer.Acked(), len(lost), lost)
	}
}

// wantCleanedUp waits until nothing is left of the upgrade.
func (u *upgradable) wantCleanedUp() {
	u.t.Helper()
	u.AwaitData(upgradeTimeout, "no upgrade", func(cd *cluster.ClusterData) bool { return cd.Upgrade() == nil })
	for _, k := range u.Keepers {
		u.awaitFile(k.PGDir()+".upgrade", false)
		u.awaitFile(k.PGDir()+".before-upgrade", false)
	}
}

// STOLON_TEST_UPGRADE_MB adds that much data, for a measurement.
func TestMajorUpgradeWithAsynchronousWrites(t *testing.T) {
	t.Parallel()
	spec := synchronously()
	megabytes, _ := strconv.Atoi(os.Getenv("STOLON_TEST_UPGRADE_MB"))
	if megabytes > 0 {
		spec["pgParameters"] = harness.Parameters(map[string]string{"fsync": "on", "shared_buffers": "128MB"})
	}
	u := startUpgradable(t, 2, spec)
	master := u.master()
	u.sql.Query("create table filler (a text); alter table filler alter a set storage plain")
	for range megabytes / 50 {
		u.sql.Query("insert into filler select repeat('x', 4000) from generate_series(1, 12800)")
	}
	removeAttributeVersions(t, u.sql)
	u.run(1, u.args(), "--writes")

	began := time.Now()
	u.run(0, u.args("--writes=asynchronous"), "pg_upgrade is running", "--finish", "Take a new base backup")
	u.wantServing(u.to)
	t.Logf("clients waited for %s; %s", u.writer.Gap(began),
		regexp.MustCompile("pg_upgrade has ended.*").FindString(master.Log()))
	wantLoggedAs(t, u.Cluster, "an upgrade")
	u.AwaitHistory(waitTimeout, "commits are asynchronous until")
	u.AwaitSynchronous(upgradeTimeout)
	u.sql.AwaitQuery(waitTimeout,
		"select last_analyze is not null from pg_stat_user_tables where relname = 'written'", "true")

	u.run(1, []string{"removekeeper", u.fallback().UID}, "has data that the upgrade needs")
	u.run(0, []string{"upgrade", "--finish", "--yes"})
	u.wantCleanedUp()
	u.wantServing(u.to)
}

// The cluster has an archive and a second timeline. After the upgrade a failover elects the new version,
// and the operator goes back all the same.
func TestMajorUpgradeWithWaitingWritesAndRollback(t *testing.T) {
	t.Parallel()
	archive, newArchive := harness.NewArchive(t), harness.NewArchive(t)
	spec := synchronously()
	spec["pgParameters"] = harness.Parameters(map[string]string{
		"archive_mode": "on", "archive_command": archive.ArchiveCommand(),
	})
	u := startUpgradable(t, 3, spec)
	flags := []string{"--writes=wait", "--set=archive_command=" + newArchive.ArchiveCommand()}
	if u.from < "16" && u.to >= "17" { // each of these parameters exists in only one of the versions
		u.Patch(`{"pgParameters": {"vacuum_defer_cleanup_age": "0"}}`)
		flags = append(flags, "--set=transaction_timeout=0")
	}
	u.sql.Query("create extension pgcrypto")
	u.Ctl("switchover", "--yes")
	u.AwaitHealthy(upgradeTimeout, 3)

	began := time.Now()
	u.run(0, u.args(flags...))
	u.wantServing(u.to)
	u.sql.AwaitQuery(waitTimeout, "show stolon.commit_guard", "on")
	u.wantParametersAccepted()
	u.wantOutageRecorded()
	u.AwaitHistory(waitTimeout, "commits wait for a synchronous standby")
	segment := u.sql.Query("select pg_walfile_name(pg_switch_wal())")
	u.awaitFile(newArchive.Path("wal/"+segment), true)

	u.AwaitSynchronous(upgradeTimeout)
	master := u.master()
	master.KillBoth()
	u.AwaitNewMaster(upgradeTimeout, master)
	master.Start()
	u.wantServing(u.to)

	u.writer.Stop()
	u.run(1, []string{"upgrade", "--rollback", "--yes"}, "choose --writes")
	u.run(0, []string{"upgrade", "--rollback", "--yes", "--writes=wait"},
		"Everything written since", "has started its old data. Until then writes wait")
	u.AwaitHealthy(upgradeTimeout, 3)
	u.wantCleanedUp()
	u.wantParametersAccepted()
	got := u.sql.Query(majorVersion + " || current_setting('archive_command')")
	if got != u.from+archive.ArchiveCommand() {
		t.Errorf("got %s, want the old version and its archive", got)
	}
	if lost := u.writer.LostBetween(u.sql, time.Time{}, began); len(lost) > 0 {
		t.Errorf("rows from before the upgrade are lost: %v", lost)
	}
	u.sql.Query("insert into written values (-1)")
	for _, k := range u.Keepers {
		u.awaitFile(k.PGDir()+".aside", true) // the new version's data
	}
}

func TestMajorUpgradeListsAllFindings(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 3, harness.Spec{
		"failInterval": "8s", "newConfig": harness.Spec{"locale": "C", "encoding": "LATIN1"},
		"pgParameters": harness.Parameters(map[string]string{"max_prepared_transactions": "1"}),
	})
	u.sql.Query(`create database "ä\b"`)
	u.sql.Query(`alter database "ä\b" set statement_timeout = 1`)
	u.run(0, u.args("--writes=asynchronous", "--dry-run"), "All checks have passed")
	u.wantCleanedUp()

	// pg_upgrade --check ends at the first of these.
	var ofVersion []string
	if u.from == "13" {
		u.sql.Query("create operator !!! (leftarg = bigint, function = numeric_fac)")
		u.sql.Query("create aggregate collect(anyelement) (sfunc = array_append, stype = anyarray)")
		ofVersion = []string{"postfix operators: public.!!!", "have changed: public.collect"}
	}
	u.sql.Query("create database closed allow_connections false")
	u.sql.Query("begin; prepare transaction 'forgotten'")
	u.sql.Query("create domain nested as regproc[]; create table unsupported (a nested, b pg_class)")
	u.sql.Query("create extension pgcrypto; update pg_proc set probin = '$libdir/gone' where proname = 'armor'")
	u.Patch(`{"synchronousReplication":true,"pgParameters":{"archive_mode":"on","archive_command":"true"}}`)
	leftover := u.master().PGDir() + ".before-upgrade"
	if err := os.Mkdir(leftover, 0o700); err != nil {
		t.Fatal(err)
	}
	_, standbys := u.Roles()
	standbys[0].Env = nil
	standbys[0].Restart()
	u.AwaitHealthy(upgradeTimeout, 3)
	standbys[1].Freeze()
	defer standbys[1].Resume()

	u.run(1, u.args("--writes=wait", "--timeout=1s"), "took longer than 1s")
	flags := []string{"--set=work_mem=much", "--set=shared_preload_libraries=absent1,pg_stat_statements,absent2"}
	findings := []string{
		"nothing has changed", "--set archive_command", "work_mem", "$libdir/gone", "install absent1", "install absent2",
		"pg_upgrade: ", "drop them: closed", "'forgotten'", "reg* data types: public.unsupported.a\n",
		"composite types: public.unsupported.b\n", "left from an earlier upgrade",
		standbys[0].UID + ": it lacks PostgreSQL", standbys[1].UID + ": it is not running",
	}
	findings = append(findings, ofVersion...)
	u.run(1, u.args(append(flags, "--dry-run")...), append(findings, "choose --writes")...)
	output := u.run(1, u.args(append(flags, "--writes=wait")...), findings...)
	if strings.Contains(output, "has failed") {
		t.Error("a part of the check has failed")
	}
	standbys[1].Resume()
	_ = os.Remove(leftover)
	u.wantCleanedUp()
	u.wantServing(u.from)
}

// The master's own data returns after a failure of pg_upgrade, and the standby's after one of the new server.
func TestMajorUpgradeRollsBackByItself(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	var first *harness.Keeper
	u := startUpgradable(t, 2, synchronously(), func(k *harness.Keeper) {
		k.Flags = []string{"--wal-dir=" + t.TempDir()}
		if first == nil {
			first = k
			return
		}
		// On one host, only a base backup gives the standby a location of its own.
		local := first.SQL().With("synchronous_commit=local")
		local.AwaitQuery(upgradeTimeout, "select 1", "1")
		local.Query("create tablespace other location '" + space + "'")
		local.Query("create table apart tablespace other as select 1 as n")
	})
	master, standby := pair(u.Cluster)

	u.afterPgUpgrade("echo injected failure; exit 1")
	u.run(1, u.args("--writes=wait"), "injected failure")
	u.wantServing(u.from)
	u.wantCleanedUp()
	u.AwaitMaster(waitTimeout, master)
	u.wantOutageRecorded()

	u.afterPgUpgrade("")
	u.run(1, u.args("--writes=asynchronous", "--set=ssl_cert_file=missing.crt"),
		"PostgreSQL does not start", "replication slots are lost")
	u.wantServing(u.from)
	u.wantOutageRecorded()
	u.AwaitHistory(waitTimeout, "commits wait for a synchronous standby")
	u.wantCleanedUp()
	u.AwaitMaster(waitTimeout, standby)

	u.run(0, u.args("--writes=wait"))
	u.run(0, []string{"upgrade", "--finish", "--yes"})
	u.wantCleanedUp()
	u.wantServing(u.to)
	for _, k := range u.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "select n from apart", "1")
	}
}

func TestMajorUpgradeSurvivesKills(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 3, harness.Spec{"failInterval": "10s"})
	master := u.master()

	ctl, _ := u.holdPgUpgrade("--writes=wait")
	status, _, _ := u.RunCtl("", "status", "--format=table")
	t.Log(status)
	if !strings.Contains(status, "pg_upgrade is running") || strings.Contains(status, "firewall") ||
		strings.Contains(status, "failed") {
		t.Errorf("status doesn't describe the upgrade:\n%s", status)
	}
	master.Kill()
	master.Start()
	u.want(ctl, 1, "stopped while it ran pg_upgrade")
	u.wantServing(u.from)

	_ = os.Remove(filepath.Join(u.bin, "held"))
	ctl, release := u.holdPgUpgrade("--writes=wait")
	fallback := u.fallback()
	ctl.Kill()
	u.Sentinels[0].Kill()
	fallback.Kill()
	fallback.Start()
	release()
	u.Sentinels[0].Start()
	u.run(0, u.args(), "has begun already")
	u.wantServing(u.to)

	// The fallback is lost while the cluster goes back to its data.
	u.writer.Stop()
	fallback.Freeze()
	u.run(1, []string{"upgrade", "--rollback", "--yes", "--writes=wait"},
		"the rollback needs the old data of keeper "+fallback.UID)
	fallback.KillBoth()
	fallback.Start()
	u.AwaitMaster(upgradeTimeout, fallback)
	u.AwaitHealthy(upgradeTimeout, 3)
	u.sql.AwaitQuery(upgradeTimeout, majorVersion, u.from)
	u.wantCleanedUp()
}

// A standby has every commit, and takes over with the old version.
func TestMajorUpgradeLosesItsMaster(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 3, harness.Spec{"synchronousReplication": true, "failInterval": "10s"})
	master := u.master()
	ctl, _ := u.holdPgUpgrade("--writes=wait")
	master.Kill()
	u.want(ctl, 1, "stopped while it ran pg_upgrade")
	u.AwaitNewMaster(upgradeTimeout, master)
	u.wantOutageRecorded()
	master.Start()
	u.wantServing(u.from)
	u.wantCleanedUp()
}

// The operator goes back because the new master is lost. Writes wait until its keeper has returned as a standby.
func TestMajorUpgradeIsRolledBackWithoutItsMaster(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 2, harness.Spec{"synchronousReplication": true, "failInterval": "10s"})
	master := u.master()
	u.writer.Stop()
	u.run(0, u.args("--writes=wait"))
	master.KillBoth()

	u.run(0, []string{"upgrade", "--rollback", "--yes", "--writes=wait"},
		"whole base backup. Until then writes wait", "runs PostgreSQL "+u.from+" again", "WARNING: writes wait until")
	u.run(1, u.args("--writes=wait"), "must end first")
	master.Start()
	u.AwaitHealthy(upgradeTimeout, 2)
	u.wantCleanedUp()
	u.sql.AwaitQuery(upgradeTimeout, majorVersion, u.from)
	u.sql.Query("insert into written values (-1)")
	u.writer.WantAll(t, u.sql)
}

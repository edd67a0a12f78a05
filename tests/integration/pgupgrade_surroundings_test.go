//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// pgUpgradePage is the page whose commands these tests run.
const pgUpgradePage = "doc/operations/major_upgrade.md"

// shell runs a script as an operator of the cluster would, and returns its output.
func (u *upgradable) shell(script string, env ...string) string {
	u.t.Helper()
	cmd := exec.CommandContext(u.t.Context(), "bash", "-c", script)
	cmd.Env = append(os.Environ(), "HOME="+u.Dir,
		"PATH="+filepath.Dir(programs.ctl)+":"+harness.PGBin()+":"+os.Getenv("PATH"))
	cmd.Env = append(append(cmd.Env, u.Environment()...), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		u.t.Fatalf("%v\n%s\n%s", err, script, out)
	}
	return string(out)
}

// awaitStoppedSubscriptions waits until the status reports exactly these subscriptions.
func (u *upgradable) awaitStoppedSubscriptions(want string) {
	u.t.Helper()
	harness.Await(u.t, waitTimeout, "the status reports the subscriptions "+want, func() (string, bool) {
		status := u.status()
		var names []string
		for _, match := range regexp.MustCompile(`Subscription (\w+) in database app`).FindAllStringSubmatch(status, -1) {
			names = append(names, match[1])
		}
		return status, strings.Join(names, " ") == want
	})
}

// The cluster has slots, subscriptions, a standby cluster, an extension with a newer version, and a database in which
// ANALYZE fails.
func TestMajorUpgradeSaysWhatItLeavesToDo(t *testing.T) {
	t.Parallel()
	logical := map[string]string{"wal_level": "logical"}
	u := startUpgradable(t, 2, harness.Spec{"pgParameters": harness.Parameters(logical)})
	if u.from >= "17" {
		// Job upgrade runs this.
		t.Skip("pg_upgrade keeps logical slots and subscriptions")
	}
	harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(u.StandbyClusterSpec())})
	u.sql.AwaitQuery(waitTimeout,
		"select state from pg_stat_replication where application_name = 'other-site'", "streaming")

	for _, database := range []string{`"a'=\"`, "app"} {
		u.sql.Query("create database " + database)
	}
	u.sql.With(`dbname='a\'=\\'`).Query(`create table broken as select 1 as n;
		create function f(int) returns int immutable language plpgsql as 'begin return 1; end';
		create index on broken (f(n));
		create or replace function f(int) returns int immutable language plpgsql as 'begin raise ''planted''; end'`)
	app := u.sql.With("dbname=app")
	app.Query(`create extension pg_stat_statements version '1.8'; create table rows (n int); create table written (n int)`)
	app.Query("select pg_create_logical_replication_slot('consumer', 'pgoutput')")
	app.Query("select pg_create_physical_replication_slot('other_site')")

	// The owner of a database can shadow a function, and choose the role of all sessions.
	app.Query(`create function format(text, name, pg_lsn) returns text language sql as $$select 'exit 1'$$`)
	u.sql.Query("create role owner")
	u.sql.Query("create database owned owner owner")
	owned := u.sql.With("dbname=owned")
	owned.Query("create table of_superuser as select 1 as n; set role owner; alter database owned set role = owner")

	publisher := externalPrimary(t, logical).SQL()
	writer := harness.StartWriter(publisher)
	writer.Throttle(10 * time.Millisecond)
	for sub, table := range map[string]string{"busy": "written", "idle": "rows"} {
		publisher.Query("create publication " + sub + " for table " + table)
		app.Query("create subscription " + sub + " connection $$" + publisher.ConnInfo() + "$$ publication " + sub)
	}
	app.AwaitQuery(waitTimeout, "select count(*) from pg_subscription_rel where srsubstate = 'r'", "2")
	writer.AwaitRows(t, waitTimeout, 20)

	warnings := []string{
		"logical slots", "consumer in database app", "physical slots: other_site",
		"busy in database app, idle in database app", "created again: other-site from 127.0.0.1\n",
	}
	u.run(0, u.args("--writes=asynchronous", "--dry-run"), append(warnings, "read the warnings")...)
	// The question gets no answer.
	output := u.run(1, []string{"upgrade", "--to=" + u.to, "--writes=asynchronous"}, "Are you sure")
	if before, _, _ := strings.Cut(output, "Are you sure"); !strings.Contains(before, "consumer in database app") {
		t.Error("the warnings don't precede the question")
	}

	// The operator stops only one subscription beforehand.
	db := "db=" + app.ConnInfo()
	export := u.shell(documented(t, pgUpgradePage, "stop-subscription"), db, "sub=busy")
	u.run(1, u.args("--writes=asynchronous"), append(warnings, "update_extensions.sql", "Take a new base backup",
		"ANALYZE has failed", `database "a'=\\": vacuumdb`, "planted")...)
	u.wantServing(u.to)
	app.AwaitQuery(waitTimeout, "select count(last_analyze) from pg_stat_user_tables", "2")
	owned.AwaitQuery(waitTimeout, "select count(last_analyze) from pg_stat_user_tables", "1")
	u.shell(`psql -X -v ON_ERROR_STOP=1 -f "$script" "$db"`, "db="+u.sql.ConnInfo(),
		"script="+filepath.Join(u.master().DataDir, "pg_upgrade", "update_extensions.sql"))

	u.run(0, []string{"upgrade", "--finish", "--yes"})
	u.awaitStoppedSubscriptions("busy idle")
	u.AwaitHealthy(upgradeTimeout, 2)
	u.run(0, []string{"switchover", "--yes"})
	u.awaitStoppedSubscriptions("busy idle")
	publisher.Query("insert into rows values (2)")
	if _, err := app.Try(waitTimeout, "alter subscription idle enable"); err == nil {
		t.Fatal("a subscription without its tables can be enabled, and discards the changes")
	}
	repair := documented(t, pgUpgradePage, "repair-subscription")
	u.shell(export+repair, db, "sub=busy")
	u.awaitStoppedSubscriptions("idle")
	u.shell(repair, db, "sub=idle", "slot=idle", "position=0/0")
	u.awaitStoppedSubscriptions("")

	// The subscriber's table has no key, so a change that was applied twice would be counted.
	writer.Stop()
	const written = "select count(*), sum(n) from written"
	app.AwaitQuery(waitTimeout, written, publisher.Query(written))
	app.AwaitQuery(waitTimeout, allRows, "1,2")
}

// A cluster that archives with pgBackRest is upgraded, and goes back.
func TestMajorUpgradeWithPgBackRest(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, "pgbackrest")
	// The default directories are per user, so keep them apart from those of other tests.
	env := []string{"PGBACKREST_LOCK_PATH=" + t.TempDir(), "PGBACKREST_LOG_PATH=" + t.TempDir()}
	u := startUpgradable(t, 2, synchronously(), func(k *harness.Keeper) {
		// The keepers share one configuration file here, which names the first master's data directory.
		k.Env = append(append(k.Env, env...), "PGBACKREST_PG1_PATH="+k.PGDir())
	})
	master, standby := pair(u.Cluster)
	repo, config := t.TempDir(), filepath.Join(u.Dir, "pgbackrest.conf")
	env = append(env, "config="+config, "repo="+repo, "stanza=main",
		"keeper="+master.DataDir, "port="+master.Port, "sockets=/tmp", "su="+harness.Superuser,
		"su_passwordfile="+filepath.Join(u.Dir, "su.password"))
	wantFiles := func(pattern string) {
		t.Helper()
		if files, _ := filepath.Glob(filepath.Join(repo, pattern)); len(files) == 0 {
			t.Errorf("the repository has no %s", pattern)
		}
	}

	u.shell(backupScript, env...)
	for _, k := range u.Keepers {
		k.SQL().AwaitQuery(upgradeTimeout, "show archive_mode", "always")
	}
	u.wantServing(u.from)
	u.AwaitSynchronous(upgradeTimeout)

	u.shell("set -e\n" + documented(t, pgUpgradePage, "archive=") +
		documented(t, pgUpgradePage, "--dry-run", "--to 17", "--to "+u.to) +
		documented(t, pgUpgradePage, "--yes", "--to 17", "--to "+u.to))
	u.wantServing(u.to)
	u.sql.AwaitQuery(waitTimeout, "show archive_command",
		"flock "+repo+"/main17.lock pgbackrest --config="+config+" --stanza=main17 archive-push %p")

	// The playbook, like the steps by hand, now configures pgBackRest for the new stanza only.
	const firstBackup = "~/pgbackrest-on-master check\n~/pgbackrest-on-master backup --type=full\n"
	u.shell(backupHostScript+"~/pgbackrest-on-master stanza-create\n"+firstBackup, append(env, "stanza=main17")...)
	archiveAll(master)
	wantFiles("archive/main17/" + u.to + "-1/*/000000010*")
	wantFiles("backup/main17/*F/backup.manifest")

	// With two keepers, the former master needs a base backup. The writes don't wait for it.
	u.writer.Stop()
	output := u.shell(documented(t, pgUpgradePage, "--rollback", "--writes wait", "--writes asynchronous --yes"))
	if want := "whole base backup. Until then commits are asynchronous"; !strings.Contains(output, want) {
		t.Errorf("the rollback prints\n%s\nwant %q", output, want)
	}
	u.AwaitHealthy(upgradeTimeout, 2)
	u.AwaitSynchronous(upgradeTimeout)
	u.shell(backupHostScript+firstBackup, append(env, "keeper="+standby.DataDir, "port="+standby.Port)...)
	wantFiles("backup/main/*F/backup.manifest")

	// The stanza that is no longer configured can be deleted.
	deletion := documented(t, pgUpgradePage, "stanza-delete", "=main", "=main17", "/var/lib/stolon", master.DataDir)
	u.shell("set -e\n"+deletion, append(env, "PGBACKREST_CONFIG="+config)...)
	if _, err := os.Stat(filepath.Join(repo, "backup/main17")); err == nil {
		t.Error("the repository still has the stanza main17")
	}
}

// The standbys' streams outlast a changed password, but their base backups of the new version would fail.
func TestMajorUpgradeTestsTheReplicationLogin(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 2, synchronously())

	u.sql.Query("alter role " + harness.Replication + " password 'changed'")
	u.run(1, u.args("--writes=wait", "--dry-run"), "password authentication failed")
	u.run(1, u.args("--writes=wait"), "password authentication failed", "nothing has changed")
	u.wantServing(u.from)

	u.sql.Query("alter role " + harness.Replication + " password '" + harness.ReplicationPassword + "'")
	u.run(0, u.args("--writes=wait", "--dry-run"), "All checks have passed")
}

// One of two required standbys is lost during the upgrade. The cluster then goes back with a parameter that only the
// new version knows.
func TestMajorUpgradeReportsWaitingCommitsAndUnknownParameter(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 3, harness.Spec{
		"synchronousReplication": true, "minSynchronousStandbys": 2, "maxSynchronousStandbys": 2,
	})
	const settings = "select name from pg_settings where vartype = 'bool' and context = 'user' and setting = 'on'"
	known := strings.Fields(u.sql.Query("select name from pg_settings"))
	u.writer.Stop()
	_, standbys := u.Roles()

	ctl, release := u.holdPgUpgrade("--writes=wait", "--timeout=40s")
	standbys[1-slices.Index(standbys, u.fallback())].Stop()
	release()
	u.want(ctl, 4, "PostgreSQL was upgraded", "commits still wait")

	added := slices.DeleteFunc(strings.Fields(u.sql.Query(settings)), func(name string) bool {
		return slices.Contains(known, name)
	})[0]
	u.Patch(`{"minSynchronousStandbys": 1, "pgParameters": {"` + added + `": "on"}}`)
	u.run(0, []string{"upgrade", "--rollback", "--yes", "--writes=wait"})
	u.sql.AwaitQuery(upgradeTimeout, majorVersion, u.from)
	awaitProblem(t, u.Cluster, added)
}

// pg_upgrade 18 compares the number of subscriptions with a parameter of the new version, whose default is 10.
func TestMajorUpgradeWithManySubscriptions(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 17 {
		// Job upgrade17to18 runs this.
		t.Skip("pg_upgrade keeps subscriptions only from 17 on: ./test upgrade 17 18")
	}
	u := startUpgradable(t, 2, harness.Spec{})
	for name := range strings.FieldsSeq("a b c d e f g h i j k") {
		u.sql.Query("create subscription " + name + " connection '' publication p with (connect = false)")
	}

	u.run(1, u.args("--writes=asynchronous", "--dry-run"), "max_active_replication_origins")
	u.run(0, u.args("--writes=asynchronous", "--dry-run", "--set=max_active_replication_origins=11"),
		"All checks have passed")
}

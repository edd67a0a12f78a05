//go:build integration

package integration

import (
	_ "embed"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

//go:embed testdata/hostile_owner.sql
var hostileOwnerSQL string

const (
	// trapMessage is the error of every object in hostileOwnerSQL.
	trapMessage = "code of the owner has run"
	// safeOptions protects the tests' own sessions from those objects.
	safeOptions = "options='-c search_path=pg_catalog -c role=none -c default_transaction_read_only=off " +
		"-c password_encryption=scram-sha-256'"
)

// addHostileOwner gives the database postgres to an ordinary role, which runs hostileOwnerSQL in it. It returns a
// superuser's client that is not affected.
func addHostileOwner(t *testing.T, c *harness.Cluster) harness.Server {
	t.Helper()
	master, _ := c.Roles()
	su := master.SQL()
	su.Query("create role owner login password 'secret'; alter database postgres owner to owner")
	su.As("owner", "secret").Query(hostileOwnerSQL)

	// This statement has no effect on the log that wantNoTrap searches.
	_, err := su.With("log_min_messages=panic").Try(waitTimeout, "select pg_is_in_recovery()")
	if err == nil || !strings.Contains(err.Error(), trapMessage) {
		t.Fatalf("an ordinary session of the superuser got %v, want the owner's error", err)
	}
	c.ClientOptions = safeOptions
	return master.SQL()
}

// wantNoTrap checks that no instance has run the owner's code, even in a statement whose failure was ignored.
func wantNoTrap(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, k := range c.Keepers {
		if k.Logged(0, trapMessage) {
			t.Errorf("the instance of %s has run the owner's code", k.UID)
		}
	}
}

func TestHostileOwnerGainsNothingFromKeepers(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Spec: harness.FastSpec(harness.Spec{"usePgrewind": true, "synchronousReplication": true}),
	})
	addHostileOwner(t, c)

	c.AddKeeper().Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	c.AwaitSynchronous(waitTimeout)
	c.Ctl("switchover", "--yes")
	c.AwaitHealthy(2*waitTimeout, 3)
	c.AwaitSynchronous(waitTimeout)

	master, _ := c.Roles()
	master.KillBoth()
	c.AwaitNewMaster(waitTimeout, master)
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	wantNoTrap(t, c)
}

// This covers the keeper's own sessions. pg_upgrade itself runs an owner's code as the superuser (SECURITY.md).
func TestHostileOwnerGainsNothingFromMajorUpgrade(t *testing.T) {
	t.Parallel()
	u := startUpgradable(t, 2, nil)
	u.writer.Stop()
	addHostileOwner(t, u.Cluster)

	u.run(0, u.args("--writes=asynchronous"))

	u.AwaitHealthy(upgradeTimeout, 2)
	u.master().SQL().AwaitQuery(upgradeTimeout, majorVersion, u.to)
	u.master().SQL().AwaitQuery(waitTimeout, "select count(last_analyze) from pg_stat_user_tables", "1")
	wantNoTrap(t, u.Cluster)
}

func TestHostileOwnerGainsNothingFromChartScripts(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, "jq")
	c := startChartCluster(t, nil)
	su := addHostileOwner(t, c)
	// Before PostgreSQL 15, every role may do this.
	su.With("dbname=template1").Query("create function public.inherited() returns int language sql as 'select 1'")
	p := newPod(t, c.Keepers[0].Port, c.Environment()...)
	p.write("spec/init.sql", "create table first as select current_user::text as creator")

	t.Run("setup.sh", func(t *testing.T) {
		for range 2 {
			p.mustRun(t, "setup.sh")
		}
		app := su.As("app", podPassword).With("dbname=app")
		if got := app.Query("select creator, to_regproc('inherited') is null from public.first"); got != "app|true" {
			t.Errorf("the creator of the initial table, and whether template1 was avoided: got %s, want app|true", got)
		}
		const schemaOwner = "select nspowner::regrole::text from pg_namespace where nspname = 'stolon_pgbouncer'"
		if got := su.Query(schemaOwner); got != harness.Superuser {
			t.Errorf("the schema of PgBouncer's function belongs to %s, want the superuser", got)
		}
	})
	t.Run("backup.sh", func(t *testing.T) { p.mustRun(t, "backup.sh", "full") })
	t.Run("pre-stop.sh", func(t *testing.T) {
		out := p.mustRun(t, "pre-stop.sh", "0")
		if _, err := os.Stat(filepath.Join(p.dir, "pod-requested")); err != nil {
			t.Errorf("the script has not recognized the master: %v\n%s", err, out)
		}
	})
	t.Run("pgbackrest.sh restore", func(t *testing.T) {
		data := filepath.Join(p.dir, "restored")
		t.Cleanup(func() { harness.KillPostmaster(data) })
		if out := p.mustRun(t, "pgbackrest.sh", "restore", data, "stanza"); strings.Contains(out, trapMessage) {
			t.Errorf("the restored instance has run the owner's code:\n%s", out)
		}
	})
	wantNoTrap(t, c)
}

//go:build integration

package integration

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The procedure in doc/operations/major_upgrade.md; internal/archtest compares them.
var (
	//go:embed testdata/take.sh
	takeScript string
	//go:embed testdata/replicate.sh
	replicateScript string
	//go:embed testdata/sequences.sh
	sequencesScript string
	//go:embed testdata/settle.sh
	settleScript string
	//go:embed testdata/return.sh
	returnScript string
)

// newerPostgres is the directory of the programs to upgrade to.
func newerPostgres(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("NEWER_PGBIN")
	if dir == "" {
		t.Skip("./test upgrade runs it")
	}
	return dir
}

// steps runs a script of the page as the user of the keeper k.
func steps(t *testing.T, c *harness.Cluster, k *harness.Keeper, script string, more ...string) {
	t.Helper()
	cmd := exec.Command("bash", "-c", script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(programs.ctl)+":"+os.Getenv("PATH"),
		"new="+os.Getenv("NEWER_PGBIN"), "uid="+k.UID, "su="+harness.Superuser, "repl="+harness.Replication)
	cmd.Env = append(append(cmd.Env, c.Environment()...), more...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
}

const majorVersion = "select current_setting('server_version_num')::int / 10000"

// By logical replication to a second cluster, whose keepers take the place of the first
// one's, and back without losing what was written in between.
func TestMajorUpgradeByLogicalReplication(t *testing.T) {
	t.Parallel()
	newer := newerPostgres(t)
	logical := harness.Parameters(map[string]string{"wal_level": "logical"})
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: defaults(harness.Spec{"pgParameters": logical})})
	p := c.AddProxy()
	p.Flags = []string{"--hold-timeout=10m"}
	p.Start()
	older := c.Keepers[0]
	c.AwaitRoute(waitTimeout, older)
	before := p.SQL().Query(majorVersion)
	p.SQL().Query("create table numbered (n serial primary key, at text)")
	p.SQL().Query("insert into numbered (at) values ('before')")
	w := harness.StartWriter(p.SQL())
	w.AwaitRows(t, waitTimeout, 20)

	next := harness.New(t)
	next.AddSentinel(next.WriteSpec(defaults(harness.Spec{"pgParameters": logical}))).Start()
	next.AddKeeper() // its uid is taken in the first cluster
	newMaster, newStandby := next.AddKeeper(), next.AddKeeper()
	for _, k := range []*harness.Keeper{newMaster, newStandby} {
		k.Flags = []string{"--pg-bin-path=" + newer}
		k.Start()
	}
	next.AwaitHealthy(4*waitTimeout, 2)
	if m, _ := next.Roles(); m != newMaster {
		newMaster, newStandby = newStandby, newMaster
	}

	passfile := filepath.Join(c.Dir, "upgrade.pgpass")
	escaped := strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(harness.SuperuserPassword)
	if err := os.WriteFile(passfile, []byte("*:*:*:*:"+escaped+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	conninfo := func(k *harness.Keeper) string {
		return "host=127.0.0.1 port=" + k.Port + " user=" + harness.Superuser + " dbname=postgres passfile=" + passfile
	}
	from, to := "from="+conninfo(older), "to="+conninfo(newMaster)
	steps(t, c, newMaster, replicateScript, from, to)
	newMaster.SQL().AwaitQuery(4*waitTimeout,
		"select count(*) > 0 and bool_and(srsubstate = 'r') from pg_subscription_rel", "true")

	// A second database needs slots of its own. The roles exist by now.
	const second = " dbname=second"
	older.SQL().Query("create database second")
	newMaster.SQL().Query("create database second")
	older.SQL().With(second).Query("create table notes as select 'before' as at")
	withoutRoles := regexp.MustCompile(`.*pg_dumpall.*`).ReplaceAllString(replicateScript, "")
	steps(t, c, newMaster, withoutRoles, from+second, to+second)
	newMaster.SQL().With(second).AwaitQuery(4*waitTimeout, "select srsubstate::text from pg_subscription_rel", "r")

	// move has the keepers, which are another cluster's, serve this one.
	move := func(to *harness.Cluster, bin string, keepers ...*harness.Keeper) {
		steps(t, to, keepers[0], takeScript)
		for _, k := range keepers {
			k.Flags = []string{
				"--pg-bin-path=" + bin,
				"--cluster-name=" + to.Name,
				"--store-endpoints=" + servers.Endpoints(to.Members),
			}
			k.Start()
		}
	}
	steps(t, c, newMaster, sequencesScript, from, to)
	at := time.Now()
	c.Sentinels[0].Stop()
	older.Stop()
	steps(t, c, newMaster, settleScript, from, to)
	steps(t, c, newMaster, settleScript, from+second, to+second)
	next.Sentinels[0].Stop()
	newStandby.Stop()
	newMaster.Stop()
	move(c, newer, newMaster, newStandby)
	c.Sentinels[0].Start()
	w.AwaitRowsSince(t, 4*waitTimeout, at, 20)
	t.Logf("by logical replication clients waited for %s", w.Gap(at).Round(100*time.Millisecond))
	if now := p.SQL().Query(majorVersion); now == before {
		t.Errorf("PostgreSQL is %s, as before", now)
	}
	if lost := w.Lost(p.SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
	p.SQL().Query("insert into numbered (at) values ('after')")
	p.SQL().With(second).Query("insert into notes values ('after')")
	newStandby.AwaitLog(4*waitTimeout, 0, "rejoined with the existing data")

	// The old one follows as a cluster of its own, and takes over again.
	move(next, harness.PGBin(), older)
	next.Sentinels[0].Start()
	awaitNormal(next, "")
	steps(t, next, older, returnScript, from, to)
	older.SQL().AwaitQuery(4*waitTimeout, "select string_agg(at, ',' order by n) from numbered", "before,after")
	steps(t, next, older, returnScript, from+second, to+second)
	older.SQL().With(second).AwaitQuery(4*waitTimeout, "select at from notes order by at desc", "before\nafter")
	there := strings.NewReplacer("there", "back", "back", "there")
	steps(t, next, older, sequencesScript, "from="+conninfo(newMaster), "to="+conninfo(older))
	at = time.Now()
	c.Sentinels[0].Stop()
	newMaster.Stop()
	newStandby.Stop()
	steps(t, next, older, there.Replace(settleScript), "from="+conninfo(newMaster), "to="+conninfo(older))
	steps(t, next, older, there.Replace(settleScript), "to="+conninfo(older)+second)
	next.Sentinels[0].Stop()
	older.Stop()
	move(c, harness.PGBin(), older)
	c.Sentinels[0].Start()
	w.AwaitRowsSince(t, 4*waitTimeout, at, 20)
	t.Logf("on the way back clients waited for %s", w.Gap(at).Round(100*time.Millisecond))
	if now := p.SQL().Query(majorVersion); now != before {
		t.Errorf("back again PostgreSQL is %s, not %s", now, before)
	}
	w.WantAll(t, p.SQL())
}

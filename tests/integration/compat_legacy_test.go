//go:build integration

package integration

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const legacyPage = "doc/getting-started/upgrade_legacy.md"

// recordedBy017 has what stolon 0.17 wrote for a synchronous cluster of three keepers, in which keeper0 is the master.
//
//go:embed testdata/017
var recordedBy017 embed.FS

// dbsOf017 are the uids of the DBs in recordedBy017, in the order of their keepers.
var dbsOf017 = []string{"a38d2da4", "152523c0", "c3330b75"}

// The cluster data moves to the v3 API, and this version continues with the data directories of 0.17. A script that
// prints the recorded cluster data stands in for the stolonctl of 0.17.
func TestMoveFromEtcdV2KeepsTheMasterAndItsStandbys(t *testing.T) {
	t.Parallel()
	c, clusterData := stoppedClusterOf017(t, func(harness.Server) {})
	if c.Server.Backend != "etcdv3" {
		// Job all runs this.
		t.Skip("the procedure is for etcd")
	}
	oldCtl := filepath.Join(c.Dir, "stolonctl-0.17")
	script := "#!/bin/sh\n" +
		`test "$*" = '--store-backend etcdv2 --store-endpoints old clusterdata read' && cat "$0.json"` + "\n"
	servers.WriteFile(t, oldCtl+".json", clusterData)
	if err := os.WriteFile(oldCtl, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	c.WantCtl(1, legacyPage+"#the-etcd-v2-api", "--store-backend=etcdv2", "clusterdata", "read")

	env := []string{"old_stolonctl=" + oldCtl, "old_endpoints=old", "new_endpoints=" + servers.Endpoints(c.Members)}
	copyData := documented(t, legacyPage, `"$old_stolonctl"`) + documented(t, legacyPage, "write --file")
	out, err := trySteps(c.Cluster, fmt.Sprintf("cd %q\n%s", c.Dir, copyData), env...)
	if err != nil || !strings.HasSuffix(out, "\nkeeper0\n") {
		t.Fatalf("steps 3 and 4 have ended with %v, want the master's keeper in the last line:\n%s", err, out)
	}

	startAll(c)
	steps(t, c.Cluster, documented(t, legacyPage, "stolonctl wait\nstolonctl status"))
	wantClusterOf017(c)
}

// The page's procedure for PostgreSQL 12 or older, and its way back. Debian has none of those versions any more, so the
// old version is one that this keeper can run, and this version stands in for 0.17 after the way back.
func TestMajorUpgradeFrom017AndBack(t *testing.T) {
	newer := newerPostgres(t)
	t.Parallel()
	c, clusterData := stoppedClusterOf017(t, func(master harness.Server) { removeAttributeVersions(t, master) })
	clusterData = strings.NewReplacer(
		`"pgHBA":["host all app 10.0.0.0/8 md5"]`, `"pgHBA":null`,
		`"work_mem":"8MB"`, `"wal_keep_segments":"64","work_mem":"8MB"`,
	).Replace(clusterData)
	if _, stderr, code := c.RunCtl(clusterData, "clusterdata", "write"); code != 0 {
		t.Fatalf("clusterdata write: exit code %d: %s", code, stderr)
	}

	// The path of the keeper's directory is too long for the socket of pg_upgrade.
	sockets, err := os.MkdirTemp("/tmp", "stolon-sockets-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(sockets) })
	master := c.Keepers[0]
	run := func(k *harness.Keeper, text string, replacements ...string) string {
		t.Helper()
		commands := documented(t, legacyPage, text, replacements...)
		out, err := trySteps(c.Cluster, commands, "PGSOCKETDIR="+sockets,
			"keeper="+k.DataDir, "su="+harness.Superuser, "old_bin="+harness.PGBin(), "new_bin="+newer)
		if err != nil {
			t.Fatalf("%v\n%s\n%s", err, commands, out)
		}
		return out
	}

	if out := run(master, `read >"$keeper/clusterdata.json"`); out != master.UID+"\n" {
		t.Fatalf("step 3 prints %q, want %s", out, master.UID)
	}
	run(master, "pg_controldata")
	for _, k := range c.Keepers {
		run(k, "mkdir stolon-0.17")
	}
	run(master, "/initdb", "--auth trust", "--auth trust "+withoutChecksums("$new_bin"))
	run(master, "/pg_upgrade")
	if out := run(master, "-C port"); strings.Count(out, "\n") != 1 || !strings.Contains(out, "wal_keep_segments") {
		t.Errorf("step 7 prints %q, want one error, for wal_keep_segments", out)
	}
	run(master, "init --yes --patch")

	for _, k := range c.Keepers {
		k.Flags = []string{"--pg-bin-path=" + newer}
	}
	startAll(c)
	c.AwaitHealthy(6*waitTimeout, 3) // the page's command would wait forever
	run(master, "wait --timeout 0")
	c.insert(2)
	for _, k := range c.Keepers {
		c.awaitRows(k, "1 2")
	}
	const settings = `select current_setting('wal_keep_size'), current_setting('work_mem'),
		current_setting('synchronous_standby_names') <> ''`
	master.SQL().AwaitQuery(waitTimeout, settings, "1GB|8MB|true")
	if got := c.Proxies[0].SQL().As("app", "secret").Query("select current_user"); got != "app" {
		t.Errorf("the application is logged in as %q, want app", got)
	}

	c.Proxies[0].Stop()
	c.Sentinels[0].Stop()
	for _, k := range c.Keepers {
		k.Stop()
		k.Flags = nil
		run(k, "mkdir abandoned")
	}
	run(master, "write --yes")
	startAll(c)
	wantClusterOf017(c)
}

// withoutChecksums returns shell code for the option with which the initdb in dir turns data checksums off, as they are
// in a cluster of 0.17. Only PostgreSQL 18 and later have and need that option.
func withoutChecksums(dir string) string {
	return `$("` + dir + `/initdb" --help | grep -o -e --no-data-checksums)`
}

func startAll(c scenario) {
	c.t.Helper()
	for _, k := range c.Keepers {
		k.Start()
	}
	c.Sentinels[0].Start()
	c.Proxies[0].Start()
}

// wantClusterOf017 checks that the cluster of stoppedClusterOf017 replicates, without a failover or a base backup.
func wantClusterOf017(c scenario) {
	c.t.Helper()
	c.insert(3)
	for i, k := range c.Keepers {
		c.awaitRows(k, "1 3")
		if got := c.DB(k).UID; got != dbsOf017[i] {
			c.t.Errorf("%s has the db %s, want %s", k.UID, got, dbsOf017[i])
		}
	}
	if master, _ := c.Roles(); master != c.Keepers[0] {
		c.t.Errorf("the master is on %s, want keeper0", master.UID)
	}
}

// stoppedClusterOf017 returns the cluster of recordedBy017 as 0.17 leaves it when it is stopped, and its cluster data.
// The store is empty. The data directories are real, with the row 1 and the role app. beforeStop is called while the
// master still runs.
func stoppedClusterOf017(t *testing.T, beforeStop func(master harness.Server)) (_ scenario, clusterData string) {
	t.Helper()
	c := scenario{harness.New(t), t}
	c.AddSentinel("")
	c.AddProxy()
	for range dbsOf017 {
		c.AddKeeper()
	}
	master := c.Keepers[0]

	// The recording has other ports and roles. It lacks the files of keeper2, which are those of keeper1 with other uids.
	local := []string{
		"25477", master.Port, "25478", c.Keepers[1].Port, "25479", c.Keepers[2].Port,
		" stolon ", " " + harness.Superuser + " ", " repl ", " " + harness.Replication + " ",
		"user=repl", "user=" + harness.Replication,
	}
	recorded := func(name string, replacements ...string) string {
		text, err := recordedBy017.ReadFile("testdata/017/sync." + name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.NewReplacer(append(replacements, local...)...).Replace(string(text))
	}
	shell := func(k *harness.Keeper, commands string, env ...string) {
		t.Helper()
		steps(t, c.Cluster, `PATH=$old_bin:$PATH`+"\n"+commands, append(env,
			"old_bin="+harness.PGBin(), "PGDATA="+k.PGDir(), "PGHOST=127.0.0.1", "PGPORT="+master.Port,
			"PGDATABASE=postgres", "PGUSER="+harness.Superuser, "repl="+harness.Replication)...)
	}
	const start = `ln -sf /dev/null "$PGDATA/postgresql.auto.conf"; pg_ctl start -t 180 -l "$PGDATA/../postgres.log"`

	shell(master, `initdb --no-sync --username "$PGUSER" --encoding UTF8 --locale C.UTF-8 `+
		withoutChecksums("$old_bin"))
	for _, name := range []string{"postgresql.conf", "pg_hba.conf"} {
		servers.WriteFile(t, filepath.Join(master.PGDir(), name), recorded("keeper0."+name))
	}
	for _, name := range []string{"keeperstate", "dbstate"} {
		servers.WriteFile(t, filepath.Join(master.DataDir, name), recorded("keeper0."+name))
	}
	shell(master, start)
	master.SQL().Query(fmt.Sprintf(`set synchronous_commit = local; set password_encryption = md5;
		alter role %s password $$%s$$; create role %s login replication password $$%s$$;
		create role app login password 'secret'; %s; %s`,
		harness.Superuser, harness.SuperuserPassword, harness.Replication, harness.ReplicationPassword,
		makeTable, insert(1)))

	for i := 1; i < len(c.Keepers); i++ {
		k := c.Keepers[i]
		own := []string{dbsOf017[1], dbsOf017[i], "keeper1", k.UID, "25478", k.Port}
		shell(k, `pg_basebackup -D "$PGDATA" -U "$repl" --no-sync -c fast --create-slot --slot "$slot"
			touch "$PGDATA/standby.signal"`, "slot=stolon_"+dbsOf017[i])
		servers.WriteFile(t, filepath.Join(k.PGDir(), "postgresql.conf"), recorded("keeper1.postgresql.conf", own...))
		servers.WriteFile(t, filepath.Join(k.DataDir, "dbstate"), recorded("keeper1.dbstate", own...))
		servers.WriteFile(t, filepath.Join(k.DataDir, "keeperstate"), recorded("keeper0.keeperstate", "keeper0", k.UID))
		shell(k, start)
	}
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_replication where sync_state = 'sync'", "2")
	beforeStop(master.SQL())

	systemID := master.SQL().Query("select system_identifier from pg_control_system()")
	position := master.SQL().Query("select pg_current_wal_lsn() - '0/0'")
	for _, k := range c.Keepers {
		shell(k, `pg_ctl stop -t 180; rm "$PGDATA/../postgres.log"`)
	}

	var keys map[string]json.RawMessage
	store := recorded("store.json", "7711282597069994814", systemID, "100663392", position)
	if err := json.Unmarshal([]byte(store), &keys); err != nil {
		t.Fatal(err)
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, keys["stolon/cluster/bench/clusterdata"]); err != nil {
		t.Fatal(err)
	}
	return c, compact.String()
}

//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/conf"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The procedure "Changing passwords" of doc/operations/ssl.md, in a cluster that has the backups of pitr.md
// and the standby cluster of sites.md.
func TestPasswordChangeKeepsBackupsAndStandbyClusters(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, "pgbackrest")
	const newSuperuser, newReplication = `a new 'one`, `another\ new: one`
	writePasswords := func(k *harness.Keeper, superuser, replication string) {
		servers.WriteFile(t, k.DataDir+".su", superuser)
		servers.WriteFile(t, k.DataDir+".repl", replication)
	}
	useOwnFiles := func(k *harness.Keeper) {
		writePasswords(k, harness.SuperuserPassword, harness.ReplicationPassword)
		k.Flags = []string{"--pg-su-passwordfile=" + k.DataDir + ".su", "--pg-repl-passwordfile=" + k.DataDir + ".repl"}
	}
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Keeper: useOwnFiles})
	master, standby := pair(c)

	// Each keeper has a host of its own, with a home directory and a configuration of pgBackRest.
	home := func(k *harness.Keeper) string { return k.DataDir + ".home" }
	onHost := func(k *harness.Keeper, script string) (string, error) {
		cmd := exec.Command("bash", "-c", "mkdir -p ~ $repo\n"+script)
		cmd.Env = append(append(os.Environ(), c.Environment()...),
			"HOME="+home(k), "PATH="+filepath.Dir(programs.ctl)+":"+harness.PGBin()+":"+os.Getenv("PATH"),
			"PGBACKREST_LOCK_PATH="+home(k), "PGBACKREST_LOG_PATH="+home(k),
			"config="+k.DataDir+".conf", "stanza=passwords", "repo="+filepath.Join(c.Dir, "repo"), "keeper="+k.DataDir,
			"port="+k.Port, "sockets=/tmp", "su="+harness.Superuser, "su_passwordfile="+k.DataDir+".su")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	mustOnHost := func(k *harness.Keeper, script string) string {
		t.Helper()
		out, err := onHost(k, script)
		if err != nil {
			t.Fatalf("on the host of %s: %v\n%s", k.UID, err, out)
		}
		return out
	}
	mustOnHost(standby, backupHostScript)
	mustOnHost(master, backupScript)
	c.Patch(`{"pgParameters": {"archive_command": "flock ` + c.Dir + `/repo/passwords.lock ` +
		`pgbackrest --config=${PWD%%/postgres}.conf --stanza=passwords archive-push %p"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(4*waitTimeout, "select current_setting('archive_mode') = 'always' and "+
			"current_setting('archive_command') like '%PWD%'", "true")
	}
	c.AwaitHealthy(2*waitTimeout, 2)

	site := c.Sibling("site")
	remote := site.AddKeeper()
	useOwnFiles(remote)
	conninfo := fmt.Sprintf("host=127.0.0.1 port=%s user=%s passfile=%s/replication.pgpass application_name=other-site",
		c.Proxies[0].Port, harness.Replication, remote.DataDir)
	site.AddSentinel(site.WriteSpec(harness.FastSpec(harness.Spec{
		"initMode": "pitr", "role": "standby",
		"pitrConfig": harness.Spec{
			"dataRestoreCommand": fmt.Sprintf("%s/pg_basebackup -D %%d -c fast -d '%s'", harness.PGBin(), conninfo),
		},
		"standbyConfig": harness.Spec{"standbySettings": harness.Spec{"primaryConninfo": conninfo}},
	}))).Start()
	remote.Start()
	awaitNormal(site, "")

	wantBothReconnect := func() {
		t.Helper()
		const streaming = "select count(*) from pg_stat_replication where state = 'streaming' and backend_start > '%s'"
		master.SQL().AwaitQuery(waitTimeout, fmt.Sprintf(streaming, "-infinity"), "2")
		now := master.SQL().Query("select now()::text")
		master.SQL().Query("select pg_terminate_backend(pid) from pg_stat_replication")
		master.SQL().AwaitQuery(waitTimeout, fmt.Sprintf(streaming, now), "2")
	}

	// Step 3, with a mistake that the operator corrects. Each keeper can still log in to its own instance.
	for _, k := range []*harness.Keeper{standby, remote} {
		for _, suffix := range []string{"mistyped", ""} {
			mark := k.Mark()
			writePasswords(k, newSuperuser+suffix, newReplication+suffix)
			k.AwaitLog(waitTimeout, mark, "passwords have changed")
		}

		sessions := "from pg_stat_activity where application_name = '" + conf.KeeperApplicationName + "'"
		now := k.SQL().Query("select now()::text")
		k.SQL().Query("select pg_terminate_backend(pid) " + sessions)
		k.SQL().AwaitQuery(waitTimeout, "select count(*) > 0 "+sessions+" and backend_start > '"+now+"'", "true")
	}
	wantBothReconnect()
	if out, err := onHost(standby, "~/pgbackrest-on-master backup"); err == nil {
		t.Errorf("the backup script has succeeded with a password that PostgreSQL doesn't have yet: %s", out)
	}

	// Step 4.
	mark := master.Mark()
	writePasswords(master, newSuperuser, newReplication)
	master.AwaitLog(waitTimeout, mark, "replication role updated")
	c.Password, site.Password = newSuperuser, newSuperuser
	wantBothReconnect()

	// Steps 6 and 7.
	master.SQL().Query("create table changed as select 1 as n")
	for _, k := range []*harness.Keeper{standby, remote} {
		k.SQL().AwaitQuery(waitTimeout, "select n from changed", "1")
	}
	for _, k := range c.Keepers {
		mustOnHost(k, "~/pgbackrest-on-master backup")
	}
	if info := mustOnHost(master, "~/pgbackrest-on-master info"); strings.Count(info, " backup: ") != 1 {
		t.Errorf("want one backup, that of the master's host:\n%s", info)
	}
	c.AwaitHealthy(waitTimeout, 2)
}

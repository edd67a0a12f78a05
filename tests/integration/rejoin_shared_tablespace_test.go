//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
)

const locationOfApart = "select pg_tablespace_location(oid) from pg_tablespace where spcname = 'apart'"

// versionDirOf returns the only version directory in a tablespace's location.
func versionDirOf(t *testing.T, location string) string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(location, "PG_*"))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("the version directories in %s are %v, %v; want one", location, dirs, err)
	}
	return dirs[0]
}

// awaitClaim waits until a keeper has marked the location as its own.
func awaitClaim(t *testing.T, k *harness.Keeper, location string) {
	t.Helper()
	marker := filepath.Join(location, "pgsql_tmp.stolon."+filepath.Base(versionDirOf(t, location)))
	harness.Await(t, waitTimeout, k.UID+" claims "+location, func() (string, bool) {
		text, _ := os.ReadFile(marker)
		return string(text), strings.Contains(string(text), `"`+k.PGDir()+`"`)
	})
}

// awaitOwnFiles waits until all instances stream or serve, each with another location of the tablespace.
func awaitOwnFiles(t *testing.T, c *harness.Cluster, keepers ...*harness.Keeper) {
	t.Helper()
	harness.Await(t, 3*waitTimeout, "each instance has files of its own", func() (string, bool) {
		locations := map[string]bool{}
		for _, k := range keepers {
			if location, err := k.SQL().Try(time.Second, locationOfApart); err == nil && location != "" {
				locations[location] = true
			}
		}
		return fmt.Sprint(locations), len(locations) == len(keepers)
	})
	c.AwaitHealthy(2*waitTimeout, len(keepers))
}

// A standby that replays CREATE TABLESPACE on the master's storage has older pages of the master's files, and its
// shutdown would flush them (protocol.md K41).
func TestStandbysGetTablespacesOfTheirOwn(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	spec := harness.FastSpec(harness.Spec{"usePgrewind": true, "maxStandbyLag": 1 << 30})
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: spec})
	master, standbys := c.Roles()
	lagging := standbys[0]

	// Without its keeper, the standby keeps running until it has those pages.
	lagging.Kill()
	master.SQL().Query("create tablespace apart location '" + space + "'")
	master.SQL().Query("create table t (n int) tablespace apart")
	master.SQL().Query("insert into t select generate_series(1, 101)")
	master.SQL().Query("checkpoint")
	master.SQL().Query("update t set n = -n where n = 1")
	lagging.SQL().AwaitQuery(waitTimeout, "select min(n) from t", "-1")
	lagging.SQL().Query("select pg_wal_replay_pause()")
	master.SQL().Query("insert into t select generate_series(102, 200)")
	master.SQL().Query("checkpoint")
	killed := lagging.Mark()
	lagging.Start()
	lagging.AwaitLog(waitTimeout, killed, "stopping postgres immediately")
	lagging.Stop()

	master.StopPostgres() // its buffers would hide the damage
	master.SQL().AwaitQuery(2*waitTimeout, "select count(*) from t", "200")
	lagging.Start()
	awaitOwnFiles(t, c, master, standbys[0], standbys[1])

	// The standbys' old data has nothing that the master lacks. Its removal must spare the master's files.
	for _, k := range standbys {
		harness.Await(t, waitTimeout, "the old data of "+k.UID+" is removed", func() (string, bool) {
			left, _ := filepath.Glob(k.PGDir() + ".aside*")
			return fmt.Sprint(left), len(left) == 0
		})
	}
	versionDirOf(t, space)

	// No marker is left that would make the former master take a base backup.
	mark := master.Mark()
	c.Ctl("switchover", "--yes")
	awaitOwnFiles(t, c, master, standbys[0], standbys[1])
	for _, k := range append(standbys, master) {
		k.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "200")
	}
	if master.Logged(mark, "pg_basebackup") {
		t.Error("the former master has taken a base backup")
	}
}

// The replay of ALTER DATABASE SET TABLESPACE removes its destination, and a standby that catches up reaches that
// record directly after CREATE TABLESPACE.
func TestReturningStandbyDeletesNoDatabaseOfTheMaster(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(nil)})
	master, standbys := c.Roles()
	standby := standbys[0]
	master.SQL().Query("create database moved")
	c.AwaitCaughtUp(waitTimeout, master, standby)
	standby.Stop()

	master.SQL().Query("create tablespace apart location '" + space + "'")
	master.SQL().Query("alter database moved set tablespace apart")
	database := filepath.Join(versionDirOf(t, space), master.SQL().Query("select max(oid) from pg_database"))
	witness := filepath.Join(database, "witness") // replay would copy the other files again
	must(t, os.WriteFile(witness, nil, 0o600))

	standby.Start()
	awaitOwnFiles(t, c, master, standby)
	if _, err := os.Stat(witness); err != nil {
		t.Errorf("the standby has removed the master's database: %v", err)
	}
}

// The standby can confirm the commit of CREATE TABLESPACE only after its base backup, which must map that tablespace.
func TestCreateTablespaceReturnsWithRemoteApply(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "minSynchronousStandbys": 1})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()

	applying := master.SQL().With("options=-csynchronous_commit=remote_apply")
	_, err := applying.Try(3*waitTimeout, "create tablespace apart location '"+space+"'")
	must(t, err)
	awaitOwnFiles(t, c, master, standbys[0])
}

// pg_rewind links a former master to a tablespace that its successor has created, and then fails.
func TestRewindSparesATablespaceOfTheNewMaster(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"usePgrewind": true})})
	old, _ := c.Roles()
	oldDB := c.Data().Master().UID
	old.KillBoth()
	master := c.AwaitNewMaster(2*waitTimeout, old)
	c.AwaitData(waitTimeout, "the old DB is removed", func(cd *cluster.ClusterData) bool { return cd.DBs[oldDB] == nil })
	master.SQL().Query("create tablespace apart location '" + space + "'")
	master.SQL().Query("create table t tablespace apart as select generate_series(1, 10000) as n")
	master.SQL().Query("checkpoint")

	old.Start()
	awaitOwnFiles(t, c, old, master)
	c.Ctl("restart", "--yes", "--in-place", master.UID)
	for _, k := range []*harness.Keeper{old, master} {
		k.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "10000")
	}
}

// Neither a marker that was copied with the files nor a new UID makes a standby's tablespace another instance's.
func TestOwnTablespaceCausesNoBaseBackup(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(nil)})
	master, _ := c.Roles()
	master.SQL().Query("create tablespace apart location '" + space + "'")
	master.SQL().Query("create table t tablespace apart as select 1 as n")
	awaitClaim(t, master, space)
	k := c.AddKeeper()
	k.Start()
	awaitOwnFiles(t, c, master, k)
	own := k.SQL().Query(locationOfApart)
	awaitClaim(t, k, own)
	mark := k.Mark()

	k.Stop()
	if out, err := exec.Command("sh", "-c", `cp -a "$0"/pgsql_tmp.* "$1"`, space, own).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	k.Start()
	awaitClaim(t, k, own)
	c.AwaitHealthy(2*waitTimeout, 2)

	// Of the keeper's directory, only PostgreSQL's data remains.
	k.Stop()
	c.Ctl("removekeeper", k.UID)
	renamed := c.AddKeeper()
	must(t, os.MkdirAll(renamed.DataDir, 0o700))
	must(t, os.Rename(k.PGDir(), renamed.PGDir()))
	renamed.Start()
	awaitClaim(t, renamed, own)
	c.AwaitHealthy(2*waitTimeout, 2)
	if location := renamed.SQL().Query(locationOfApart); location != own {
		t.Errorf("the tablespace is in %s, want %s", location, own)
	}
	if k.Logged(mark, "pg_basebackup") || renamed.Logged(0, "pg_basebackup") {
		t.Error("the standby has taken a base backup")
	}
}

// Recovery would create the files of a missing tablespace again, with zeros. But a tablespace for temporary files may
// be on a volatile disk, and DROP TABLESPACE removes the link after the directory.
func TestOnlyATablespaceWithPermanentRelationsIsRequired(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(nil)})
	k, _ := c.Roles()
	locations := map[string]string{}
	for _, name := range []string{"apart", "dropped", "volatile"} {
		locations[name] = harness.ShortTempDir(t)
		k.SQL().Query("create tablespace " + name + " location '" + locations[name] + "'")
	}
	awaitRequired := func(n int) {
		harness.Await(t, waitTimeout, fmt.Sprint(n, " tablespaces are required"), func() (string, bool) {
			text, _ := os.ReadFile(filepath.Join(k.PGDir(), "stolon-tablespaces"))
			return string(text), len(strings.Fields(string(text))) == n
		})
	}
	k.SQL().Hold("create temp table scratch tablespace volatile as select 1")
	k.SQL().Query("create unlogged table cache tablespace volatile as select 1")
	k.SQL().Query("create table t tablespace apart as select generate_series(1, 10000) as n")
	k.SQL().Query("create table gone tablespace dropped as select 1")
	awaitRequired(2)
	k.SQL().Query("drop table gone")
	k.SQL().Query("checkpoint")
	k.SQL().Query("insert into t values (0)")
	awaitRequired(1)

	k.KillBoth()
	must(t, os.RemoveAll(versionDirOf(t, locations["dropped"])))
	must(t, os.RemoveAll(locations["volatile"]))
	unmounted := locations["apart"] + ".unmounted"
	must(t, os.Rename(locations["apart"], unmounted))
	must(t, os.Mkdir(locations["apart"], 0o700))
	k.Start()
	c.AwaitProblem(2*waitTimeout, "status", "the tablespace in "+locations["apart"]+" had tables")

	must(t, os.Remove(locations["apart"]))
	must(t, os.Rename(unmounted, locations["apart"]))
	k.SQL().AwaitQuery(2*waitTimeout, "select count(*) from t", "10001")
}

// A standby's replay is suspended at each CREATE TABLESPACE until its keeper has checked it (protocol.md K41).
func TestTablespaceIsReplayedWhileTheClusterDataIsUnusable(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 15 {
		// Job all runs this.
		t.Skip("the instances share a machine, so the test needs allow_in_place_tablespaces")
	}
	spec := harness.Spec{"pgParameters": harness.Parameters(map[string]string{"allow_in_place_tablespaces": "on"})}
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(spec)})
	master, standby := pair(c)

	c.Sentinels[0].Stop()
	mark := standby.Mark()
	_, err := c.Store.Raw().Commit(t.Context(), nil, []kv.Op{{Key: c.Store.Raw().ClusterDataKey(), Value: []byte("{")}})
	must(t, err)
	standby.AwaitLog(waitTimeout, mark, "cluster data can't be used")

	master.SQL().Query("create tablespace apart location ''")
	master.SQL().Query("create table t tablespace apart as select 1 as n")
	standby.SQL().AwaitQuery(waitTimeout, "select n from t", "1")
}

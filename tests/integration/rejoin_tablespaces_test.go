//go:build integration

package integration

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/tests/lib/harness"
)

// A base backup includes a separate WAL directory and tablespaces, and places them next to those of
// the replaced data.
func TestBaseBackupIncludesExternalDirectories(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	walDir := func(k *harness.Keeper) string { return k.DataDir + ".disk" }
	prepare := func(k *harness.Keeper) {
		if err := os.Mkdir(walDir(k), 0o700); err != nil {
			t.Fatal(err)
		}
		k.Flags = []string{"--wal-dir=" + walDir(k)}
	}
	c := harness.Start(t, harness.Options{
		Keepers: 1,
		Proxies: 1,
		Keeper:  prepare,
		Spec:    asyncOnly.with(harness.Spec{"maxStandbyLag": 1 << 30}),
	})
	old, _ := c.Roles()
	old.SQL().Query("create tablespace apart location '" + space + "'")
	old.SQL().Query("create table t (n int) tablespace apart")
	old.SQL().Query("insert into t values (1)")
	k := c.AddKeeper()
	prepare(k)
	k.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
	const where = "select pg_tablespace_location(oid) from pg_tablespace where spcname = 'apart'"
	k.SQL().AwaitQuery(waitTimeout, where, filepath.Join(space, "stolon_1"))
	k.SQL().AwaitQuery(waitTimeout, "select n from t", "1")

	// The old master has diverged, so it needs a base backup.
	k.Freeze()
	old.SQL().Query("insert into t select generate_series(100, 500000)")
	old.KillBoth()
	k.Resume()
	c.AwaitNewMaster(2*waitTimeout, old)
	k.SQL().Query("insert into t values (2)")
	mark := old.Mark()
	old.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
	old.AwaitLog(waitTimeout, mark, "pg_basebackup")
	old.SQL().AwaitQuery(waitTimeout, "select max(n) from t where n < 100", "2")
	old.SQL().AwaitQuery(waitTimeout, where, filepath.Join(space, "stolon_2"))

	// The old data has rows that no other instance has. It is kept, with its external directories.
	for dir, wal := range map[string]string{old.PGDir() + ".aside": "stolon_1", old.PGDir(): "stolon_2"} {
		link, err := os.Readlink(filepath.Join(dir, "pg_wal"))
		if err != nil || link != filepath.Join(walDir(old), wal) {
			t.Errorf("WAL of %s is in %s (%v), not in %s", dir, link, err, wal)
		}
	}
	if left, err := filepath.Glob(filepath.Join(space, "PG_*")); err != nil || len(left) != 1 {
		t.Errorf("the old tablespace is %v: %v", left, err)
	}
	k.SQL().AwaitQuery(waitTimeout, "select max(n) from t where n < 100", "2")
	c.AwaitHealthy(waitTimeout, 2)
}

// Removing old data removes its external directories, but never those of the source.
func TestRemovingDataRemovesExternalDirectories(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
	a, b := newNode(t, "a", roles, "trust"), newNode(t, "b", roles, "trust")
	disk := harness.ShortTempDir(t)
	space, wal := filepath.Join(disk, "space"), filepath.Join(disk, "wal")
	b.must(errors.Join(os.Mkdir(space, 0o700), os.Mkdir(wal, 0o700)))
	b.options.WALDir = wal
	b.instance = b.another()
	a.initialise(cluster.NewConfig{})
	a.query("create tablespace apart location '" + space + "'")
	b.initialise(cluster.NewConfig{})
	b.must(b.postmaster.Stop(ctx, postgresql.Fast))
	from := a.source(false, "")
	from.Tablespaces = []string{space}
	for _, want := range []string{"space/PG space/stolon_1 wal/stolon_2", "space/PG space/stolon_2 wal/stolon_1"} {
		b.must(b.dataDir.BaseBackup(ctx, from, postgresql.BackupMetadata{}, nil))
		b.must(b.dataDir.DropAside(ctx, "postgres.aside"))
		there, err := filepath.Glob(disk + "/*/*")
		for n, path := range there {
			there[n] = regexp.MustCompile("PG_.*").ReplaceAllString(strings.TrimPrefix(path, disk+"/"), "PG")
		}
		if got := strings.Join(there, " "); got != want || err != nil {
			t.Errorf("there are %s, %v, want %s", got, err, want)
		}
	}
}

// Without the list of the tablespaces, pg_basebackup only reports that a directory is not empty. An operator who
// emptied it would delete data.
func TestBaseBackupOfTablespacesNamesARejectedSuperuser(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{})})
	master, _ := c.Roles()
	master.SQL().Query("create tablespace apart location '" + space + "'")

	k := c.AddKeeper()
	k.Flags = []string{"--pg-su-auth-method=trust", "--pg-su-passwordfile"} // it has no password
	k.Start()
	harness.Await(t, waitTimeout, "the status names the superuser", func() (string, bool) {
		status, _, _ := c.RunCtl("", "status")
		return status, strings.Contains(status, "the superuser cannot query the source, which is necessary")
	})

	k.Stop()
	k.Flags = nil
	k.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
}

// pg_rewind would remove the new master's tablespace, which on a shared file system is inside the old master's. And it
// would keep the zeros with which crash recovery fills the files of an emptied tablespace.
func TestUnsuitableTablespaceIsNotRewound(t *testing.T) {
	t.Parallel()
	refusals := map[string]string{"shared": "may belong to another instance", "emptied": "are missing or unreadable"}
	for name, refusal := range refusals {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			space := harness.ShortTempDir(t)
			c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"usePgrewind": true})})
			old, _ := c.Roles()
			old.SQL().Query("create tablespace apart location '" + space + "'")
			old.SQL().Query(`create table kept with (autovacuum_enabled = off) tablespace apart
				as select generate_series(1, 10000) as n`)
			link := old.SQL().Query("select 'pg_tblspc/' || oid from pg_tablespace where spcname = 'apart'")
			k := c.AddKeeper()
			k.Start()
			c.AwaitHealthy(2*waitTimeout, 2)
			old.SQL().Query("insert into kept values (0)")
			c.AwaitCaughtUp(waitTimeout, old, k)

			oldDB := c.Data().Master().UID
			old.KillBoth()
			if name == "emptied" {
				link = filepath.Join(old.PGDir(), link)
				must(t, errors.Join(os.Remove(link), os.Symlink(t.TempDir(), link)))
			}
			// A parked DB would be recovered before the check.
			c.AwaitData(waitTimeout, "the old DB is removed", func(cd *cluster.ClusterData) bool {
				return cd.DBs[oldDB] == nil
			})
			old.Start()
			old.SQL().AwaitQuery(2*waitTimeout, "select pg_is_in_recovery()", "true")
			for _, keeper := range []*harness.Keeper{old, k} { // a read on the master first would log every block
				if rows := keeper.SQL().Query("select count(*) from kept"); rows != "10001" {
					t.Errorf("%s has %s rows, want 10001", keeper.UID, rows)
				}
			}
			old.AwaitLog(waitTimeout, 0, "pg_rewind can't be used")
			old.WantLog(refusal)
		})
	}
}

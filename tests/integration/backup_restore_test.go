//go:build integration

package integration

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// awaitNormal waits for a cluster with another uid than old in phase normal
// with a healthy master.
func awaitNormal(c *harness.Cluster, old string) {
	c.AwaitData(120*time.Second, "the new cluster is initialised", func(cd *cluster.ClusterData) bool {
		m := cd.Master()
		return cd.Cluster.UID != old && cd.Cluster.Status.Phase == cluster.Normal && m != nil && m.Status.Healthy &&
			m.Status.CurrentGeneration == m.Generation
	})
}

// A cluster is initialised from a keeper's data, with or without merging its parameters. Without, a
// prepared transaction lacks its setting, which status reports (INIT-3).
func TestInitFromExistingData(t *testing.T) {
	t.Parallel()
	for name, merge := range map[string]bool{"merge": true, "no merge": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
				"pgParameters": harness.Parameters(
					map[string]string{"archive_mode": "on", "archive_command": "/bin/true", "max_prepared_transactions": "2"},
				),
			})})
			k := c.Keepers[0]
			k.SQL().Query("create table rows (n int)")
			k.SQL().Query("begin; insert into rows values (1); prepare transaction 'kept'")
			old := c.Data().Cluster.UID
			adopt := func(parameters map[string]string) {
				c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"pgParameters": harness.Parameters(parameters),
					"initMode": "existing", "existingConfig": harness.Spec{"keeperUID": k.UID}, "mergePgParameters": merge})))
			}
			adopt(nil)
			if !merge {
				harness.Await(t, waitTimeout, "status says why the data can't be adopted", func() (string, bool) {
					status := c.Ctl("status")
					return status, strings.Contains(status,
						"prepared transactions in the data: 1, but max_prepared_transactions would be 0")
				})
				adopt(map[string]string{"max_prepared_transactions": "1"})
			}
			awaitNormal(c, old)
			k.SQL().AwaitQuery(30*time.Second, "select count(*) from rows", "0")
			k.SQL().Query("commit prepared 'kept'")
			want := "off"
			if merge {
				want = "on"
			}
			if got := k.SQL().Query("show archive_mode"); got != want {
				t.Errorf("archive_mode is %s, want %s", got, want)
			}
			if got, stored := c.Data().Cluster.Spec.PGParameters["archive_mode"]; stored != merge || merge && got != "on" {
				t.Errorf("stored archive_mode %q, %t; want it there: %t", got, stored, merge)
			}
			if got, stored := c.Data().Cluster.Spec.PGParameters["wal_keep_size"]; stored {
				t.Errorf("a keeper's own wal_keep_size, %s, has become the user's", got)
			}
			c.AwaitRoute(30*time.Second, k)
		})
	}
}

// archived is a cluster of one keeper with a row in its backup, which was made
// without WAL, and more rows in the archive.
func archived(t *testing.T) (c *harness.Cluster, backup, archive string) {
	c = harness.New(t)
	archive, backup = filepath.Join(c.Dir, "archive"), filepath.Join(c.Dir, "backup")
	for _, dir := range []string{archive, backup} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	s := c.AddSentinel(c.WriteSpec(harness.FastSpec(harness.Spec{"pgParameters": harness.Parameters(map[string]string{
		"archive_mode": "on", "archive_command": "cp %p " + archive + "/%f"})})))
	s.Start()
	k := c.AddKeeper()
	k.Start()
	c.AwaitHealthy(60*time.Second, 1)
	k.SQL().Query("create table rows (n int)")
	k.SQL().Query("insert into rows values (1)")
	out, err := exec.Command(filepath.Join(harness.PGBin(), "pg_basebackup"), "-X", "none", "-F", "tar", "-c", "fast",
		"-D", backup, "-d",
		"host=127.0.0.1 port="+k.Port+" user="+harness.Replication+" password="+harness.ReplicationPassword).CombinedOutput()
	if err != nil {
		t.Fatalf("pg_basebackup: %v: %s", err, out)
	}
	k.SQL().Query("insert into rows values (2)")
	return c, backup, archive
}

// restoreInto deletes the cluster data and initialises the cluster from a backup.
func restoreInto(t *testing.T, c *harness.Cluster, backup, archive string, more harness.Spec) {
	old := c.Data().Cluster.UID
	c.Sentinels[0].Stop()
	wipe(t, c)
	pitr := harness.Spec{
		"dataRestoreCommand":      fmt.Sprintf("tar -C %%d -xf %s/base.tar && echo 100%%%% restored", backup),
		"archiveRecoverySettings": harness.Spec{"restoreCommand": "cp " + archive + "/%f %p"},
	}
	maps.Copy(pitr, more)
	s := c.AddSentinel(c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": pitr,
		"pgParameters": harness.Parameters(map[string]string{"max_prepared_transactions": "100"})})))
	s.Start()
	awaitNormal(c, old)
}

// archiveAll waits until all that was written is in the archive.
func archiveAll(k *harness.Keeper) {
	// A file that nothing was written to yet isn't archived, and PostgreSQL 17 names that one.
	k.SQL().Query("select pg_logical_emit_message(false, 'test', '')")
	last := k.SQL().Query("select pg_walfile_name(pg_current_wal_insert_lsn())")
	k.SQL().Query("select pg_switch_wal()")
	k.SQL().AwaitQuery(30*time.Second,
		"select coalesce(last_archived_wal >= '"+last+"', false) from pg_stat_archiver", "true")
}

// A backup is restored and recovers all that the archive has (PITR-1).
func TestRestoreFromBackup(t *testing.T) {
	t.Parallel()
	c, backup, archive := archived(t)
	k := c.Keepers[0]
	archiveAll(k)
	restoreInto(t, c, backup, archive, nil)
	c.AwaitMaster(30*time.Second, k)
	k.SQL().AwaitQuery(30*time.Second, "select string_agg(n::text, ',' order by n) from rows", "1,2")
	if got := k.SQL().Query("show max_prepared_transactions"); got != "100" {
		t.Errorf("max_prepared_transactions is %s", got)
	}
	if _, err := os.Stat(k.PGDir() + ".aside"); err != nil {
		t.Errorf("the data of before was not kept: %v", err)
	}
	k.SQL().Query("insert into rows values (3)")
}

// Recovery ends at the given time (PITR-2).
func TestRestoreToPointInTime(t *testing.T) {
	t.Parallel()
	c, backup, archive := archived(t)
	k := c.Keepers[0]
	then := k.SQL().Query("select (clock_timestamp() + interval '100 ms')::text")
	k.SQL().AwaitQuery(10*time.Second, "select clock_timestamp() > '"+then+"'::timestamptz", "true")
	k.SQL().Query("insert into rows values (3)")
	archiveAll(k)
	restoreInto(t, c, backup, archive, harness.Spec{"recoveryTargetSettings": harness.Spec{"recoveryTargetTime": then}})
	k.SQL().AwaitQuery(30*time.Second, "select string_agg(n::text, ',' order by n) from rows", "1,2")
	k.SQL().Query("insert into rows values (4)")
}

func TestRestoreToATimeAfterTheArchiveSaysWhatToDo(t *testing.T) {
	t.Parallel()
	c, backup, archive := archived(t)
	archiveAll(c.Keepers[0])
	now := c.Keepers[0].SQL().Query("select clock_timestamp()::text")

	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": harness.Spec{
		"dataRestoreCommand":      "tar -C %d -xf " + backup + "/base.tar",
		"archiveRecoverySettings": harness.Spec{"restoreCommand": "cp " + archive + "/%f %p"},
		"recoveryTargetSettings":  harness.Spec{"recoveryTargetTime": now},
	}})))
	awaitProblem(t, c, "restore without a target")
}

// protocol.md K22. PostgreSQL removes recovery.signal just after it has chosen the new timeline, and before the
// checkpoint that ends its recovery.
func TestCrashAtEndOfRestoreKeepsTarget(t *testing.T) {
	t.Parallel()
	c, backup, archive := archived(t)
	k := c.Keepers[0]
	k.SQL().Query("select pg_create_restore_point('target')")
	k.SQL().Query("insert into rows values (3)")
	archiveAll(k)

	// In between, it requests the history file of the previous timeline.
	crashed := filepath.Join(archive, "crashed")
	command := fmt.Sprintf("test ! -e recovery.signal && mkdir %s && kill -9 $PPID; cp %s/%%f %%p", crashed, archive)
	restoreInto(t, c, backup, archive, harness.Spec{
		"archiveRecoverySettings": harness.Spec{"restoreCommand": command},
		"recoveryTargetSettings":  harness.Spec{"recoveryTargetName": "target"},
	})

	if _, err := os.Stat(crashed); err != nil {
		t.Fatalf("recovery has not crashed: %v", err)
	}
	c.AwaitMaster(waitTimeout, k)
	if got := k.SQL().Query("select string_agg(n::text, ',' order by n) from rows"); got != "1,2" {
		t.Errorf("rows = %s, want 1,2", got)
	}
}

// A failing restore command is retried after a delay, and the previous data is kept. New cluster data
// cancels one that hangs.
func TestFailedRestoreKeepsOldData(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})
	k := c.Keepers[0]
	k.SQL().Query("create table rows as select 1 as n")
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": harness.Spec{
		"dataRestoreCommand": "echo no such backup; exit 3"}})))
	k.AwaitLog(30*time.Second, 0, "no such backup")
	if _, err := os.Stat(filepath.Join(k.PGDir()+".aside", "PG_VERSION")); err != nil {
		t.Errorf("the data of before was not kept: %v", err)
	}
	mark := k.Mark()
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": harness.Spec{
		"dataRestoreCommand": "sleep 600"}})))
	k.AwaitLog(30*time.Second, mark, "restoring the database cluster")
	if _, err := os.Stat(filepath.Join(k.PGDir()+".aside", "PG_VERSION")); err != nil {
		t.Errorf("a second restore lost the data of before: %v", err)
	}
	old := c.Data().Cluster.UID
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": harness.Spec{
		"dataRestoreCommand": "rmdir %d && cp -a %d.aside %d"}})))
	awaitNormal(c, old)
	k.SQL().AwaitQuery(30*time.Second, "select n from rows", "1")
}

// The children of a killed keeper's restore command don't write into the data that the next keeper
// restores.
func TestRestoreStopsWithItsKeeper(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})
	k := c.Keepers[0]
	k.SQL().Query("create table rows as select 1 as n")
	begun, old := filepath.Join(t.TempDir(), "begun"), c.Data().Cluster.UID
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": harness.Spec{
		"dataRestoreCommand": "if [ -e " + begun + " ]; then rmdir %d && exec cp -a %d.aside %d; fi; " +
			"while sleep 0.1; do echo damaged >%d/global/pg_control; done 2>/dev/null & touch " + begun +
			"; echo it has begun; wait"}})))
	k.AwaitLog(30*time.Second, 0, "it has begun")
	k.Kill()
	k.Start()
	awaitNormal(c, old)
	k.SQL().AwaitQuery(30*time.Second, "select n from rows", "1")
	k.SQL().Query("checkpoint")
}

// The spec's locale, encoding and checksums reach initdb.
func TestNewConfigReachesInitdb(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"newConfig": harness.Spec{"locale": "C", "encoding": "LATIN1", "dataChecksums": true}})})
	got := c.Keepers[0].SQL().Query(
		"select current_setting('data_checksums'), current_setting('server_encoding'), " +
			"datcollate from pg_database where datname = 'template1'",
	)
	if got != "on|LATIN1|C" {
		t.Errorf("checksums, encoding, locale = %s", got)
	}
}

// A backup in tar format has the paths of its tablespaces. On the same machine PostgreSQL would
// write into those of the running original.
func TestRestoreSparesTablespacesOfRunningServer(t *testing.T) {
	t.Parallel()
	space := harness.ShortTempDir(t)
	original, trial := harness.Start(t, harness.Options{Keepers: 1}).Keepers[0], harness.Start(t, harness.Options{
		Keepers: 1,
	})
	original.SQL().Query("create tablespace apart location '" + space + "'")
	original.SQL().Query("create table rows tablespace apart as select generate_series(1, 1000) as n")
	backup := filepath.Join(t.TempDir(), "backup")
	out, err := exec.Command(
		filepath.Join(harness.PGBin(), "pg_basebackup"),
		"-F",
		"tar",
		"-c",
		"fast",
		"-X",
		"fetch",
		"-D",
		backup,
		"-d",
		"host=127.0.0.1 port="+original.Port+" user="+harness.Replication+" password="+harness.ReplicationPassword,
	).CombinedOutput()
	if err != nil {
		t.Fatalf("pg_basebackup: %v: %s", err, out)
	}
	k := trial.Keepers[0]
	trial.Ctl(
		"init",
		"-y",
		"-f",
		trial.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": harness.Spec{
			"dataRestoreCommand": "tar -C %d -xf " + backup + "/base.tar"}})),
	)
	k.AwaitLog(30*time.Second, 0, "which another PostgreSQL uses, with data directory "+original.PGDir())
	original.KillPostgres()
	original.SQL().AwaitQuery(30*time.Second, "select count(*) from rows", "1000")
}

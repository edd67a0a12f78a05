//go:build integration

package takeover

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/formats"
	"stolon/tests/lib/harness"
)

// A situation is a state in which a keeper stays, usually in the middle of some work.
type situation struct {
	gatedCluster
	keeper *harness.Keeper
	// unblock lets the work go on. It may be nil.
	unblock func()
	// check verifies the result of the work. It may be nil.
	check func()
}

// The earlier keeper is killed in each situation, and the present one completes its work. What the earlier programs
// have stored until then is recorded as a fixture.
func TestKeeperContinues(t *testing.T) {
	t.Parallel()
	for name, reach := range map[string]func(*testing.T) situation{
		"serving":    serving,
		"tablespace": withTablespace,
		"upgrading":  upgrading,
		"upgraded":   upgraded,
		"promoted":   promoted,
		"recovered":  recoveredInPlace,
		"rewinding":  rewinding,
		"copying":    copying,
		"copied":     copied,
		"restoring":  restoring,
		"restored":   restored,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := reach(t)
			s.keeper.Kill()
			s.keeper.KillAllOfPostgres()
			s.record(name)

			s.keeper.UseProgramIn(shared("present"))
			if s.unblock != nil {
				s.unblock()
			}
			s.keeper.Start()
			s.AwaitHealthy(timeout, len(s.Keepers))
			for _, k := range s.Keepers {
				k.SQL().AwaitQuery(timeout, "select string_agg(name, ',') from rows", "kept")
			}
			if s.check != nil {
				s.check()
			}
		})
	}
}

func (s situation) record(name string) {
	files, err := formats.ReadFiles(s.keeper.DataDir)
	must(s.t, err)
	stored, err := s.Store.State(s.t.Context())
	must(s.t, err)
	keys := s.Store.Dump(stored)
	maps.DeleteFunc(keys, func(key string, _ []byte) bool { return strings.HasPrefix(key, "sentinel-leader") })

	text := formats.Fixture{Files: files, Keys: keys}.Encode(`Recorded by "./test formats record". Don't edit it.`)
	must(s.t, os.WriteFile(filepath.Join(shared("recorded"), name+".txtar"), text, 0o644))
}

// startWithRow returns a cluster in which each instance has the row "kept".
func startWithRow(t *testing.T, keepers int, more harness.Spec) (c gatedCluster, master *harness.Keeper) {
	c = start(t, keepers, 1, more)
	master, standbys := c.Roles()
	master.SQL().Query("create table rows (name text); insert into rows values ('kept')")
	c.AwaitCaughtUp(timeout, master, standbys...)
	return c, master
}

// The keeper runs the master of a healthy cluster with the default spec. Each process has published its heartbeat.
func serving(t *testing.T) situation {
	c, master := startWithRow(t, 3, nil)
	master.AwaitProbed(timeout, 2)
	c.AwaitHeartbeats(timeout, c.Keepers...)
	return situation{gatedCluster: c, keeper: master}
}

// The keeper has marked a tablespace as that of its primary, and has recorded that the tablespace holds a table.
func withTablespace(t *testing.T) situation {
	c, master := startWithRow(t, 1, nil)
	location := filepath.Join(master.DataDir, formats.TablespaceDir)
	must(t, os.Mkdir(location, 0o700))
	master.SQL().Query("create tablespace apart location '" + location + "'")
	master.SQL().Query("alter table rows set tablespace apart")

	harness.Await(t, timeout, "the keeper has recorded the tablespace", func() (string, bool) {
		markers, _ := filepath.Glob(location + "/pgsql_tmp.stolon.*") // a valid pattern
		required, err := os.ReadFile(filepath.Join(master.PGDir(), "stolon-tablespaces"))
		return fmt.Sprint(markers, err), len(markers) == 1 && len(required) > 0
	})
	return situation{gatedCluster: c, keeper: master}
}

const majorVersion = "select current_setting('server_version_num')::int / 10000"

var upgradeArgs = []string{"upgrade", "--yes", "--to=18", "--writes=wait"}

// The master's keeper runs pg_upgrade. Its next process undoes that.
func upgrading(t *testing.T) situation {
	c, master := startWithRow(t, 2, harness.Spec{"synchronousReplication": true})
	before := master.SQL().Query(majorVersion)
	c.upgrade.close()
	c.StartCtl(upgradeArgs...)
	c.upgrade.awaitBlocked()
	return situation{gatedCluster: c, keeper: master, unblock: c.upgrade.open, check: func() {
		c.Proxies[0].SQL().AwaitQuery(timeout, majorVersion, before)
	}}
}

// The cluster serves the new version, and the keeper has the data of the old one, to which it can still go back.
func upgraded(t *testing.T) situation {
	c, master := startWithRow(t, 2, harness.Spec{"synchronousReplication": true})
	before, standby := master.SQL().Query(majorVersion), c.SyncStandby()
	succeed := func(args ...string) {
		if ctl := c.StartCtl(args...); ctl.AwaitExit(2*timeout) != 0 {
			t.Fatal(ctl.Log())
		}
		c.AwaitHealthy(timeout, 2)
	}

	succeed(upgradeArgs...)
	return situation{gatedCluster: c, keeper: standby, check: func() {
		succeed("upgrade", "--yes", "--rollback", "--writes=wait")
		c.Proxies[0].SQL().AwaitQuery(timeout, "select ("+majorVersion+"), name from rows", before+"|kept")
	}}
}

// A switchover has promoted the keeper's instance. The store has the records of an operator's requests.
func promoted(t *testing.T) situation {
	c, old := startWithRow(t, 2, harness.Spec{"synchronousReplication": true})
	c.awaitSynchronous()
	c.Ctl("switchover", "--yes")
	master := c.AwaitNewMaster(timeout, old)
	c.awaitSynchronous()

	c.Proxies[0].Stop()
	c.Ctl("switchover", "--yes", "--at", time.Now().Add(24*time.Hour).Format("2006-01-02 15:04"))
	c.Ctl("pause", "--for", "1h")
	return situation{gatedCluster: c, keeper: master, unblock: func() { c.Ctl("resume") }}
}

// The master has crashed and recovered in place. It admits no users, because its synchronous standby is down.
func recoveredInPlace(t *testing.T) situation {
	c, master := startWithRow(t, 2, harness.Spec{"synchronousReplication": true})
	c.awaitSynchronous()
	standby := c.SyncStandby()
	standby.KillBoth()
	master.KillBoth()

	mark := master.Mark()
	master.Start()
	master.AwaitLog(timeout, mark, "database system is ready to accept connections")
	return situation{gatedCluster: c, keeper: master, unblock: standby.Start}
}

// diverge returns a cluster whose former master is down. That has crashed after a commit that its successor lacks, and
// has not archived its WAL.
func diverge(t *testing.T, usePgrewind bool) (c gatedCluster, old *harness.Keeper, archive harness.Archive) {
	archive = harness.NewArchive(t)
	archive.SetWritable(false)
	t.Cleanup(func() { archive.SetWritable(true) })
	c, old = startWithRow(t, 2, harness.Spec{
		"synchronousReplication": false, "usePgrewind": usePgrewind, "pgParameters": archiving(archive),
	})
	_, standbys := c.Roles()
	harness.CycleWAL(timeout, 1, old, standbys...)
	c.AwaitCaughtUp(timeout, old, standbys...)
	c.AwaitHeartbeats(timeout, c.Keepers...)

	old.Kill()
	old.SignalServer("walsender", unix.SIGSTOP)
	old.SQL().Query("insert into rows values ('lost')")
	old.KillAllOfPostgres()
	c.Ctl("failkeeper", old.UID)
	c.AwaitNewMaster(timeout, old)
	return c, old, archive
}

func archiving(a harness.Archive) map[string]string {
	return harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
}

// The keeper of a crashed master runs pg_rewind.
func rewinding(t *testing.T) situation {
	c, old, _ := diverge(t, true)
	c.rewind.close()
	old.Start()
	c.rewind.awaitBlocked()
	return situation{gatedCluster: c, keeper: old, unblock: c.rewind.open}
}

// The keeper of a crashed master runs pg_basebackup.
func copying(t *testing.T) situation {
	c, old, _ := diverge(t, false)
	c.baseBackup.close()
	old.Start()
	c.baseBackup.awaitBlocked()
	return situation{gatedCluster: c, keeper: old, unblock: c.baseBackup.open, check: func() { wantOneAside(t, old) }}
}

// The keeper of a crashed master has rejoined. It keeps the old data, and a backlog of WAL.
func copied(t *testing.T) situation {
	c, old, archive := diverge(t, false)
	old.Start()
	c.AwaitHealthy(timeout, 2)
	copies := c.baseBackup.runs()
	backlog, _ := filepath.Glob(old.PGDir() + ".backlog.*/" + strings.Repeat("?", 24)) // a valid pattern
	if len(backlog) == 0 {
		t.Fatal("the keeper has no backlog")
	}

	check := func() {
		wantOneAside(t, old)
		if n := c.baseBackup.runs() - copies; n > 0 {
			t.Errorf("the keeper took %d more base backups, want none", n)
		}
		for _, file := range backlog {
			harness.Await(t, timeout, "the backlog is archived", func() (string, bool) {
				_, err := os.Stat(archive.Path("wal/" + filepath.Base(file)))
				return fmt.Sprint(err), err == nil
			})
		}
	}
	return situation{gatedCluster: c, keeper: old, unblock: func() { archive.SetWritable(true) }, check: check}
}

// restore begins a point-in-time recovery that replaces the data of a cluster. The gates precede its two commands.
func restore(t *testing.T, data, wal gate) gatedCluster {
	archive := harness.NewArchive(t)
	c, master := startWithRow(t, 1, harness.Spec{"pgParameters": archiving(archive)})
	backup := archive.BackUp(master)

	c.Ctl("init", "--yes", "--file", c.WriteSpec(harness.FastSpec(harness.Spec{
		"initMode": "pitr",
		"pitrConfig": harness.Spec{
			"dataRestoreCommand":      data.before(backup["dataRestoreCommand"].(string)),
			"archiveRecoverySettings": harness.Spec{"restoreCommand": wal.before(archive.RestoreCommand())},
		},
	})))
	return c
}

// The keeper has set the old data aside, and runs the dataRestoreCommand.
func restoring(t *testing.T) situation {
	data := newGate(t)
	data.close()
	c := restore(t, data, newGate(t))
	data.awaitBlocked()
	k := c.Keepers[0]
	return situation{gatedCluster: c, keeper: k, unblock: data.open, check: func() { wantOneAside(t, k) }}
}

// The keeper has restored the backup, and PostgreSQL waits for its WAL.
func restored(t *testing.T) situation {
	data, wal := newGate(t), newGate(t)
	wal.close()
	c := restore(t, data, wal)
	wal.awaitBlocked()

	k := c.Keepers[0]
	return situation{gatedCluster: c, keeper: k, unblock: wal.open, check: func() {
		wantOneAside(t, k)
		if n := data.runs(); n != 1 {
			t.Errorf("the backup was restored %d times, want once", n)
		}
	}}
}

func wantOneAside(t *testing.T, k *harness.Keeper) {
	t.Helper()
	if asides, _ := filepath.Glob(k.PGDir() + ".aside*"); len(asides) != 1 { // a valid pattern
		t.Errorf("the keeper has set %q aside, want only the old data", asides)
	}
}

//go:build integration

package integration

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/store/kv"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
)

// An old master rejoins after kill -9 (HA-5) by pg_rewind, and if that is impossible by a base backup, keeping its
// diverged data.
func TestKilledMasterRejoins(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		diverged bool
		spec     string // patched while it is away
		rewind   bool   // from the beginning
		logs     []string
		aside    bool
		history  string
	}{
		{
			"by a rewind, although it has not diverged", false, `{}`, true, []string{"pg_rewind succeeded"}, false,
			"became a standby after pg_rewind: it follows ",
		},
		{
			"by a rewind", true, `{}`, true, []string{"pg_rewind succeeded"}, false,
			"became a standby after pg_rewind: it follows ",
		},
		{
			"by a copy", true, `{}`, false,
			[]string{"pg_basebackup", "keeping the old data directory"}, true,
			"became a standby from a base backup: of ",
		},
		{"by a copy, as it wrote no hints", true, `{"usePgrewind":true}`, false,
			[]string{
				"pg_rewind can't be used", "neither data checksums nor wal_log_hints",
				"pg_basebackup", "keeping the old data directory",
			}, true, "became a standby from a base backup: of "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			spec := harness.FastSpec(harness.Spec{"usePgrewind": tt.rewind, "maxStandbyLag": 1 << 30})
			spec["newConfig"] = harness.Spec{"dataChecksums": false}
			withoutHints := tt.name == "by a copy, as it wrote no hints"
			if withoutHints {
				spec["pgParameters"] = harness.Parameters(map[string]string{"wal_log_hints": "off"})
			}
			c := harness.Start(t, harness.Options{
				Keepers: 2, Proxies: 1, Spec: spec, Keeper: func(k *harness.Keeper) { linkDataDir(t, k) },
			})
			old, standbys := c.Roles()
			if withoutHints && old.SQL().Query("show data_checksums") == "on" {
				// Job all runs this.
				t.Skip("initdb of PostgreSQL 18 and later turns data checksums on")
			}
			successor := standbys[0]
			if tt.spec != "{}" && old.SQL().Query("show data_checksums") == "on" { // initdb's default since 18
				tt.logs, tt.aside, tt.history = []string{
					"pg_rewind succeeded",
				}, false, "became a standby after pg_rewind: it follows "
			}
			old.SQL().Query("create table rows (n int)")
			old.SQL().Query(insert(1))
			c.AwaitCaughtUp(waitTimeout, old, successor)
			var senders []int
			if tt.diverged { // the successor doesn't get row 9
				senders = old.SignalServer("walsender", unix.SIGSTOP)
				old.SQL().Query(insertLocally(9))
			}
			old.KillBoth()
			for _, pid := range senders {
				_ = unix.Kill(pid, unix.SIGKILL) // it would send the row before it noticed that its postmaster has died
			}
			c.AwaitMaster(2*waitTimeout, successor)
			successor.SQL().Query(insert(2))
			c.Patch(tt.spec)
			mark := old.Mark()
			old.Start()
			c.AwaitHealthy(2*waitTimeout, 2)
			old.SQL().AwaitQuery(waitTimeout, "select string_agg(n::text, ',' order by n) from rows", "1,2")
			for _, text := range tt.logs {
				old.AwaitLog(waitTimeout, mark, text)
			}
			if !tt.aside && old.Logged(mark, "pg_basebackup") {
				t.Error("everything was copied")
			}
			if _, err := os.Stat(old.PGDir() + ".aside"); (err == nil) != tt.aside {
				t.Errorf("old data kept: %t, want %t", err == nil, tt.aside)
			}
			c.AwaitHistory(waitTimeout, old.UID+": "+tt.history+successor.UID)
			c.AwaitHistory(waitTimeout,
				old.UID+": PostgreSQL started by a new keeper process: it had not been shut down normally.")
			t.Log(c.Ctl("history", "--last", "0"))
		})
	}
}

// A start that fails because of the host says nothing about the data, which is kept.
func TestRejoinWaitsForOccupiedPort(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"usePgrewind": true, "maxStandbyLag": 1 << 30})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	old, standbys := c.Roles()
	c.AwaitCaughtUp(waitTimeout, old, standbys[0])

	old.Process.Freeze() // a new keeper would refuse to start
	old.StopPostgres()
	occupier, err := net.Listen("tcp", net.JoinHostPort(old.SQL().Host, old.Port))
	if err != nil {
		t.Fatal(err)
	}
	defer occupier.Close()
	c.AwaitMaster(2*waitTimeout, standbys[0])
	mark := old.Mark()
	old.Process.Resume()

	old.AwaitLog(2*waitTimeout, mark, "Address already in use")
	harness.Await(t, waitTimeout, "status shows PostgreSQL's reason", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status", "--format", "json-v2")
		return out, strings.Contains(out, "Address already in use")
	})
	occupier.Close()
	c.AwaitHealthy(2*waitTimeout, 2)
	if old.Logged(mark, "failed to recover") || old.Logged(mark, "pg_basebackup") {
		t.Error("the data was blamed for the failed start")
	}
}

// A key in the data directory is part of the data, so a base backup repairs it.
func TestRejoinReplacesDamagedKeyInDataDirectory(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"maxStandbyLag": 1 << 30})})
	old, standbys := c.Roles()
	cert, key := certs.New(t, t.TempDir(), "authority").Sign("server")
	for _, k := range c.Keepers {
		for name, source := range map[string]string{"server.crt": cert, "server.key": key} {
			content, err := os.ReadFile(source)
			if err := errors.Join(err, os.WriteFile(filepath.Join(k.PGDir(), name), content, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.Patch(`{"pgParameters": {"ssl": "on"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show ssl", "on")
	}
	c.AwaitHealthy(waitTimeout, 2)
	c.AwaitCaughtUp(waitTimeout, old, standbys[0])

	old.Stop() // crashed data would not be started as it is
	if err := os.WriteFile(filepath.Join(old.PGDir(), "server.key"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.AwaitMaster(2*waitTimeout, standbys[0])
	old.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
	old.WantLog("could not load private key file")
}

// An elected DB whose promotion hangs may still create the same timeline as the new master. Standbys
// determine their end of WAL before they follow, and need no base backup (protocol.md K7).
func TestStandbysFollowDespiteHungPromotion(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(nil)})
	old, standbys := c.Roles()
	next, other := standbys[0], standbys[1]
	old.SQL().Query("create table rows (n int)")
	key := c.Store.Raw().ExtKey("timelines/" + c.Data().Cluster.UID + "/2")
	if _, err := c.Store.Raw().Commit(t.Context(), nil, []kv.Op{{Key: key, Value: []byte(`{"hung":""}`)}}); err != nil {
		t.Fatal(err)
	}
	mark := other.Mark()
	c.Ctl("switchover", "--yes", "--to="+next.UID)
	next.SQL().Query(insert(1))
	other.SQL().AwaitQuery(2*waitTimeout, "select n from rows", "1")
	other.AwaitLog(waitTimeout, mark, "may create a timeline with the same ID")
	c.AwaitHealthy(2*waitTimeout, 3)
	// The next change of master, across a timeline with two possible creators, needs none either.
	marks := map[*harness.Keeper]int{old: old.Mark(), next: next.Mark(), other: mark}
	c.Ctl("switchover", "--yes", "--to="+other.UID)
	other.SQL().Query(insert(2))
	for k, mark := range marks {
		k.SQL().AwaitQuery(2*waitTimeout, "select max(n) from rows", "2")
		if k.Logged(mark, "pg_basebackup") {
			t.Errorf("%s was copied", k.UID)
		}
	}
}

// linkDataDir makes the keeper's --data-dir a symbolic link.
func linkDataDir(t *testing.T, k *harness.Keeper) {
	t.Helper()
	target := k.DataDir + ".disk"
	if err := errors.Join(os.Mkdir(target, 0o700), os.RemoveAll(k.DataDir), os.Symlink(target, k.DataDir)); err != nil {
		t.Fatal(err)
	}
}

// The old master returns after a failover and becomes a standby with all rows (HA-5).
func TestOldMasterReturns(t *testing.T) {
	forEachVariant(t, rejoining, 2, nil, func(c scenario, v variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		master.KillBoth()
		c.AwaitMaster(waitTimeout, standbys[0])
		want := "1 3"
		if v.mayWriteAlone() {
			c.insert(2)
			want = "1 2 3"
		}
		master.Start()
		c.AwaitHealthy(2*waitTimeout, 2)
		c.insert(3)
		c.awaitRows(master, want)
		master.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "true")
	})
}

// In a pod an empty volume is a new one. Elsewhere it may be an unmounted disk, so an operator decides.
func TestStandbyWithEmptyVolumeIsRebuilt(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.Proxies[0].SQL().Query("create table kept as select 1")

	for _, apiServer := range []string{"127.0.0.1", ""} {
		c.AwaitSynchronous(waitTimeout)
		k := c.SyncStandby()
		k.Stop()
		if err := os.RemoveAll(k.DataDir); err != nil {
			t.Fatal(err)
		}
		k.Env = []string{"KUBERNETES_SERVICE_HOST=" + apiServer}
		k.Start()

		if apiServer == "" {
			awaitProblem(t, c, "is missing or incomplete", "stolonctl reinit "+k.UID)
			c.Ctl("reinit", "--yes", k.UID)
		}
		k.SQL().AwaitQuery(2*waitTimeout, "table kept", "1")
		c.AwaitHealthy(2*waitTimeout, 3)
	}
}

func TestCollectedLogSurvivesAResync(t *testing.T) {
	t.Parallel()
	const evidence = "the cause of the crash"
	for method, logged := range map[string]string{
		"rewind": "pg_rewind succeeded", "restore": "the restored backup streams", "base backup": "pg_basebackup",
	} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
				"usePgrewind": true, "maxStandbyLag": 1 << 30,
				// All instances use the same name, so the source's file replaces the local one.
				"pgParameters": harness.Parameters(map[string]string{"logging_collector": "on", "log_filename": "pg.log"}),
			})})
			master, standby := pair(c)
			k := standby
			if method == "rewind" {
				k = master
			}
			k.SQL().Query("do $$ begin raise log '" + evidence + "'; end $$")
			k.SQL().AwaitQuery(waitTimeout, "select pg_read_file('log/pg.log') like '%"+evidence+"%'", "true")
			mark := k.Mark()

			if method == "restore" {
				backup := t.TempDir()
				harness.NewArchive(t).Run(filepath.Join(harness.PGBin(), "pg_basebackup"), "-c", "fast", "-D", backup,
					"-d", master.SQL().As(harness.Replication, harness.ReplicationPassword).ConnInfo())
				c.Patch(`{"resyncConfig": {"dataRestoreCommand": "cp -aT ` + backup + ` %d", "restoreCommand": "false"}}`)
			}
			if method == "rewind" {
				divergeAndKill(c, master, standby)
				master.Start()
			} else {
				c.Ctl("reinit", "--yes", "--last-standby", k.UID)
			}
			k.AwaitLog(2*waitTimeout, mark, logged)
			c.AwaitHealthy(2*waitTimeout, 2)

			kept, _ := filepath.Glob(k.PGDir() + ".logs/*/pg.log")
			if len(kept) != 1 {
				t.Fatalf("the kept logs are %v, want one", kept)
			}
			if text, err := os.ReadFile(kept[0]); !strings.Contains(string(text), evidence) {
				t.Errorf("%s lacks %q (error: %v):\n%s", kept[0], evidence, err, text)
			}
		})
	}
}

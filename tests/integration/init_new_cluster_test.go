//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/tests/lib/harness"
)

// A sentinel with an initial spec and one keeper create a database (INIT-1).
func TestInitWithOneKeeper(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})
	if got := c.Keepers[0].SQL().Query("select 1"); got != "1" {
		t.Errorf("select 1 = %q", got)
	}
}

// A keeper that starts with the uid of a running keeper and another data directory exits. The running
// keeper's PostgreSQL is unaffected.
func TestDuplicateKeeperUIDIsRejected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})
	first := c.Keepers[0]
	pid := first.Postmaster()
	second := c.AddKeeper()
	second.Flags = []string{"--uid=" + first.UID}
	second.Start()
	if code := second.AwaitExit(waitTimeout); code != 1 {
		t.Errorf("exit status %d, want 1", code)
	}
	second.WantLog("another keeper runs with this uid")
	if now := first.Postmaster(); now != pid {
		t.Errorf("postmaster %d runs, it was %d", now, pid)
	}
}

// What initdb chose is merged into the stored parameters, or isn't (INIT-2).
func TestInitdbParametersAreMerged(t *testing.T) {
	t.Parallel()
	for name, merge := range map[string]bool{"merge": true, "no merge": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"mergePgParameters": merge})})
			params := c.Data().Cluster.Spec.PGParameters
			if _, merged := params["max_connections"]; merged != merge {
				t.Errorf("max_connections in the stored parameters: %t, want %t", merged, merge)
			}
			if params["shared_buffers"] != "16MB" {
				t.Errorf("shared_buffers in the stored parameters = %q, want what the spec says", params["shared_buffers"])
			}
		})
	}
}

// rolesSet starts one keeper with the flags and waits for a working database.
func rolesSet(t *testing.T, flags ...string) *harness.Keeper {
	t.Helper()
	c := harness.New(t)
	c.AddSentinel(c.WriteSpec(harness.FastSpec(nil))).Start()
	k := c.AddKeeper()
	k.Flags = flags
	k.Start()
	c.AwaitData(60*time.Second, "the first db is healthy", func(cd *cluster.ClusterData) bool {
		return cd.Cluster.Status.Phase == cluster.Normal && cd.Master().Status.Healthy
	})
	return k
}

// Superuser and replication user are one, with two passwords (INIT-4a).
func TestOneUserWithTwoPasswordsIsRefused(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	k := c.AddKeeper()
	k.Flags = []string{"--pg-repl-username=" + harness.Superuser}
	k.Start()
	if code := k.AwaitExit(20 * time.Second); code != 1 {
		t.Errorf("exit status %d, want 1", code)
	}
	k.WantLog("provided superuser name and replication user name are the same but provided passwords are different")
}

// Superuser and replication user are one (INIT-4b).
func TestOneUserIsSuperuserAndReplicates(t *testing.T) {
	t.Parallel()
	k := rolesSet(
		t,
		"--pg-repl-username="+harness.Superuser,
		"--pg-repl-passwordfile",
		"--pg-repl-password="+harness.SuperuserPassword,
	)
	k.WantLog("replication role added to superuser")
	if got := k.SQL().Query(
		"select rolreplication, rolsuper from pg_roles where rolname = '" + harness.Superuser + "'",
	); got != "true|true" {
		t.Errorf("replicates, superuser = %s", got)
	}
}

// Superuser and replication user are two (INIT-4c).
func TestReplicationUserIsCreated(t *testing.T) {
	t.Parallel()
	k := rolesSet(t, "--pg-repl-username=user02")
	k.WantLog("superuser password set")
	k.WantLog("replication role created\t" + `{"role": "user02"}`)
	if got := k.SQL().Query(
		"select rolreplication, rolsuper from pg_roles where rolname = 'user02'",
	); got != "true|false" {
		t.Errorf("replicates, superuser = %s", got)
	}
}

// A sentinel without keepers creates the cluster data from its initial spec (INIT-5).
func TestSentinelCreatesClusterData(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	c.AddSentinel(c.WriteSpec(harness.FastSpec(harness.Spec{"synchronousReplication": true, "maxStandbys": 7}))).Start()
	c.AwaitData(20*time.Second, "there is cluster data", func(cd *cluster.ClusterData) bool { return true })
	cl := c.Data().Cluster
	set := cl.Spec.Settings()
	if cl.Status.Phase != cluster.Initializing || *cl.Spec.InitMode != cluster.InitNew || !set.SynchronousReplication ||
		set.MaxStandbys != 7 ||
		set.SleepInterval.Duration != 2*time.Second {
		t.Errorf("phase %s, spec %s", cl.Status.Phase, store.Encode(cl.Spec))
	}
}

// A keeper locks its data directory (INIT-6).
func TestDataDirectoryIsLocked(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	first, second := c.AddKeeper(), c.AddKeeper()
	first.Start()
	first.AwaitLog(20*time.Second, 0, "exclusive lock on data dir taken")
	second.Flags = []string{"--data-dir=" + first.DataDir, "--uid=" + first.UID}
	second.Start()
	if code := second.AwaitExit(20 * time.Second); code != 1 {
		t.Errorf("exit status %d, want 1", code)
	}
	second.WantLog("cannot take exclusive lock on data dir")
	if !first.Running() {
		t.Error("the first keeper has ended")
	}
}

// A newline at the end of a password file isn't part of the password (INIT-7).
func TestTrailingNewlineOfPasswordIsRemoved(t *testing.T) {
	t.Parallel()
	su, repl := passwordFile(t, harness.SuperuserPassword+"\n"), passwordFile(t, harness.ReplicationPassword+"\r\n")
	k := rolesSet(t, "--pg-su-passwordfile="+su, "--pg-repl-passwordfile="+repl)
	k.WantLog("superuser password contain trailing new line, removing")
	k.WantLog("replication user password contain trailing new line, removing")
	k.SQL().Query("select 1")
}

// A password that is only a newline counts as empty (INIT-7).
func TestEmptyPasswordIsRejected(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]string{
		"--pg-su-passwordfile":   "superuser password is empty after removing trailing new line",
		"--pg-repl-passwordfile": "replication user password is empty after removing trailing new line",
	} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			c := harness.New(t)
			k := c.AddKeeper()
			k.Flags = []string{flag + "=" + passwordFile(t, "\n")}
			k.Start()
			if code := k.AwaitExit(20 * time.Second); code != 1 {
				t.Errorf("exit status %d, want 1", code)
			}
			k.WantLog(want)
		})
	}
}

func passwordFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Three keepers and two sentinels that start concurrently create one master (INIT-8).
func TestConcurrentInitCreatesOneMaster(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Sentinels: 2, Proxies: 1})
	primaries := 0
	for _, k := range c.Keepers {
		if k.SQL().Query("select pg_is_in_recovery()") == "false" {
			primaries++
		}
	}
	if primaries != 1 {
		t.Errorf("%d primaries", primaries)
	}
}

//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// awaitsHolder is logged by a keeper that doesn't start at once (protocol.md K24).
const awaitsHolder = "another keeper had this uid, waiting"

// cloneOf returns a keeper, not started yet, with another port and with the uid and a copy of the data directory of k.
func cloneOf(t *testing.T, c *harness.Cluster, k *harness.Keeper) *harness.Keeper {
	t.Helper()
	clone := c.AddKeeper()
	clone.Flags = []string{"--uid=" + k.UID}
	harness.Await(t, waitTimeout, "the data directory is copied", func() (string, bool) {
		out, err := exec.Command("cp", "-aT", k.DataDir, clone.DataDir).CombinedOutput()
		return string(out), err == nil // a file may vanish meanwhile
	})
	return clone
}

// awaitServesAt waits until the keeper's DB is the master at the keeper's port, and admits the role app.
func awaitServesAt(c *harness.Cluster, k *harness.Keeper) {
	c.AwaitData(2*waitTimeout, "the master is at port "+k.Port, func(cd *cluster.ClusterData) bool {
		return cd.Master().Status.Port == k.Port && cd.Master().Status.Healthy
	})
	k.SQL().As("app", "app").AwaitQuery(2*waitTimeout, "select 1", "1")
}

// Only a keeper that is gone can be replaced, so the clone is also refused while the original can't write heartbeats.
func TestClonedKeeperIsRefused(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"failInterval": "1m"})
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: spec, Relays: true, Flags: []string{"--store-timeout=5s"}})
	original := c.Keepers[0]
	postmaster, process := original.Postmaster(), c.Data().Keepers[original.UID].Status.BootUUID
	clone := cloneOf(t, c, original)

	wantRefused := func() {
		t.Helper()
		clone.Start()
		if code := clone.AwaitExit(waitTimeout); code != 1 {
			t.Errorf("exit status of the clone = %d, want 1", code)
		}
		if pid := clone.Postmaster(); pid != 0 {
			t.Errorf("the clone has started postmaster %d", pid)
		}
		if pid := original.Postmaster(); pid != postmaster {
			t.Errorf("the original has postmaster %d, want %d", pid, postmaster)
		}
		if got := c.Data().Keepers[original.UID].Status.BootUUID; got != process {
			t.Errorf("process %s is recorded, want %s", got, process)
		}
	}
	wantRefused()

	status, _, _ := c.RunCtl("", "status", "--format=json-v2")
	for _, want := range []string{"duplicate-keeper", "127.0.0.1:" + original.Port, "127.0.0.1:" + clone.Port} {
		if !strings.Contains(status, want) {
			t.Errorf("the status lacks %q:\n%s", want, status)
		}
	}

	// A supervisor starts the clone again while the original is being restarted.
	original.Stop()
	mark := clone.Mark()
	clone.Start()
	clone.AwaitLog(waitTimeout, mark, awaitsHolder)
	original.Start()
	if code := clone.AwaitExit(waitTimeout); code != 1 {
		t.Errorf("exit status of the restarted clone = %d, want 1", code)
	}
	original.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	postmaster, process = original.Postmaster(), c.Data().Keepers[original.UID].Status.BootUUID

	original.Relay.Partition()
	wantRefused()
}

// The steps share a cluster. Each begins with a master that serves.
func TestKeeperStartsAtAnotherAddress(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})
	k := c.Keepers[0]
	k.SQL().Query("create role app login password 'app'")
	startAtOnce := func(after string) {
		t.Helper()
		mark := k.Mark()
		k.Start()
		awaitServesAt(c, k)
		if k.Logged(mark, awaitsHolder) {
			t.Errorf("the keeper has waited for its predecessor after %s", after)
		}
	}

	k.KillBoth()
	startAtOnce("a kill, at the same address")

	k.Stop()
	k.Port = strconv.Itoa(servers.Port(t))
	startAtOnce("an announced stop")

	// The old instance outlives its keeper, and must be gone before its copy starts.
	k.Kill()
	moved := cloneOf(t, c, k)
	moved.Start()
	moved.AwaitLog(waitTimeout, 0, awaitsHolder)
	harness.Consistently(t, 6*time.Second, "the old instance stays the master", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(cd), cd.Master().Status.Port == k.Port && moved.Postmaster() == 0
	})
	k.KillPostgres()
	awaitServesAt(c, moved)
}

// protocol.md K14. The master is moved with a copy that lacks its last commit, which the standby reports only after
// the master has stopped.
func TestMasterThatIsMovedWithAnOutdatedCopyIsNotStarted(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true, "failInterval": "20s"}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standby := pair(c)
	master.SQL().Query(makeTable)
	moved := cloneOf(t, c, master)

	standby.Process.Freeze()
	master.SQL().Query(insert(1))
	master.Stop()
	standby.Process.Resume()
	c.AwaitHeartbeats(waitTimeout, standby)
	c.AwaitHeartbeats(waitTimeout, standby) // the first may have an earlier sample

	moved.Start()
	moved.AwaitLog(waitTimeout, 0, "the data directory has lost WAL")
	c.AwaitMaster(waitTimeout, standby)
	if got := standby.SQL().Query(selectRows); got != "1" {
		t.Errorf("rows = %q, want 1", got)
	}
}

// The master's disk is rolled back, and no sentinel has recorded the later positions (protocol.md K14).
func TestStandbyAheadOfItsMasterIsReported(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"failInterval": "10m"})})
	master, standby := pair(c)
	fillSegments(master, 1)
	c.Sentinels[0].Stop()
	master.Kill()
	standby.Kill()

	backup := filepath.Join(t.TempDir(), "backup")
	harness.NewArchive(t).Run(filepath.Join(harness.PGBin(), "pg_basebackup"), "-c", "fast", "-D", backup,
		"-d", master.SQL().As(harness.Replication, harness.ReplicationPassword).ConnInfo())
	fillSegments(master, 3)
	standby.SQL().AwaitQuery(waitTimeout, countSegments, "4")
	standby.StopPostgres()
	master.StopPostgres()
	must(t, os.RemoveAll(master.PGDir()))
	must(t, os.Rename(backup, master.PGDir()))

	master.Start()
	c.Sentinels[0].Start()
	master.SQL().AwaitQuery(waitTimeout, countSegments, "1")
	standby.Start()
	patch := `{"initMode":"existing","existingConfig":{"keeperUID":"` + standby.UID + `"}}`
	awaitProblem(t, c, "is ahead of the master", patch)
	if out, _, _ := c.RunCtl("", "status"); strings.Contains(out, "reinit "+standby.UID) {
		t.Errorf("status advises to discard the standby's commits:\n%s", out)
	}

	c.Ctl("init", "--yes", "--patch", patch)
	c.AwaitMaster(waitTimeout, standby)
	master.SQL().AwaitQuery(waitTimeout, countSegments, "4")
}

//go:build integration

package hostfaults

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
)

// crowdedCluster has synchronous replication and otherwise the default spec. Its data takes 60 % of each keeper's
// volume, so that no base backup fits.
type crowdedCluster struct {
	*harness.Cluster
	t      *testing.T
	hosts  map[string]*powercut.Host // by keeper
	writer *harness.Writer
}

func startCrowdedCluster(t *testing.T, keepers int) crowdedCluster {
	n := network.New(t)
	c := crowdedCluster{t: t, hosts: map[string]*powercut.Host{}}
	volumes := map[string]string{}
	for i := range keepers {
		uid := "keeper" + strconv.Itoa(i)
		c.hosts[uid] = powercut.NewHost(t, n.Host(uid))
		volumes[uid] = c.hosts[uid].NewVolume()
	}
	c.Cluster = harness.Start(t, harness.Options{
		Keepers: keepers, Proxies: 1, Place: n.Place,
		Spec:   harness.Spec{"initMode": "new", "synchronousReplication": true},
		Keeper: func(k *harness.Keeper) { k.DataDir = volumes[k.UID] },
	})
	c.AwaitSynchronous(waitTimeout)

	master, standbys := c.Roles()
	master.SQL().Query("create table later (n int); create table large (n int) with (autovacuum_enabled = off)")
	file := master.SQL().Query("select pg_relation_filepath('large')")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	for _, k := range c.Keepers {
		extendRelation(t, filepath.Join(k.PGDir(), file), 60)
		c.hosts[k.UID].Flush()
	}

	c.writer = harness.StartWriter(c.Proxies[0].SQL())
	t.Cleanup(c.writer.Stop)
	c.writer.AwaitRows(t, waitTimeout, 10)
	return c
}

// extendRelation adds unused pages to an empty relation, until its file system is that many percent full. They are
// allocated without being written.
func extendRelation(t *testing.T, path string, percent int64) {
	t.Helper()
	const segmentSize, pageSize = 1 << 30, 8 << 10
	var usage unix.Statfs_t
	if err := unix.Statfs(path, &usage); err != nil {
		t.Fatal(err)
	}
	used, free := int64(usage.Blocks-usage.Bfree)*usage.Bsize, int64(usage.Bavail)*usage.Bsize
	missing := ((used+free)*percent/100 - used) / pageSize * pageSize

	for segment := 0; missing > 0; segment++ {
		f, err := os.OpenFile(strings.TrimSuffix(fmt.Sprintf("%s.%d", path, segment), ".0"), os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		err = unix.Fallocate(int(f.Fd()), 0, 0, min(missing, segmentSize))
		_ = f.Close() // nothing was written
		if err != nil {
			t.Fatal(err)
		}
		missing -= segmentSize
	}
}

// quiesce returns the master once the standbys have all of its WAL, so that a crash doesn't make it diverge.
func (c crowdedCluster) quiesce() *harness.Keeper {
	master, standbys := c.Roles()
	c.writer.Stop()
	master.StopWriters(waitTimeout)
	master.SQL().Query("select txid_current(), pg_logical_emit_message(true, 'flush', '')")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	return master
}

// reboot cuts the power of the master's machine, and starts its keeper again after the failover.
func (c crowdedCluster) reboot(master *harness.Keeper) {
	powercut.Cut(powercut.Total, c.hosts[master.UID])
	c.AwaitNewMaster(2*waitTimeout, master)
	c.hosts[master.UID].Plug()
	master.Kill()
	master.Start()
}

// wantRewound waits until the cluster is whole and commits succeed, and checks that no acknowledged commit is lost.
func (c crowdedCluster) wantRewound(old *harness.Keeper, mark int) {
	c.t.Helper()
	old.AwaitLog(2*waitTimeout, mark, "pg_rewind succeeded")
	c.AwaitHealthy(2*waitTimeout, len(c.Keepers))
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "insert into later values (1) returning n", "1")

	master, _ := c.Roles()
	old.SQL().AwaitQuery(waitTimeout, "select count(*) > 0 from later", "true")
	c.writer.WantAll(c.t, master.SQL())
	c.writer.WantAll(c.t, old.SQL())
}

// predictsThatWritesWait reports whether "stolonctl status" says that writes would wait after a crash of the master.
func (c crowdedCluster) predictsThatWritesWait() (status string, predicts bool) {
	status, _, _ = c.RunCtl("", "status", "--format", "json-v2")
	return status, strings.Contains(status, "Writes would then wait")
}

func TestRebootedMasterRejoinsWithoutSpaceForACopy(t *testing.T) {
	t.Parallel()
	c := startCrowdedCluster(t, 2)
	old := c.quiesce()
	mark := old.Mark()
	c.reboot(old)
	c.wantRewound(old, mark)
}

func TestMasterWithAKilledBackendRejoinsWithoutSpaceForACopy(t *testing.T) {
	t.Parallel()
	c := startCrowdedCluster(t, 3)
	old := c.quiesce()
	mark := old.Mark()
	old.Process.Freeze() // otherwise the recovery in place may end within the 0.5 s before a failover
	if len(old.SignalServer("autovacuum launcher", unix.SIGKILL)) == 0 {
		t.Fatal("no process was killed")
	}
	c.AwaitNewMaster(2*waitTimeout, old)
	old.Process.Resume()
	c.wantRewound(old, mark)
}

// Diverged data is kept (protocol.md K9), so the operator must learn beforehand that its replacement wouldn't fit.
func TestDivergedMasterWithoutSpaceForACopyIsPredicted(t *testing.T) {
	t.Parallel()
	c := startCrowdedCluster(t, 2)
	awaitProblem(t, c.Cluster, event.LowSpaceAfterCrash)
	remedy := c.AwaitRemedy(waitTimeout, "doctor", "usePgrewind")
	harness.Await(t, waitTimeout, "status predicts that writes would wait", c.predictsThatWritesWait)

	old := c.quiesce()
	old.SignalServer("walsender", unix.SIGSTOP)
	old.SQL().Query("set synchronous_commit = local; create table diverged ()")
	mark := old.Mark()
	c.reboot(old)
	old.AwaitLog(2*waitTimeout, mark, "no space for a base backup")
	if old.Logged(mark, "pg_rewind succeeded") {
		t.Fatal("diverged data was rewound without usePgrewind")
	}
	harness.Await(t, waitTimeout, "the refusal in status names usePgrewind", func() (string, bool) {
		problems := fmt.Sprint(c.Problems("status"))
		return problems, strings.Contains(problems, "or set usePgrewind")
	})

	c.Paste(waitTimeout, remedy) // the data has hints already, so this helps even after the crash
	c.wantRewound(old, mark)
	c.AwaitResolved(waitTimeout, "doctor", event.LowSpaceAfterCrash)
	if out, predicts := c.predictsThatWritesWait(); predicts {
		t.Errorf("with usePgrewind, status says:\n%s", out)
	}
}

func TestDoctorReportsAWALVolumeThatPgRewindWouldFill(t *testing.T) {
	t.Parallel()
	network.Require(t)
	wal := harness.ShortTempDir(t)
	for _, uid := range []string{"keeper0", "keeper1"} {
		mountDiskOfSize(t, filepath.Join(wal, uid), "256m")
	}
	c := harness.Start(t, harness.Options{
		Keepers: 2,
		Spec: harness.FastSpec(harness.Spec{
			"usePgrewind":  true,
			"pgParameters": harness.Parameters(map[string]string{"wal_keep_size": "1GB"}),
		}),
		Keeper: func(k *harness.Keeper) { k.Flags = []string{"--wal-dir=" + filepath.Join(wal, k.UID)} },
	})
	if problems := c.Problems("doctor"); event.Contains(problems, event.LowSpaceForRewind) {
		t.Fatalf("with nearly empty volumes: %v", problems)
	}

	master, standbys := c.Roles()
	for standbys[0].SQL().Query("select sum(size) < 160 * 2^20 from pg_ls_waldir()") == "true" {
		master.SQL().Query("select txid_current(), pg_logical_emit_message(true, 'fill', '')")
		master.SQL().Query("select pg_switch_wal()")
		c.AwaitCaughtUp(waitTimeout, master, standbys[0])
	}
	awaitProblem(t, c, event.LowSpaceForRewind)
}

// awaitProblem waits until "stolonctl doctor" reports a problem with the code.
func awaitProblem(t *testing.T, c *harness.Cluster, code event.Code) {
	t.Helper()
	harness.AwaitEvery(t, time.Second, 2*waitTimeout, "doctor reports "+string(code), func() (string, bool) {
		problems := c.Problems("doctor")
		return fmt.Sprint(problems), event.Contains(problems, code)
	})
}

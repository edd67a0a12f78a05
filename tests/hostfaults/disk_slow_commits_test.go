//go:build integration

package hostfaults

import (
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/proc"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
)

// A diskSite is a site whose keepers each have a volume for the data and one for the WAL. PostgreSQL has its default
// parameters, so it flushes its writes.
type diskSite struct {
	*site
	host      *powercut.Host // of the master
	walVolume string
	// throttleStandby limits the WAL volume of the synchronous standby, or removes the limit if that is 0.
	throttleStandby func(bytesPerSecond int)
}

func startDiskSite(t *testing.T, synchronous bool) diskSite {
	t.Helper()
	return startDiskSiteOn(t, powercut.Ext4, harness.Spec{"synchronousReplication": synchronous})
}

func startDiskSiteOn(t *testing.T, fileSystem powercut.FileSystem, spec harness.Spec) diskSite {
	t.Helper()
	network.Require(t)
	const keepers = 3
	net := network.New(t)
	hosts := map[string]*powercut.Host{}
	dataVolumes, walVolumes := map[string]string{}, map[string]string{}
	for i := range keepers { // before the keepers, which must be stopped first
		uid := "keeper" + strconv.Itoa(i)
		hosts[uid] = powercut.NewHost(t, net.Host(uid))
		dataVolumes[uid] = hosts[uid].NewVolumeOf(fileSystem)
		walVolumes[uid] = hosts[uid].NewVolumeOf(fileSystem)
	}

	options := harness.Options{Keepers: keepers, Keeper: func(k *harness.Keeper) {
		k.DataDir = dataVolumes[k.UID]
		k.Flags = append(k.Flags, "--wal-dir="+walVolumes[k.UID])
	}}
	spec["pgParameters"] = map[string]string{}
	s := startSiteIn(t, net, options, spec)
	standby := s.standby.UID
	throttleStandby := func(bytesPerSecond int) { hosts[standby].Throttle(walVolumes[standby], bytesPerSecond) }
	return diskSite{s, hosts[s.master.UID], walVolumes[s.master.UID], throttleStandby}
}

// throttleMaster limits both volumes of the master, or removes the limit if that is 0.
func (s diskSite) throttleMaster(bytesPerSecond int) {
	s.host.Throttle(s.master.DataDir, bytesPerSecond)
	s.host.Throttle(s.walVolume, bytesPerSecond)
}

// startBulkLoad throttles the master, and starts 32 clients that together insert 128,000 rows into the table bulk.
//
// A throttle delays each request as a whole, and the kernel may flush a WAL segment in one request. The load then
// begins with half a minute in which the device completes nothing.
func (s diskSite) startBulkLoad(bytesPerSecond int) {
	proxy := s.Proxies[0].SQL()
	proxy.Query("create table bulk (t text)")
	s.throttleMaster(bytesPerSecond)
	for range 32 {
		proxy.StartQuery("insert into bulk select repeat('x', 1000) from generate_series(1, 4000)")
	}
}

// saturateDataVolume throttles the master's data volume, and keeps it busy with a copy of a file and with a query that
// reads one without a wait event.
func (s diskSite) saturateDataVolume() {
	master := s.master.SQL()
	master.Query("copy (select where false) to program 'dd if=/dev/zero of=cold bs=1M count=200 oflag=direct status=none'")
	s.host.Throttle(s.master.DataDir, 2<<20)
	master.StartQuery(
		"copy (select where false) to program 'dd if=/dev/zero of=copy bs=4M count=50 oflag=direct status=none'")
	pid := master.StartQuery(
		"select sum(length(pg_read_binary_file('cold', i * 65536, 65536))) from generate_series(0, 3199) as i")

	harness.Await(s.t, waitTimeout, "the query waits for the disk", func() (string, bool) {
		return "it doesn't", proc.AwaitsDisk(pid)
	})
	harness.WantSameMaster(s.t, s.Cluster, 8*time.Second) // until the keeper's test write has waited too
}

// While bulk loaders saturate the disk, PostgreSQL holds up all commits for each flush of WAL, and for the creation of
// each segment. At the lower rate, one such wait is longer than failInterval (protocol.md F5).
func TestMasterStaysWhileCommitsQueueForASlowDisk(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name           string
		fileSystem     powercut.FileSystem
		synchronous    bool
		bytesPerSecond int
		longestWait    time.Duration // of a commit; the test must reach it
	}{
		{"asynchronous, 1100 kB per second", powercut.Ext4, false, 1100 << 10, 10 * time.Second},
		{"synchronous, 500 kB per second", powercut.Ext4, true, 500 << 10, 25 * time.Second},
		{"Btrfs, 500 kB per second", powercut.Btrfs, true, 500 << 10, 25 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := startDiskSiteOn(t, tt.fileSystem, harness.Spec{"synchronousReplication": tt.synchronous})
			proxy := s.Proxies[0].SQL()
			s.writer.Stop() // its timeout is shorter than a commit
			defer s.throttleMaster(0)
			s.startBulkLoad(tt.bytesPerSecond)
			s.master.SQL().StartQuery("checkpoint") // it holds ControlFileLock during an fsync

			failInterval := s.Data().Cluster.Spec.Settings().FailInterval.Duration
			var longestWait time.Duration
			var sawWarning bool
			for start := time.Now(); time.Since(start) < 3*beyondFailInterval; {
				harness.WantSameMaster(t, s.Cluster, time.Second)
				sawWarning = sawWarning || event.Contains(s.Problems("status"), event.CommitsSlow)
				s.awaitMasterReport("the master reports", func(r *cluster.PostgresState) bool {
					stage := r.Stages.Get(cluster.StageCommit)
					longestWait = max(longestWait, stage.Idle)
					isOutage := stage.State == cluster.Stalled && stage.Idle < failInterval
					// The keeper learns of the saturation only from its next test write, so the beginning is not judged.
					if (!r.Healthy && !r.OnlySlow) || (sawWarning && (stage.CommitsStalled || isOutage)) {
						t.Errorf("the master is reported as healthy: %t, with %+v", r.Healthy, stage)
					}
					return true
				})
			}
			if longestWait < tt.longestWait || !sawWarning {
				t.Errorf("commits have waited for up to %s, want %s; status has warned: %t",
					longestWait, tt.longestWait, sawWarning)
			}

			s.throttleMaster(0)
			proxy.AwaitQuery(waitTimeout, "select count(*) from bulk", "128000")
		})
	}
}

// A process that logs the running transactions holds XidGenLock until the flush ends, and the next login waits for that
// with ProcArrayLock. So no query is answered for longer than failInterval (protocol.md F5). The background writer does
// that every 15 s; the test only chooses the moment.
func TestMasterStaysWhileOneFlushHoldsUpAllQueries(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 16 {
		// Job pg17 runs this.
		t.Skip("pg_log_standby_snapshot exists since PostgreSQL 16")
	}
	s := startDiskSite(t, false)
	master, proxy := s.master.SQL(), s.Proxies[0].SQL()
	s.writer.Stop()
	defer s.throttleMaster(0)
	s.startBulkLoad(500 << 10)

	master.AwaitQuery(2*waitTimeout, `select count(*) filter (where lower(wait_event) = 'walinitsync') > 0 and
		count(*) filter (where wait_event = 'WALInsert') > 10 from pg_stat_activity`, "true")
	master.StartQuery("select pg_log_standby_snapshot()")
	s.awaitMasterReport("the samples time out", func(r *cluster.PostgresState) bool { return r.OnlySlow })
	harness.WantSameMaster(t, s.Cluster, beyondFailInterval)

	s.throttleMaster(0)
	proxy.AwaitQuery(waitTimeout, "select count(*) from bulk", "128000")
}

// Neither new WAL nor a disk that advances excuses a master whose commits don't wait for that disk.
func TestMasterWithABusyDiskIsReplacedIfItCompletesNoCommits(t *testing.T) {
	t.Parallel()
	hangsOnSlowDisk := func(lock int) func(diskSite) {
		return func(s diskSite) {
			s.throttleMaster(4 << 20)
			s.writeWAL(500_000)
			s.stopBackendWith(lock)
		}
	}
	for name, inject := range map[string]func(diskSite){
		"ProcArrayLock": hangsOnSlowDisk(procArrayLock),
		"SyncRepLock":   hangsOnSlowDisk(syncRepLock),
		"WALWriteLock, and the data volume is saturated": func(s diskSite) {
			s.saturateDataVolume()
			s.stopBackendWith(walWriteLock)
		},
		"ProcArrayLock, and the data volume is saturated": func(s diskSite) {
			s.saturateDataVolume()
			s.stopBackendWith(procArrayLock)
		},
		"the data volume returns I/O errors": func(s diskSite) {
			s.writeWAL(1000)
			s.host.Fail(s.master.DataDir)
		},
		"the WAL volume hangs": func(s diskSite) { s.host.Throttle(s.walVolume, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startDiskSite(t, true)
			at := time.Now()
			inject(s)
			defer s.throttleMaster(0)

			s.AwaitNewMaster(waitTimeout, s.master)
			s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))
			s.writer.WantAll(t, s.Proxies[0].SQL())
		})
	}
}

// Btrfs doesn't show whether its device advances, so a disk that hangs can't be told from a saturated one.
func TestMasterWhoseWALStandsStillIsReplacedAfterOverloadTimeout(t *testing.T) {
	t.Parallel()
	spec := harness.Spec{"synchronousReplication": true, "sleepInterval": "1s", "failInterval": "7s"}
	s := startDiskSiteOn(t, powercut.Btrfs, spec)
	timeout := s.Data().Cluster.Spec.Settings().OverloadTimeout()
	defer s.throttleMaster(0)
	s.host.Throttle(s.walVolume, 2)

	harness.WantSameMaster(t, s.Cluster, timeout/2)
	s.AwaitProblem(waitTimeout, "status", "is saturated or hangs")

	s.AwaitNewMaster(timeout/2+waitTimeout, s.master)
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	s.writer.WantAll(t, s.Proxies[0].SQL())
}

func TestStatusOffersToMoveAMasterWhoseDiskIsTooSlow(t *testing.T) {
	t.Parallel()
	s := startDiskSite(t, true)
	s.master.SQL().Query("checkpoint")
	s.host.Flush()
	defer s.throttleMaster(0)
	s.throttleMaster(20 << 10)

	s.AwaitProblem(2*waitTimeout, "status", "per second")
	harness.WantSameMaster(t, s.Cluster, beyondFailInterval)

	// The second remedy is for a checkpoint that takes longer than the switchover waits.
	s.AwaitRemedy(waitTimeout, "status", "stolonctl switchover")
	switchover := s.StartCtl("switchover", "--yes")
	if switchover.AwaitExit(3*waitTimeout) != 0 {
		t.Log(switchover.Log())
		s.Paste(waitTimeout, s.AwaitRemedy(waitTimeout, "status", "stolonctl failkeeper"))
	}
	s.AwaitNewMaster(waitTimeout, s.master)
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	s.writer.WantAll(t, s.Proxies[0].SQL())
}

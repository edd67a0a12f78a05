//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

// rewoundReadyTimeout is the dbWaitReadyTimeout of a rewoundMaster.
const rewoundReadyTimeout = 3 * time.Second

// rewoundMaster is a former master that has just been rewound. Its startup process is suspended before it has reached a
// consistent state.
type rewoundMaster struct {
	*harness.Keeper
	cluster *harness.Cluster
	mark    int // of the keeper's log, before the rewind
	startup int // process ID
}

// killDivergedMaster returns a cluster with usePgrewind whose old master is down, and has a row that its successor
// lacks.
func killDivergedMaster(t *testing.T) (c *harness.Cluster, old, successor *harness.Keeper) {
	t.Helper()
	spec := harness.FastSpec(harness.Spec{"usePgrewind": true, "maxStandbyLag": 1 << 30})
	c = harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	old, successor = pair(c)
	divergeAndKill(c, old, successor)
	return c, old, successor
}

// divergeAndKill kills the master when it has a row that its successor lacks, and waits for the failover.
func divergeAndKill(c *harness.Cluster, old, successor *harness.Keeper) {
	old.SQL().Query("create table rows (n int)")
	c.AwaitCaughtUp(waitTimeout, old, successor)

	senders := old.SignalServer("walsender", unix.SIGSTOP)
	old.SQL().Query(insertLocally(9))
	old.KillBoth()
	for _, pid := range senders {
		_ = unix.Kill(pid, unix.SIGKILL) // it would send the row before it noticed that its postmaster has died
	}
	c.AwaitMaster(2*waitTimeout, successor)
}

func startRewoundMaster(t *testing.T) rewoundMaster {
	t.Helper()
	c, old, successor := killDivergedMaster(t)
	successor.SQL().Load("insert into rows select 0 from generate_series(1, 800000)")
	c.Patch(fmt.Sprintf(`{"dbWaitReadyTimeout": %q}`, rewoundReadyTimeout))

	m := rewoundMaster{Keeper: old, cluster: c, mark: old.Mark()}
	old.Start()
	harness.AwaitEvery(t, time.Millisecond, 2*waitTimeout, "the rewound data is started", func() (string, bool) {
		if !old.Logged(m.mark, "pg_rewind has discarded") {
			return "it has not been rewound", false
		}
		for _, pid := range old.SignalServer("startup", unix.SIGSTOP) {
			m.startup = pid
		}
		return "it has no startup process", m.startup != 0
	})
	t.Cleanup(m.resume)
	return m
}

func (m rewoundMaster) resume() { m.SignalServer("startup", unix.SIGCONT) }

// status returns the last line of postmaster.pid, such as "starting", or "".
func (m rewoundMaster) status() string {
	text, _ := os.ReadFile(filepath.Join(m.PGDir(), "postmaster.pid")) // the server may have exited
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.TrimSpace(lines[len(lines)-1])
}

// replayBriefly resumes the startup process until it has read a few pages, or has exited.
func (m rewoundMaster) replayBriefly() {
	process, err := procfs.NewProc(m.startup)
	if err != nil {
		return
	}
	before, err := process.IO()
	_ = unix.Kill(m.startup, unix.SIGCONT)
	deadline := time.Now().Add(time.Second)
	for now := before; err == nil && now.RChar < before.RChar+64<<10 && time.Now().Before(deadline); {
		now, err = process.IO()
	}
	_ = unix.Kill(m.startup, unix.SIGSTOP)
}

func TestSlowReplayAfterRewindIsAwaited(t *testing.T) {
	t.Parallel()
	m := startRewoundMaster(t)

	for end := time.Now().Add(2*rewoundReadyTimeout + time.Second); time.Now().Before(end); { // the duration of the fault
		m.replayBriefly()
		time.Sleep(rewoundReadyTimeout / 6)
	}
	if status := m.status(); status != "starting" {
		t.Fatalf("the server's status is %q, want that it is still starting", status)
	}
	m.resume()

	m.AwaitLog(waitTimeout, m.mark, "pg_rewind succeeded")
	m.SQL().AwaitQuery(waitTimeout, "select count(*) || ',' || max(n) from rows", "800000,0")
}

// protocol.md K9.
func TestRewoundDataThatDoesNotAdvanceIsReplacedAndRemoved(t *testing.T) {
	t.Parallel()
	m := startRewoundMaster(t)

	harness.Await(t, waitTimeout, "the keeper stops the server", func() (string, bool) {
		return m.status(), m.status() == "stopping"
	})
	m.resume()

	m.cluster.AwaitHistory(2*waitTimeout, m.UID+": became a standby from a base backup")
	m.AwaitLog(waitTimeout, m.mark, "old data directory removed")
}

// Without the WAL since the divergence, rewound data never becomes consistent.
func TestRewoundDataThatLacksWALIsReplacedBeforeTheReadyTimeout(t *testing.T) {
	t.Parallel()
	c, old, successor := killDivergedMaster(t)
	c.Patch(`{"dbWaitReadyTimeout": "1h", "pgParameters": {"wal_keep_size": "0"}}`)
	successor.SQL().AwaitQuery(waitTimeout, "show wal_keep_size", "0")
	successor.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots", "0")
	for range 3 {
		successor.SQL().Query("select pg_switch_wal()")
		successor.SQL().Query("checkpoint")
	}

	mark := old.Mark()
	old.Start()
	old.AwaitLog(waitTimeout, mark, "pg_rewind has discarded")
	old.AwaitLog(waitTimeout, mark, "has already been removed")
	c.AwaitHistory(2*waitTimeout, old.UID+": became a standby from a base backup")
}

// The shutdown checkpoint of a replaced master removes WAL that pg_rewind reads, unless its retention slot holds that
// WAL. If it is not archived yet, the keeper moves it into the backlog nevertheless, and leaves copies only
// within wal_keep_size of the last checkpoint, and only if there is room.
func TestRewindOfARunningMasterDependsOnRetainedWAL(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		limit       int
		archiveMode string
		want        []string
	}{
		"removed":    {0, "off", []string{"could not find previous WAL record", "keeping the old data directory"}},
		"retained":   {512, "off", []string{"pg_rewind succeeded"}},
		"unarchived": {512, "on", []string{"could not find previous WAL record", "keeping the old data directory"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			parameters := harness.Parameters(map[string]string{
				"max_wal_size": "256MB", "wal_keep_size": "32MB", "archive_mode": tt.archiveMode, "archive_command": "false",
			})
			c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
				"usePgrewind": true, "maxStandbyLag": 1 << 30, "maxRetainedWal": tt.limit, "pgParameters": parameters,
			})})
			old, successor := pair(c)
			if tt.limit > 0 {
				awaitReleased(old, successor)
			}
			old.SQL().Query("create table rows (n int)")
			old.SQL().Query("checkpoint")
			for n := range 5 {
				old.SQL().Query(insert(n))
				old.SQL().Query("select pg_switch_wal()")
			}
			old.SQL().Query(insert(5))
			c.AwaitCaughtUp(waitTimeout, old, successor)

			mark := old.Mark()
			old.Freeze()
			c.AwaitMaster(2*waitTimeout, successor)
			old.Resume()
			for _, line := range tt.want {
				old.AwaitLog(2*waitTimeout, mark, line)
			}
			old.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery(), count(*) from rows", "true|6")
		})
	}
}

// pg_rewind's session is idle while it reads the target, which takes longer than this timeout.
func TestRewindOutlastsIdleSessionTimeout(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 14 {
		// Job all runs this.
		t.Skip("this version has no idle_session_timeout")
	}
	c, old, successor := killDivergedMaster(t)
	const noTimeout = "options='-c idle_session_timeout=0'"
	patchParameters(t, c, map[string]any{"idle_session_timeout": "1ms"})
	successor.SQL().With(noTimeout).AwaitQuery(waitTimeout,
		"select setting from pg_file_settings where name = 'idle_session_timeout'", "1ms")

	mark := old.Mark()
	old.Start()
	old.SQL().With(noTimeout).AwaitQuery(2*waitTimeout, "select pg_is_in_recovery(), count(*) from rows", "true|0")
	old.AwaitLog(waitTimeout, mark, "pg_rewind succeeded")
	if old.Logged(mark, "pg_basebackup") {
		t.Errorf("the former master has taken a base backup:\n%s", old.Log()[mark:])
	}
}

package monitor

import (
	"testing"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

type observation = postgresql.Observation

func TestOnlyNewPositionsAreProgress(t *testing.T) {
	starting := func(segment string) observation {
		return observation{RecoverySegment: segment}
	}
	reading := func(pid int, segment string, kiB uint64) observation {
		o := observation{PID: pid, RecoverySegment: segment}
		o.Activity.Startup.IO = kiB << 10
		return o
	}
	scanning := func(pid int, file string) observation {
		return observation{PID: pid, RecoveryScan: file}
	}
	afterCrash := func(r observation) observation {
		r.SharedMemory = "new"
		return r
	}
	replayed := func(position wal.LSN) observation {
		return observation{Queried: true, Replayed: position}
	}

	for _, tt := range []struct {
		name    string
		waiters int
		reports []observation
		want    uint64
	}{
		{"crash recovery", 0, []observation{starting("1"), starting("1"), starting("2")}, 2},
		{"recovery that starts again", 0, []observation{starting("2"), starting(""), starting("1"), starting("2")}, 1},
		{"replay within a segment", 0, []observation{reading(1, "1", 8), reading(1, "1", 16), reading(1, "1", 24)}, 3},
		{"replay that hangs", 0, []observation{reading(1, "1", 8), reading(1, "1", 8), reading(1, "1", 9)}, 1},
		{"polling for WAL", 0, []observation{reading(1, "1", 8), reading(1, "", 0), reading(1, "1", 80)}, 1},
		{
			"replay that starts a segment again", 0,
			[]observation{reading(1, "1", 8), reading(1, "1", 24), reading(2, "1", 8), reading(2, "1", 24)}, 2,
		},
		{
			"replay that continues after a scan", 0,
			[]observation{reading(1, "1", 8), reading(1, "1", 80), reading(1, "", 0), reading(1, "1", 88), reading(1, "1", 96)},
			3,
		},
		{"fsync", 0, []observation{scanning(1, "b"), scanning(1, "a"), scanning(1, ""), scanning(1, "a")}, 2},
		{"fsync that starts again", 0, []observation{scanning(1, "a"), scanning(2, "b"), scanning(3, "c")}, 1},
		{"fsync that the same postmaster starts again", 0, []observation{scanning(1, "a"), afterCrash(scanning(1, "b"))}, 1},
		{"fsync after a later crash", 0, []observation{scanning(1, "a"), replayed(1), scanning(2, "a")}, 2},
		{"promotion", 1, []observation{replayed(1), replayed(2), replayed(2)}, 2},
		{"standby in service", 0, []observation{replayed(1), replayed(2)}, 0},
	} {
		tracker := progressTracker{waiters: tt.waiters}
		for _, r := range tt.reports {
			tracker.observe(r)
		}
		if tracker.count != tt.want {
			t.Errorf("%s: progress = %d, want %d", tt.name, tracker.count, tt.want)
		}
	}
}

func TestEndOfRecoveryCheckpointIsProgress(t *testing.T) {
	var tracker progressTracker
	for i, tt := range []struct {
		dir  postgresql.DataDirStatus
		want uint64
	}{
		{postgresql.DataDirStatus{Activity: postgresql.Activity{CheckpointerWrote: 5 << 20}}, 1},
		{postgresql.DataDirStatus{Activity: postgresql.Activity{CheckpointerWrote: 9 << 20}}, 2},
		{postgresql.DataDirStatus{}, 2}, // it has failed, and starts again
		{postgresql.DataDirStatus{Activity: postgresql.Activity{CheckpointerWrote: 9 << 20}}, 2},
		{postgresql.DataDirStatus{Activity: postgresql.Activity{CheckpointerWrote: 12 << 20}, RunsRestoreCommand: true}, 2},
	} {
		if tracker.observe(observation{DataDirStatus: tt.dir}); tracker.count != tt.want {
			t.Errorf("report %d: progress = %d, want %d", i, tracker.count, tt.want)
		}
	}
}

func TestRewrittenDataAdvancesBelowEarlierPositions(t *testing.T) {
	var m Monitor
	replay := func(position wal.LSN) uint64 {
		m.progress.observe(observation{Queried: true, Replayed: position})
		return m.progress.count
	}
	m.addWaiters(1)
	before := replay(100)
	m.Record(Rewriting{})
	if got := replay(50); got != before+1 {
		t.Errorf("progress = %d, want %d", got, before+1)
	}
}

// protocol.md K21.
func TestReplayIsStuckOnlyWithoutIOAndWithoutASession(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*observation) // lasts from the second observation on
		want   bool
	}{
		{"nothing changes", func(*observation) {}, true},
		{"less than a page is read", func(r *observation) { r.Activity.Startup.IO += postgresql.PageSize - 1 }, true},
		{"a page is read", func(r *observation) { r.Activity.Startup.IO += postgresql.PageSize }, false},
		{"a file is flushed", func(r *observation) { r.Activity.Startup.Works = true }, false},
		{"the next segment is opened", func(r *observation) { r.RecoverySegment = "2" }, false},
		{"the end of the WAL is reached", func(r *observation) { r.RecoverySegment = "" }, false},
		{"the server restarts", func(r *observation) { r.PID++ }, false},
		{"the standby hangs", func(r *observation) { r.LockedWithoutReceiver, r.StandbyHangs = false, true }, true},
		{"the lock is released", func(r *observation) { r.LockedWithoutReceiver = false }, false},
	} {
		var tracker stuckReplayTracker
		r := observation{PID: 1, RecoverySegment: "1"}
		r.LockedWithoutReceiver = true
		start := mono.Now()
		observeAfter := func(elapsed time.Duration) bool {
			r.At = start.Add(elapsed)
			return tracker.observe(r)
		}

		observeAfter(0)
		tt.change(&r)
		if observeAfter(stuckReplayDelay - time.Millisecond) {
			t.Errorf("%s: replay is stuck before the delay has passed", tt.name)
		}
		if got := observeAfter(stuckReplayDelay); got != tt.want {
			t.Errorf("%s: stuck = %t, want %t", tt.name, got, tt.want)
		}
	}
}

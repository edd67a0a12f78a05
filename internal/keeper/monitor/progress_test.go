package monitor

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

func TestOnlyNewPositionsAreProgress(t *testing.T) {
	starting := func(segment string) Report {
		return Report{DataDir: postgresql.DataDirStatus{RecoverySegment: segment}}
	}
	replayed := func(position wal.LSN) Report { return Report{Sample: &postgresql.Sample{Replayed: position}} }

	for _, tt := range []struct {
		name    string
		waiters int
		reports []Report
		want    uint64
	}{
		{"crash recovery", 0, []Report{starting("1"), starting("1"), starting("2")}, 2},
		{"recovery that starts again", 0, []Report{starting("2"), starting(""), starting("1"), starting("2")}, 1},
		{"promotion", 1, []Report{replayed(1), replayed(2), replayed(2)}, 2},
		{"standby in service", 0, []Report{replayed(1), replayed(2)}, 0},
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

func TestRestoreCommandHangsOnlyWhileNothingAdvances(t *testing.T) {
	at := func(seconds time.Duration) mono.Time { return mono.Time(0).Add(seconds * time.Second) }
	running := &postgresql.Sample{ReplayWait: cluster.WaitsForCommand}

	var tracker archiveTracker
	for _, tt := range []struct {
		report Report
		want   time.Duration
	}{
		{Report{At: at(1), Sample: running}, 0},
		{Report{At: at(3), Sample: running}, 2 * time.Second},
		{Report{At: at(5), Sample: running, AdvancedAt: at(4)}, time.Second},
		{Report{At: at(6), Sample: &postgresql.Sample{}}, 0},
		{Report{At: at(9), Sample: running}, 0},
	} {
		if got, _ := tracker.observe(tt.report); got != tt.want {
			t.Errorf("at %v: the command has run for %s, want %s", tt.report.At, got, tt.want)
		}
	}
}

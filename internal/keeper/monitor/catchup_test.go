package monitor

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

func TestStandbyIsBehindByTimeAndNotByBytes(t *testing.T) {
	const start = 1 << 40
	for _, tt := range []struct {
		name           string
		bytesPerSecond float64
		interval       time.Duration
		flushDelay     time.Duration
		backlog        wal.LSN
		remoteApply    bool
		want           bool
	}{
		{name: "idle"},
		{name: "idle, with a small backlog", backlog: 100, want: true},
		{name: "a large lag that takes little time", bytesPerSecond: 500e6, flushDelay: 800 * time.Millisecond},
		{name: "a small lag that takes long", bytesPerSecond: 1000, flushDelay: 1100 * time.Millisecond, want: true},
		{
			name: "late samples prove nothing", bytesPerSecond: 1000, interval: 5 * time.Second, flushDelay: 2 * time.Second,
			want: true,
		},
		{name: "commits would wait for its replay", remoteApply: true, want: true},
	} {
		db := &cluster.DB{Spec: &cluster.DBSpec{SynchronousReplication: true, Followers: []string{"db2", "absent"}}}
		positionAt := func(d time.Duration) wal.LSN { return start + wal.LSN(tt.bytesPerSecond*d.Seconds()) }

		var tracker catchUpTracker
		var behind []string
		for i := range 10 {
			elapsed := time.Minute + time.Duration(i)*max(tt.interval, catchUpPollInterval)
			now := mono.Time(0).Add(elapsed)
			row := postgresql.ReplicationRow{Slot: "stolon_db2", Flush: positionAt(elapsed-tt.flushDelay) - tt.backlog}
			sample := postgresql.Sample{Primary: true, Position: positionAt(elapsed), Standbys: []postgresql.ReplicationRow{row}}
			if tt.remoteApply {
				sample.FileParameters = map[string]string{"synchronous_commit": "remote_apply"}
			}
			behind = tracker.observe(postgresql.Observation{Began: now, At: now, Queried: true, Sample: sample}, db)
		}
		if slices.Contains(behind, "db2") != tt.want || !slices.Contains(behind, "absent") {
			t.Errorf("%s: behind are %q, want the absent standby, and db2: %t", tt.name, behind, tt.want)
		}
	}
}

// A standby that has confirmed all WAL from before a burst may still need long for the burst.
func TestStandbyIsBehindRightAfterABurst(t *testing.T) {
	const start, mb = 1 << 40, 1 << 20
	for name, tt := range map[string]struct {
		written wal.LSN   // after the first sample
		flushed []wal.LSN // in each sample; 0 while the standby is not connected
		want    bool
	}{
		"a slow standby":             {40 * mb, []wal.LSN{start, start + mb, start + 2*mb}, true},
		"it has only just connected": {40 * mb, []wal.LSN{0, 0, start + 2*mb}, true},
		"a fast standby":             {40 * mb, []wal.LSN{start, start + 15*mb, start + 30*mb}, false},
		"a commit is on its way":     {100, []wal.LSN{start, start, start}, false},
	} {
		db := &cluster.DB{Spec: &cluster.DBSpec{SynchronousReplication: true, Followers: []string{"db2"}}}
		var tracker catchUpTracker
		var behind []string
		for i, flushed := range tt.flushed {
			now := mono.Time(0).Add(time.Minute + time.Duration(i)*catchUpPollInterval)
			sample := postgresql.Sample{Primary: true, Position: start + wal.LSN(min(i, 1))*tt.written}
			if flushed != 0 {
				sample.Standbys = []postgresql.ReplicationRow{{Slot: "stolon_db2", Flush: flushed}}
			}
			behind = tracker.observe(postgresql.Observation{Began: now, At: now, Queried: true, Sample: sample}, db)
		}
		if got := slices.Contains(behind, "db2"); got != tt.want {
			t.Errorf("%s: behind = %t, want %t", name, got, tt.want)
		}
	}
}

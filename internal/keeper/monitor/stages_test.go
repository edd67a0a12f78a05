package monitor

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

type sample = postgresql.Sample

// run observes one sample per second, from second 0 to second last, and returns the final stages.
func run(last int, at func(second int) sample) (stages cluster.Stages) {
	var tracker stageTracker
	for second := range last + 1 {
		s := at(second)
		tracker, stages = tracker.Observe(&s, mono.Time(1).Add(time.Duration(second)*time.Second))
	}
	return stages
}

// primary returns a primary at position 1000 whose standby "a" has flushed that position.
func primary(flushed wal.LSN) sample {
	return sample{Primary: true, Position: 1000, SegmentSize: 16, Standbys: []postgresql.ReplicationRow{
		{ApplicationName: conf.ApplicationName("a"), Slot: conf.SlotName("a"), State: "streaming", Flush: flushed, PID: 1},
	}}
}

func TestStandbyStallsOnlyWithABacklogThatDoesNotMove(t *testing.T) {
	until := func(second int, before, after wal.LSN) func(int) sample {
		return func(now int) sample {
			if now < second {
				return primary(before)
			}
			return primary(after)
		}
	}
	for _, tt := range []struct {
		name string
		last int
		at   func(int) sample
		want cluster.StageState
	}{
		{"no backlog", 60, until(0, 0, 1000), cluster.Steady},
		{"slow", 60, func(second int) sample { return primary(wal.LSN(second + 1)) }, cluster.Steady},
		{"idle time before the backlog doesn't count", 61, until(60, 1000, 900), cluster.Steady},
		{"two seconds", 62, until(60, 1000, 900), cluster.Stalled},
		{"has moved again", 11, until(3, 900, 1000), cluster.Resumed},
		{"ten seconds later", 12, until(3, 900, 1000), cluster.Steady},
		{"has reconnected", 3, func(second int) sample {
			s := primary(900)
			s.Standbys[0].PID += second / 3
			return s
		}, cluster.Steady},
	} {
		if got := run(tt.last, tt.at).Flush("a"); got.State != tt.want {
			t.Errorf("%s: got %+v, want the state %q", tt.name, got, tt.want)
		}
	}
}

func TestAwaitedStandbyStallsEarlyOnlyIfAnotherKeepsUp(t *testing.T) {
	// The synchronous standby a has lacked the primary's last WAL since second 20, and b has it.
	overtaken := func(second int) sample {
		s := primary(1000)
		s.Standbys[0].SyncState = "sync"
		s.Standbys = append(s.Standbys, postgresql.ReplicationRow{
			ApplicationName: conf.ApplicationName("b"), Slot: conf.SlotName("b"), State: "streaming", Flush: 1000, PID: 2,
		})
		if second >= 20 {
			s.Position, s.Standbys[1].Flush, s.CommitWait = 2000, 2000, time.Second
		}
		return s
	}
	bLags := func(from, to int) func(int, *sample) {
		return func(second int, s *sample) {
			if second >= from && second <= to {
				s.Standbys[1].Flush = 900
			}
		}
	}
	for _, tt := range []struct {
		name string
		edit func(second int, s *sample)
		want cluster.StageState
	}{
		{"b has the WAL", func(int, *sample) {}, cluster.Stalled},
		{"b was delayed long ago", bLags(1, 2), cluster.Stalled},
		{"b was delayed lately", bLags(14, 15), cluster.Steady},
		{"b lacks the WAL too", bLags(20, 21), cluster.Steady},
		{"no commit waits", func(_ int, s *sample) { s.CommitWait = 0 }, cluster.Steady},
		{"a is not synchronous", func(_ int, s *sample) { s.Standbys[0].SyncState = "async" }, cluster.Steady},
	} {
		got := run(21, func(second int) sample {
			s := overtaken(second)
			tt.edit(second, &s)
			return s
		}).Flush("a")
		if got.State != tt.want || got.Idle != time.Second {
			t.Errorf("%s: got %+v, want the state %q after a second", tt.name, got, tt.want)
		}
	}
}

func TestFlushStageHasTheRatesOfBothEnds(t *testing.T) {
	got := run(10, func(second int) sample {
		s := primary(wal.LSN(500 + 100*second))
		s.Position += wal.LSN(300 * second)
		return s
	}).Flush("a")
	if got.Rate != 100 || got.Inflow != 300 {
		t.Errorf("got %+v, want a rate of 100 and an inflow of 300", got)
	}

	got = run(22, func(second int) sample {
		s := primary(wal.LSN(500 + 100*second))
		s.Position += wal.LSN(300 * min(second, 10))
		return s
	}).Flush("a")
	if got.Backlog == 0 || got.Inflow != 0 {
		t.Errorf("got %+v after the bulk job, want a backlog and no inflow", got)
	}
}

func TestStalledStagesNameTheirCause(t *testing.T) {
	const last = 60
	streaming := map[string]string{"primary_conninfo": "host=m"}
	stalled := func(s cluster.Stage) cluster.Stage {
		s.State, s.Idle = cluster.Stalled, last*time.Second
		return s
	}
	for _, tt := range []struct {
		name   string
		sample sample
		want   cluster.Stage // without State and Idle; zero if nothing stalls
	}{
		{"idle primary", primary(1000), cluster.Stage{}},
		{
			"synchronous standby is disconnected",
			sample{Primary: true, Position: 9, SyncNames: conf.ApplicationName("a")},
			cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "a"},
		},
		{
			"placeholder",
			sample{Primary: true, Position: 9, SyncNames: conf.FakeStandby},
			cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby},
		},
		{
			"remote_apply",
			sample{
				Primary: true, Position: 9, SyncNames: conf.ApplicationName("a"),
				FileParameters: map[string]string{"synchronous_commit": "remote_apply"},
				Standbys: []postgresql.ReplicationRow{
					{ApplicationName: conf.ApplicationName("a"), State: "streaming", Flush: 9, Replay: 5},
				},
			},
			cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "a", Backlog: 4, AwaitsReplay: true},
		},
		{
			"disk",
			sample{Primary: true, AwaitsDisk: true},
			cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForDisk},
		},
		{
			"read-only",
			sample{Primary: true, Wraparound: true},
			cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.Wraparound},
		},
		{
			"archive",
			sample{Primary: true, Unarchived: 2, SegmentSize: 16, ArchivingFails: true},
			cluster.Stage{Kind: cluster.StageArchive, Backlog: 32, Cause: cluster.CommandFails, Command: "archive_command"},
		},
		{"standby without an upstream", sample{AwaitsWAL: true}, cluster.Stage{}},
		{"incomplete record", sample{ReceiverUp: true, AwaitsWAL: true, Position: 9}, cluster.Stage{}},
		{"delayed standby", sample{ReceiverUp: true, Position: 9, ReplayWait: cluster.ReplayDelayed}, cluster.Stage{}},
		{
			"no receiver",
			sample{FileParameters: streaming},
			cluster.Stage{Kind: cluster.StageReceive, Cause: cluster.WaitsForUpstream},
		},
		{
			"silent receiver",
			sample{FileParameters: streaming, ReceiverUp: true, ReceiverSilent: true},
			cluster.Stage{Kind: cluster.StageReceive, Cause: cluster.WaitsForUpstream},
		},
		{
			"restore_command",
			sample{FileParameters: streaming, ReplayWait: cluster.WaitsForCommand, ReplayCommand: "restore_command"},
			cluster.Stage{Kind: cluster.StageReceive, Cause: cluster.WaitsForCommand, Command: "restore_command"},
		},
		{
			"restore_command as the only source",
			sample{ReplayWait: cluster.WaitsForCommand, ReplayCommand: "restore_command"},
			cluster.Stage{Kind: cluster.StageReceive, Cause: cluster.WaitsForCommand, Command: "restore_command"},
		},
		{
			"conflict",
			sample{ReceiverUp: true, Position: 9, ReplayWait: cluster.ReplayConflict},
			cluster.Stage{Kind: cluster.StageReplay, Backlog: 9, Cause: cluster.ReplayConflict},
		},
	} {
		var want cluster.Stages
		if tt.want.Kind != "" {
			want = cluster.Stages{stalled(tt.want)}
		}
		got := run(last, func(int) sample { return tt.sample })
		got = slices.DeleteFunc(got, func(s cluster.Stage) bool { return s.State == cluster.Steady })
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, want)
		}
	}
}

func TestCommitsStallIfTheyWaitLongAlthoughWALAdvances(t *testing.T) {
	waiting := func(wait func(second int) time.Duration) cluster.StageState {
		return run(10, func(second int) sample {
			return sample{Primary: true, Position: wal.LSN(second + 1), CommitWait: wait(second)}
		}).Get(cluster.StageCommit).State
	}
	if got := waiting(func(int) time.Duration { return 20 * time.Second }); got != cluster.Stalled {
		t.Errorf("every commit waits 20 s: got %q, want stalled", got)
	}
	longStatement := func(second int) time.Duration { return time.Millisecond + time.Duration(second/10)*time.Hour }
	if got := waiting(longStatement); got != cluster.Steady {
		t.Errorf("a long statement has just begun to commit: got %q, want steady", got)
	}
}

// Each sample catches the commit of another long statement. On a saturated disk that is the rule, because the samples
// and the commits wait for the same flush.
func TestCommitsDoNotStallIfEachSampleShowsAnotherOne(t *testing.T) {
	for _, tt := range []struct {
		name      string
		replayLag int // in samples
		want      cluster.StageState
	}{
		{"the standby has replayed the previous sample's WAL", 1, cluster.Steady},
		{"it hasn't, so a session with remote_apply may still wait", 2, cluster.Stalled},
	} {
		got := run(10, func(second int) sample {
			s := primary(wal.LSN(99 + second))
			s.Position = wal.LSN(100 + second)
			s.Standbys[0].Replay = wal.LSN(100 + second - tt.replayLag)
			s.SyncNames = conf.SyncNames([]string{"a"}, nil)
			s.CommitWait = time.Minute
			return s
		}).Get(cluster.StageCommit)
		if got.State != tt.want {
			t.Errorf("%s: got %+v, want the state %q", tt.name, got, tt.want)
		}
	}
}

func TestStandbyIsNotBlamedForThePrimarysSlowFlush(t *testing.T) {
	flushEndsAt := func(end int) func(int) sample {
		return func(second int) sample {
			s := primary(1000)
			s.SyncNames = conf.SyncNames([]string{"a"}, nil)
			s.AwaitsDisk = true
			if second >= end {
				s.Position = 2000
			}
			return s
		}
	}
	if got := run(20, flushEndsAt(20)).Get(cluster.StageCommit); got.State == cluster.Stalled {
		t.Errorf("the flush has just ended: got %+v, want no stall", got)
	}
	got := run(20, flushEndsAt(15)).Get(cluster.StageCommit)
	if got.State != cluster.Stalled || got.Cause != cluster.WaitsForStandby {
		t.Errorf("the standby has confirmed nothing for 5 s since the flush: got %+v, want a stall for it", got)
	}
}

func TestRateIsMeasuredWhileThereIsWork(t *testing.T) {
	got := run(20, func(second int) sample {
		if second < 10 {
			return sample{ReceiverUp: true, AwaitsWAL: true}
		}
		return sample{ReceiverUp: true, Position: 5000, Replayed: wal.LSN(100 * (second - 10))}
	}).Get(cluster.StageReplay)
	if got.Rate != 100 || got.Backlog != 4000 {
		t.Errorf("got %+v, want 100 bytes per second and a backlog of 4000", got)
	}
}

func TestFlushStageSaysHowLongItsWALWasNotSent(t *testing.T) {
	got := run(10, func(second int) sample {
		s := primary(500)
		s.Standbys[0].Sent = 500
		if second >= 7 {
			s.Standbys[0].Sent = s.Position
		}
		return s
	}).Flush("a")
	if got.Idle != 10*time.Second || got.Unsent != 6*time.Second {
		t.Errorf("got %+v, want 10 s without progress, of which 6 s without sent WAL", got)
	}
}

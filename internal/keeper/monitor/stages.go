package monitor

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/stall"
)

// stageTracker measures the stages through which the WAL of one server passes: the backlog of each, when the stage last
// advanced, and what it waits for. stageReadings defines work and progress for each stage. The zero value has seen no
// sample.
type stageTracker struct {
	at       mono.Time // of the last sample
	position wal.LSN   // in the last sample
	history  map[stageID]stageHistory
	// commitWait is how long the oldest commit had waited for a standby, as far as the samples prove that.
	commitWait time.Duration
	// awaited is the primary's position in the last sample if a commit was waiting for a standby then, and otherwise 0.
	awaited wal.LSN
}

// stageID distinguishes the stages of an instance. A new WAL sender starts a new StageFlush.
type stageID struct {
	kind      cluster.StageKind
	senderPID int
}

// stageHistory is the past of one stage.
type stageHistory struct {
	meter     stall.Meter[uint64]
	busy      bool               // in the last reading
	cause     cluster.StallCause // in the last reading
	stalledAt mono.Time          // when it was last seen stalled; zero if never
	unsentAt  mono.Time          // when a reading last had isUnsent; zero if never
	delayedAt mono.Time          // when it was last seen without progress for cluster.EarlyStallTimeout; zero if never

	// busySince is when the stage got work, and busyFrom its position at that time.
	busySince mono.Time
	busyFrom  uint64
	inflow    inflow
}

// inflow measures cluster.Stage.Inflow. Each interval has its own result, so that it soon shows the end of a bulk job.
type inflow struct {
	began mono.Time
	from  wal.LSN
	rate  uint64 // of the last complete interval
}

// observe returns the measurement after WAL has arrived up to end.
func (f inflow) observe(end wal.LSN, now mono.Time) inflow {
	const interval = 5 * time.Second
	elapsed := now.Sub(f.began)
	if elapsed < interval {
		return f
	}
	return inflow{began: now, from: end, rate: uint64(float64(wal.Lag(f.from, end)) / elapsed.Seconds())}
}

// Observe returns the tracker after a sample that was taken at now, and the stages to publish.
func (t stageTracker) Observe(s *postgresql.Sample, now mono.Time) (stageTracker, cluster.Stages) {
	next := stageTracker{at: now, position: s.Position, history: map[stageID]stageHistory{}}
	if s.CommitWait > 0 {
		next.awaited = s.Position
	}
	if t.commitMayStillWait(s) {
		// Sample.CommitWait is the age of the statement, which may have run for long before its commit. So the wait counts
		// only for as long as consecutive samples have shown it.
		next.commitWait = min(s.CommitWait, t.commitWait+now.Sub(t.at))
	}

	var stages cluster.Stages
	readings := stageReadings(s, next.commitWait)
	for _, r := range readings {
		timeout := r.stage.Kind.StallTimeout()
		if r.isAwaited && t.isOvertaken(r, readings, now) {
			timeout = cluster.EarlyStallTimeout
		}
		h, stage := t.history[r.id()].update(r, now, timeout)
		next.history[r.id()] = h
		if r.busy || stage.State != cluster.Steady {
			stages = append(stages, stage)
		}
	}
	return next, stages
}

// isOvertaken reports whether another standby is ahead of the one in r, and keeps up. If a saturated disk or link
// delays all of them in turn, none does.
func (t stageTracker) isOvertaken(r stageReading, readings []stageReading, now mono.Time) bool {
	return slices.ContainsFunc(readings, func(other stageReading) bool {
		isAhead := other.position > r.position && other.position >= uint64(t.position)
		wasDelayed := isRecent(t.history[other.id()].delayedAt, now)
		return other.stage.Kind == cluster.StageFlush && isAhead && !wasDelayed
	})
}

// isRecent reports whether an event is less than cluster.SteadyAfter ago. A zero time means that there was none.
func isRecent(at, now mono.Time) bool { return !at.IsZero() && now.Sub(at) < cluster.SteadyAfter }

// commitMayStillWait reports whether a commit that waited in the last sample can be among those that wait in s. It
// can't if the synchronous standbys have replayed all WAL of that time.
func (t stageTracker) commitMayStillWait(s *postgresql.Sample) bool {
	_, replayed := slowestSyncStandby(s, replayPosition)
	isConfirmed := s.SyncNames != "" && replayed >= t.awaited
	return t.awaited != 0 && !isConfirmed
}

// update returns the history after a reading, and the measurement. Time counts from the first sample that
// shows work, because the work may have arrived just before that sample.
func (h stageHistory) update(r stageReading, now mono.Time, timeout time.Duration) (stageHistory, cluster.Stage) {
	wasIdle, end := !h.busy, wal.LSN(r.position+r.stage.Backlog)
	if wasIdle || r.position < h.meter.Position() {
		h.busySince = now
		h.busyFrom = r.position
		h.inflow = inflow{began: now, from: end}
	}
	h.inflow = h.inflow.observe(end, now)

	waitsOnPurpose := r.stage.Cause == cluster.ReplayDelayed // the operator has configured that, so it is never a stall
	// When a primary's flush ends, the position becomes that of the standbys, which have yet to receive this WAL.
	wasFlushed := h.cause == cluster.WaitsForDisk && r.stage.Cause == cluster.WaitsForStandby
	advanced := wasIdle || waitsOnPurpose || wasFlushed
	h.meter.Observe(now, stall.Reading[uint64]{Position: r.position, Advanced: advanced}, stall.Limits{})
	h.busy = r.busy
	h.cause = r.stage.Cause
	if r.isUnsent {
		h.unsentAt = now
	}

	stage := cluster.Stage{Kind: r.stage.Kind, DB: r.stage.DB}
	if r.busy {
		stage = r.stage
		stage.Idle = max(stage.Idle, h.meter.Quiet())
		if elapsed := now.Sub(h.busySince); elapsed >= time.Second {
			stage.Rate = uint64(float64(r.position-h.busyFrom) / elapsed.Seconds())
		}
		if stage.Kind == cluster.StageFlush {
			stage.Inflow = h.inflow.rate
			stage.Unsent = max(0, stage.Idle-now.Sub(h.unsentAt))
		}
	}
	if stage.Idle >= cluster.EarlyStallTimeout {
		h.delayedAt = now
	}

	// A stall that was recognized early lasts until the standby advances, although the commits may stop waiting for it.
	staysStalled := stage.Kind == cluster.StageFlush && !h.stalledAt.IsZero() && now.Sub(h.stalledAt) < stage.Idle
	switch {
	case stage.Idle >= timeout, staysStalled:
		stage.State = cluster.Stalled
		h.stalledAt = now
	case isRecent(h.stalledAt, now):
		stage.State = cluster.Resumed
	}
	return h, stage
}

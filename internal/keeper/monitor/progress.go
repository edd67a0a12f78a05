package monitor

import (
	"context"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// Timeouts count time without progress. convergenceTimeout, initTimeout, syncTimeout and dbWaitReadyTimeout start again
// when a base backup, restore, recovery (with its initial fsync, file by file, and its final checkpoint) or promotion
// advances. So does the failInterval of a recovering master, unless a standby is in sync: a failover then loses
// nothing, and is faster. Progress extends no lease, drain, switchover or other failInterval. Why: the next attempt
// would have more to do.

// progressTracker detects that recovery advances. Only a position beyond all earlier ones counts, so that a recovery
// that keeps failing and starting again doesn't.
type progressTracker struct {
	dbUID    string
	segment  string // the highest since the instance last accepted connections
	written  uint64 // likewise, of DataDirStatus.CheckpointedMiB
	replayed wal.LSN
	scan     scanTracker

	advancedAt mono.Time
	waiters    int    // calls of WhileAdvancing
	count      uint64 // Observation.Progress
}

// observe returns Observation.AdvancedAt.
func (p *progressTracker) observe(r postgresql.Observation) mono.Time {
	if r.DBUID != p.dbUID {
		p.dbUID = r.DBUID
		p.segment, p.replayed = "", 0
		p.written = 0
		p.scan = scanTracker{}
	}

	// Recovery ends with a checkpoint. A restartpoint must not hide a restore_command that hangs.
	checkpointing := r.CheckpointedMiB > p.written && !r.RunsRestoreCommand
	scanning := p.scan.advances(r.DataDirStatus)
	advanced := r.RecoverySegment > p.segment || checkpointing || scanning
	p.written = max(p.written, r.CheckpointedMiB)
	p.segment = max(p.segment, r.RecoverySegment)
	if r.HasSample() {
		advanced = r.IsStandby() && r.Replayed > p.replayed
		p.segment = ""
		p.written = 0
		p.scan = scanTracker{}
		p.replayed = max(p.replayed, r.Replayed)
	}

	if advanced {
		p.advancedAt = r.At
	}
	// The replay of a standby that is in service says nothing about what its keeper has yet to do.
	if advanced && (p.waiters > 0 || !r.HasSample()) {
		p.count++
	}
	return p.advancedAt
}

// scanTracker orders the values of DataDirStatus.RecoveryScan, by counting how many each postmaster has shown.
type scanTracker struct {
	pid              int
	position         string
	positionsSeen    int // of that postmaster
	maxPositionsSeen int // of any postmaster
}

// advances reports whether a scan has come further than all earlier ones.
func (s *scanTracker) advances(dir postgresql.DataDirStatus) bool {
	if dir.PID != s.pid {
		*s = scanTracker{pid: dir.PID, maxPositionsSeen: s.maxPositionsSeen}
	}
	if dir.RecoveryScan == "" || dir.RecoveryScan == s.position {
		return false
	}

	s.position = dir.RecoveryScan
	s.positionsSeen++
	further := s.positionsSeen > s.maxPositionsSeen
	s.maxPositionsSeen = max(s.maxPositionsSeen, s.positionsSeen)
	return further
}

// WhileAdvancing calls wait with a context that ends after the timeout, and calls it again as long as recovery has
// advanced within the last timeout. It returns the result of the last call. A timeout of 0 means no limit.
func (m *Monitor) WhileAdvancing(ctx context.Context, timeout time.Duration, wait func(context.Context) error) error {
	m.addWaiters(1)
	defer m.addWaiters(-1)

	for remaining := timeout; ; {
		attemptCtx, cancel := mono.WithTimeout(ctx, remaining)
		err := wait(attemptCtx)
		expired := attemptCtx.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !expired {
			return err
		}

		advancedAt := m.Observation().AdvancedAt
		if remaining = timeout - m.clock.Since(advancedAt); advancedAt.IsZero() || remaining <= 0 {
			return err
		}
	}
}

func (m *Monitor) addWaiters(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress.waiters += n
}

package monitor

import (
	"context"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// progressTracker detects that recovery advances. Only a position beyond all earlier positions counts, so a recovery
// that keeps failing and starting again makes no progress.
type progressTracker struct {
	dbUID    string
	segments segmentTracker // the replay since the instance last accepted connections
	written  uint64         // the highest DataDirStatus.CheckpointedMiB since then
	replayed wal.LSN
	scan     scanTracker

	advancedAt mono.Time
	waitsSince mono.Time // see lacksWAL; zero if recovery doesn't wait
	waiters    int       // the number of calls of WhileAdvancing in progress
	count      uint64    // Observation.Progress
}

// observe records an observation, and returns when recovery last advanced.
func (p *progressTracker) observe(r postgresql.Observation) mono.Time {
	if r.DBUID != p.dbUID {
		p.dbUID = r.DBUID
		p.forgetPositions()
	}

	// Recovery ends with a checkpoint. A restartpoint must not hide a restore_command that hangs.
	checkpointing := r.CheckpointedMiB > p.written && !r.RunsRestoreCommand
	scanning := p.scan.advances(r.DataDirStatus)
	replaying := p.segments.advances(r.DataDirStatus)
	advanced := replaying || checkpointing || scanning
	p.written = max(p.written, r.CheckpointedMiB)
	if r.HasSample() {
		advanced = r.IsStandby() && r.Replayed > p.replayed
		p.segments = segmentTracker{}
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

// lackOfWALDelay is how long a recovery must wait for WAL before that is reported. A standby that is consistent has a
// sample much earlier, even if it awaits a snapshot.
const lackOfWALDelay = 5 * time.Second

// lacksWAL reports whether a recovery that accepts no connections has waited for WAL for lackOfWALDelay. The
// observation must have been passed to observe.
func (p *progressTracker) lacksWAL(r postgresql.Observation) bool {
	if r.AwaitedSegment == "" || !r.StandbySignal || r.HasSample() {
		p.waitsSince = 0
		return false
	}
	if p.waitsSince.IsZero() {
		p.waitsSince = r.At
	}
	return r.At.Sub(max(p.waitsSince, p.advancedAt)) >= lackOfWALDelay
}

// stuckReplayDelay is how long replay must have done no I/O before it counts as stuck.
const stuckReplayDelay = 5 * time.Second

// stuckReplayTracker determines Observation.ReplayStuck. A recovery that has reached the end of its WAL has no segment
// open, or reads it again after each wal_retrieve_retry_interval. If that is above stuckReplayDelay, it counts as stuck
// too, which costs one restart. A flush or a deletion of files shows no I/O, so the time of such work doesn't count.
type stuckReplayTracker struct {
	first   postgresql.DataDirStatus
	stopped mono.Stopwatch
}

func (s *stuckReplayTracker) observe(r postgresql.Observation) bool {
	unchanged := r.Incarnation() == s.first.Incarnation() && r.RecoverySegment == s.first.RecoverySegment &&
		r.RecoveryIO < s.first.RecoveryIO+postgresql.PageSize
	switch {
	case !r.ReplayMayBeStuck() && !r.StandbyHangs:
		*s = stuckReplayTracker{}
		return false
	case !unchanged:
		*s = stuckReplayTracker{first: r.DataDirStatus}
	}
	s.stopped = s.stopped.Observe(r.At, !r.RecoveryWorks)
	return !r.RecoveryWorks && s.stopped.Total >= stuckReplayDelay
}

// forgetPositions must be called when the data is replaced, because the recovery of the new data may begin at any
// position.
func (p *progressTracker) forgetPositions() {
	p.segments = segmentTracker{}
	p.written = 0
	p.replayed = 0
	p.scan = scanTracker{}
}

// segmentTracker follows the replay of a server that accepts no connections. The position within a segment is unknown,
// so the tracker uses the I/O that the startup process does while that segment stays open.
type segmentTracker struct {
	previous postgresql.DataDirStatus
	highest  string // the highest segment that has been open
	io       uint64 // the bytes of I/O of the current incarnation in that segment
	maxPages uint64 // the most pages of I/O of any incarnation in that segment
}

// advances reports whether a replay has come further than all earlier ones.
func (s *segmentTracker) advances(dir postgresql.DataDirStatus) bool {
	previous := s.previous
	s.previous = dir
	staysOpen := dir.RecoverySegment == s.highest && previous.RecoverySegment == s.highest
	switch {
	case dir.RecoverySegment > s.highest:
		*s = segmentTracker{previous: dir, highest: dir.RecoverySegment}
		return true
	case dir.Incarnation() != previous.Incarnation():
		s.io = 0
	case staysOpen && previous.RecoveryIO != 0 && dir.RecoveryIO > previous.RecoveryIO:
		s.io += dir.RecoveryIO - previous.RecoveryIO
	}

	pages := s.io / postgresql.PageSize
	further := pages > s.maxPages
	s.maxPages = max(s.maxPages, pages)
	return further
}

// scanTracker orders the values of DataDirStatus.RecoveryScan, by counting how many each incarnation has shown.
type scanTracker struct {
	server           postgresql.Incarnation
	position         string
	positionsSeen    int // by that incarnation
	maxPositionsSeen int // by any incarnation
}

// advances reports whether a scan has come further than all earlier ones.
func (s *scanTracker) advances(dir postgresql.DataDirStatus) bool {
	if dir.Incarnation() != s.server {
		*s = scanTracker{server: dir.Incarnation(), maxPositionsSeen: s.maxPositionsSeen}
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
//
// So the timeout counts time without progress. A recovery that was aborted while it advanced would have at least as
// much to do in its next attempt. Progress includes the initial fsync of the files, and the final checkpoint. The
// sentinel extends its own timeouts likewise, by Observation.Progress: convergenceTimeout, initTimeout, syncTimeout,
// and the failInterval of a recovering master without a standby that is in sync. Progress never extends a lease, a
// drain or a switchover.
func (m *Monitor) WhileAdvancing(ctx context.Context, timeout time.Duration, wait func(context.Context) error) error {
	m.addWaiters(1)
	defer m.addWaiters(-1)

	return m.clock.WhileAdvancing(ctx, timeout, func() mono.Time { return m.Observation().AdvancedAt }, wait)
}

func (m *Monitor) addWaiters(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress.waiters += n
}

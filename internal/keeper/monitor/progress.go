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
	// dbUID is the DB whose recovery the following fields describe.
	dbUID string
	// replayed is the highest replay position that a sample has shown.
	replayed wal.LSN

	// A server that accepts no connections has no sample, so its files and processes must show the progress. These fields
	// describe the time since the last sample.
	segments segmentTracker
	scan     scanTracker
	written  uint64 // the highest DataDirStatus.CheckpointedMiB

	advancedAt mono.Time // Observation.AdvancedAt
	count      uint64    // Observation.Progress
	waitsSince mono.Time // when recovery began to wait for WAL; zero if it doesn't wait (see lacksWAL)
	waiters    int       // the number of calls of WhileAdvancing in progress
}

// observe records an observation, and returns when recovery last advanced.
func (p *progressTracker) observe(o postgresql.Observation) mono.Time {
	if o.DBUID != p.dbUID {
		p.dbUID = o.DBUID
		p.forgetPositions()
	}

	var advanced bool
	if o.HasSample() {
		advanced = p.advancesInSample(o)
	} else {
		advanced = p.advancesInFiles(o.DataDirStatus)
	}
	if !advanced {
		return p.advancedAt
	}
	p.advancedAt = o.At

	// The sentinel extends its timeouts while the count grows. A standby that is in service replays WAL all the time, even
	// if its keeper is stuck in some other step. So its replay counts only while the keeper waits for it.
	isAwaited := p.waiters > 0 || !o.HasSample()
	if isAwaited {
		p.count++
	}
	return p.advancedAt
}

// advancesInSample reports whether a standby has replayed further than before.
func (p *progressTracker) advancesInSample(o postgresql.Observation) bool {
	p.segments = segmentTracker{}
	p.scan = scanTracker{}
	p.written = 0

	advanced := o.IsStandby() && o.Replayed > p.replayed
	p.replayed = max(p.replayed, o.Replayed)
	return advanced
}

// advancesInFiles reports whether a server without a sample has come further in one of the parts of a recovery: the
// scan of its directories, the replay, or the checkpoint at the end.
func (p *progressTracker) advancesInFiles(dir postgresql.DataDirStatus) bool {
	scanning := p.scan.advances(dir)
	replaying := p.segments.advances(dir)

	// The checkpointer also writes during the replay, for restartpoints. That must not hide a restore_command that hangs.
	checkpointing := dir.CheckpointedMiB > p.written && !dir.RunsRestoreCommand
	p.written = max(p.written, dir.CheckpointedMiB)

	return scanning || replaying || checkpointing
}

// forgetPositions must be called when the data is replaced, because the recovery of the new data may begin at any
// position.
func (p *progressTracker) forgetPositions() {
	p.segments = segmentTracker{}
	p.scan = scanTracker{}
	p.written = 0
	p.replayed = 0
}

// lackOfWALDelay is how long a recovery must wait for WAL before it counts as unable to become consistent. A standby
// that is consistent may wait for WAL too, but it has a sample much earlier, even if it awaits a snapshot.
const lackOfWALDelay = 5 * time.Second

// lacksWAL reports whether a recovery that accepts no connections has waited for WAL for lackOfWALDelay. The
// observation must have been passed to observe.
func (p *progressTracker) lacksWAL(o postgresql.Observation) bool {
	awaitsWAL := o.StandbySignal && !o.HasSample() && o.AwaitedSegment != ""
	if !awaitsWAL {
		p.waitsSince = 0
		return false
	}
	if p.waitsSince.IsZero() {
		p.waitsSince = o.At
	}
	return o.At.Sub(max(p.waitsSince, p.advancedAt)) >= lackOfWALDelay
}

// stuckReplayDelay is how long replay must have done no I/O before it counts as stuck.
const stuckReplayDelay = 5 * time.Second

// stuckReplayTracker determines Observation.ReplayStuck for a standby that the keeper can't query.
//
// Replay that is blocked keeps one segment open and does no I/O. A recovery that has merely reached the end of its WAL
// differs from that: it has no segment open, or reads the segment again after each wal_retrieve_retry_interval. If that
// interval is set above stuckReplayDelay, such a recovery is mistaken for a stuck one, which costs one restart.
//
// A flush or a deletion of files shows no I/O either, so the time that the startup process works doesn't count.
type stuckReplayTracker struct {
	first   postgresql.DataDirStatus // the status when replay last advanced
	stopped mono.Stopwatch           // the time since then for which the startup process has not worked
}

func (s *stuckReplayTracker) observe(o postgresql.Observation) bool {
	if !o.ReplayMayBeStuck() && !o.StandbyHangs {
		*s = stuckReplayTracker{}
		return false
	}

	sameSegment := o.Incarnation() == s.first.Incarnation() && o.RecoverySegment == s.first.RecoverySegment
	hasDoneIO := o.RecoveryIO >= s.first.RecoveryIO+postgresql.PageSize
	if !sameSegment || hasDoneIO {
		*s = stuckReplayTracker{first: o.DataDirStatus}
	}

	s.stopped = s.stopped.Observe(o.At, !o.RecoveryWorks)
	return !o.RecoveryWorks && s.stopped.Total >= stuckReplayDelay
}

// segmentTracker follows the replay of a server that accepts no connections. The position within a segment is unknown,
// so the tracker uses the I/O that the startup process does while that segment stays open.
type segmentTracker struct {
	previous postgresql.DataDirStatus // of the last call of advances
	highest  string                   // the highest segment that has been open
	io       uint64                   // the bytes of I/O of the current incarnation in that segment
	maxPages uint64                   // the most pages of I/O of any incarnation in that segment
}

// advances reports whether a replay has come further than all earlier ones.
func (s *segmentTracker) advances(dir postgresql.DataDirStatus) bool {
	previous := s.previous
	s.previous = dir
	staysOpen := dir.RecoverySegment == s.highest && previous.RecoverySegment == s.highest
	hasDoneIO := previous.RecoveryIO != 0 && dir.RecoveryIO > previous.RecoveryIO
	switch {
	case dir.RecoverySegment > s.highest:
		*s = segmentTracker{previous: dir, highest: dir.RecoverySegment}
		return true
	case dir.Incarnation() != previous.Incarnation():
		s.io = 0
	case staysOpen && hasDoneIO:
		s.io += dir.RecoveryIO - previous.RecoveryIO
	}

	pages := s.io / postgresql.PageSize
	further := pages > s.maxPages
	s.maxPages = max(s.maxPages, pages)
	return further
}

// scanTracker follows a server that scans its directories before the replay. The values of DataDirStatus.RecoveryScan
// have no order, so the tracker measures how far a scan has come by counting the values that it has shown.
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
// The timeout counts only time without progress, because a recovery that was aborted while it advanced would have at
// least as much to do in its next attempt. Progress includes the initial fsync of the files, and the final checkpoint.
//
// The sentinel extends its own timeouts likewise, by Observation.Progress: convergenceTimeout, initTimeout,
// syncTimeout, and the failInterval of a recovering master without a standby that is in sync. Progress never extends a
// lease, a drain or a switchover.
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

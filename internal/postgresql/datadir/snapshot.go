package datadir

import (
	"context"
	"fmt"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// SampleRecovery returns the state of a standby that awaits a snapshot, from its files and processes, and nil for any
// other instance. previous is the last result for the same postmaster, or nil.
//
// Such a standby is consistent and has exhausted its local WAL, but accepts no connections. A transaction with more
// than 64 subtransactions was open at its last restartpoint, and no later record lists all running transactions
// (ProcArrayApplyRecoveryInfo in procarray.c). Every standby is in this state for a moment before it accepts
// connections. The same goes for a standby while an open transaction has locked a system catalog; see
// proc.Tracker.AwaitsLock.
func (r *Reader) SampleRecovery(ctx context.Context, previous *postgresql.Sample) (*postgresql.Sample, error) {
	status, err := r.Inspect(ctx)
	if err != nil || !status.StandbySignal || status.State != postgresql.InArchiveRecovery {
		return nil, err
	}
	postmaster, err := r.tracker.Running()
	if err != nil || postmaster == nil {
		return nil, err
	}
	file, err := proc.ReadPIDFile(r.Path())
	if err != nil || r.tracker.IsReady(file) || file.Status == proc.StatusStopping {
		return nil, err
	}

	// A first sample needs a sign that this is no ordinary recovery. PostgreSQL starts a WAL receiver only at the end of
	// the local WAL (WaitForWALToBecomeAvailable in xlogrecovery.c). After streaming, the only lasting sign is that
	// recovery sleeps in the last segment.
	requested := postmaster.RequestedSegment()
	hasReceiver := postmaster.HasWALReceiver()
	hasSign := previous != nil || hasReceiver || status.AwaitedSegment != "" || status.LockedWithoutReceiver
	sleeps := postmaster.StartupSleeps() && status.RecoverySegment != ""
	if requested == "" || (!hasSign && !sleeps) {
		return nil, nil
	}

	s, err := r.sampleWAL(status, previous)
	if err != nil || s.Position == 0 {
		return nil, err
	}

	// Recovery is incomplete until it has requested the last segment. It never does so if an earlier segment is
	// damaged.
	last := wal.SegmentName(s.TimelineID, s.Position-1, s.SegmentSize)
	s.Recovering = requested < last || wal.WithoutTimeline(requested) < wal.WithoutTimeline(last)
	if !hasSign && s.Recovering {
		return nil, nil
	}
	if previous == nil {
		if consistent, err := r.isConsistentAt(ctx, s.Position); !consistent {
			return nil, err
		}
	}

	if !s.Recovering {
		// An open segment may not have been replayed to its end. But it also stays open while a recovery that has
		// streamed waits for more WAL, so waiting for it to be closed would prevent a failover.
		s.Replayed, s.ReplayEstimated = s.Position, status.RecoverySegment != "" || hasReceiver
		s.AwaitsWAL, s.AtEnd = true, true
		if _, start, err := wal.ParseSegmentName(requested, s.SegmentSize); err == nil && start > s.Position {
			s.EndBoundary = start
		}
	}
	s.ReceiverUp = postmaster.IsStreaming()
	s.FileParameters, err = ConfigOf(r.Path()).Parameters()
	return s, err
}

// sampleWAL returns a sample with the end of the WAL on disk. Its Position is 0 if there is no valid record.
func (r *Reader) sampleWAL(status postgresql.DataDirStatus, previous *postgresql.Sample) (*postgresql.Sample, error) {
	dir := r.pgWAL
	timeline, err := dir.LastTimeline(status.CheckpointTimeline, status.Checkpoint)
	if err != nil {
		return nil, err
	}
	var known wal.LSN
	if previous != nil && previous.TimelineID == timeline {
		known = previous.Position
	}
	end, err := dir.LastRecordEnd(timeline, known)
	if err != nil {
		return nil, err
	}

	history, err := dir.History(timeline)
	if err != nil {
		return nil, err
	}
	segments, err := dir.Segments(0)
	if err != nil {
		return nil, err
	}

	s := &postgresql.Sample{
		LoginsBlocked:  true,
		ServerSystemID: status.SystemID,
		History:        history,
		TimelineID:     timeline,
		Position:       max(end, known),
	}
	s.SegmentSize, err = dir.SegmentSize(segments.Names...)
	return s, err
}

// isConsistentAt reports whether recovery reaches a consistent state at that position (CheckRecoveryConsistency in
// xlogrecovery.c). Otherwise the standby can't be promoted, and needs more WAL rather than a snapshot.
func (r *Reader) isConsistentAt(ctx context.Context, position wal.LSN) (bool, error) {
	data, err := pgcontrol.RunControlData(ctx, r.programs, r.Path())
	if err != nil {
		return false, err
	}
	minimum, err := data.MinRecoveryPoint()
	if err != nil {
		return false, err
	}
	backupStart, err := wal.ParseLSN(data["Backup start location"])
	if err != nil {
		return false, fmt.Errorf("parse the output of pg_controldata: %w", err)
	}
	return backupStart == 0 && minimum <= position, nil
}

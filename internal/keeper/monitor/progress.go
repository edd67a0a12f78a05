package monitor

import (
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/stall"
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
	written  uint64 // the most that the checkpointer has written, in MiB

	advancedAt mono.Time // Observation.AdvancedAt
	count      uint64    // Observation.Progress
	waiters    int       // the number of calls of WhileAdvancing in progress

	walWait stall.Meter[mono.Time] // see lacksWAL; its position is advancedAt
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
	written := dir.Activity.CheckpointerWrote >> 20
	checkpointing := written > p.written && !dir.RunsRestoreCommand
	p.written = max(p.written, written)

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
		p.walWait = stall.Meter[mono.Time]{}
		return false
	}
	reading := stall.Reading[mono.Time]{Position: p.advancedAt}
	return p.walWait.Observe(o.At, reading, stall.Limits{Quiet: lackOfWALDelay}) == stall.Stuck
}

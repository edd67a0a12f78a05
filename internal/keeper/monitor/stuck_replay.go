package monitor

import (
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/stall"
)

// stuckReplayDelay is how long replay must have done no I/O before it counts as stuck.
const stuckReplayDelay = 5 * time.Second

// stuckReplayTracker determines Observation.ReplayStuck for a standby that the keeper can't query.
//
// Replay that is blocked keeps one segment open and does no I/O. A recovery that has merely reached the end of its WAL
// differs from that: it has no segment open, or reads the segment again after each wal_retrieve_retry_interval. If that
// interval is set above stuckReplayDelay, such a recovery is mistaken for a stuck one, which costs one restart.
//
// A flush or a deletion of files shows no I/O either, so the time that the startup process works doesn't count.
type stuckReplayTracker struct{ meter stall.Meter[openSegment] }

type openSegment struct {
	server postgresql.Incarnation
	name   string
}

func (s *stuckReplayTracker) observe(o postgresql.Observation) bool {
	if !o.ReplayMayBeStuck() && !o.StandbyHangs {
		*s = stuckReplayTracker{}
		return false
	}

	reading := stall.Reading[openSegment]{
		Position: openSegment{o.Incarnation(), o.RecoverySegment},
		IO:       replayIO(o.DataDirStatus),
		Works:    o.LockedWithoutReceiver && o.Activity.Startup.Works, // StandbyHangs has found that it doesn't
	}
	return s.meter.Observe(o.At, reading, stall.Limits{MinIO: postgresql.PageSize, Quiet: stuckReplayDelay}) == stall.Stuck
}

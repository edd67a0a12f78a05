package monitor

import (
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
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

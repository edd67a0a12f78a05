package unblock

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/stall"
)

// standstillTimeout is how long a replay that is needed may stand still before the standby's clients are disconnected.
const standstillTimeout = 3 * time.Second

// A standstill is the time for which replay has slept at the position action.Replaying, without reading or writing.
// Replay can wait for a client's backend under many wait events, and under none, so the standstill itself is the
// evidence. A healthy standby may need minutes for one record too, but spends them on the CPU and on its disks
// (protocol.md K21).
type standstill struct{ meter stall.Meter[replayPosition] }

type replayPosition struct {
	server postgresql.Incarnation
	record wal.LSN
}

// Observe returns the standstill after the sample for which the action was decided, and how to end the backends of
// the standby's clients, or nil if they may continue.
func (s standstill) Observe(in reconcile.Input, a action) (standstill, *postgresql.Termination) {
	observed := in.Observed
	if a.Replaying == 0 {
		return standstill{}, nil
	}

	sleeps := observed.ReplayWait == cluster.ReplayConflict || (observed.ReplayWait == "" && observed.Startup.Sleeps)
	reading := stall.Reading[replayPosition]{
		Position: replayPosition{observed.Incarnation(), a.Replaying},
		IO:       observed.Startup.IO,
		Works:    !sleeps,
	}
	// The sample may show any moment of the time that it took, so that time is not certainly part of the standstill.
	samplingTime := observed.At.Sub(observed.Began)
	limits := stall.Limits{MinIO: postgresql.PageSize, Quiet: standstillTimeout + samplingTime}
	if s.meter.Observe(observed.At, reading, limits) != stall.Stuck {
		return s, nil
	}
	return s, &postgresql.Termination{Replayed: a.Replaying, Lasted: standstillTimeout, MayKill: a.MayKill}
}

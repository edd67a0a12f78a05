package commits

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// standbyUpdateInterval is the time between two observations of a standbyDisk. The wait for a disk must be published
	// before the standby has been silent for silenceTimeout.
	standbyUpdateInterval = 250 * time.Millisecond
	// lateStandbySample is the age at which the next sample of such a standby is late. It has two in a second.
	lateStandbySample = time.Second
)

// standbyDisk follows whether its disk keeps a standby from confirming commits. The master can't tell that from a
// failure of the standby, and would continue without it (protocol.md F3).
type standbyDisk struct {
	awaitedAt mono.Time // zero if never
}

// observe returns cluster.KeeperInfo.AwaitsDisk. It calls activity only if the standby is held up.
//
// The WAL receiver may wait for the disk itself, or for ControlFileLock, which other processes hold during an fsync.
// The samples of a standby need that lock too, so they are late then.
func (d *standbyDisk) observe(now mono.Time, o postgresql.Observation, activity func() postgresql.Activity) bool {
	isLate := !o.Queried || now.Sub(o.At) >= lateStandbySample
	if isLate || o.Stages.Get(cluster.StageReceive).Idle > 0 {
		if a := activity(); a.ReceiverAwaitsDisk || (isLate && a.AwaitsDisk) {
			d.awaitedAt = now
		}
	}
	return !d.awaitedAt.IsZero() && now.Sub(d.awaitedAt) < cluster.SteadyAfter
}

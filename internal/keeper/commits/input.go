package commits

import (
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// maxSampleAge is the age at which a sample is no longer current. It exceeds the longest interval between two samples.
const maxSampleAge = 4 * time.Second

// overdueSampleAge is the age at which the next sample of a synchronous primary is overdue. It has two in a second.
const overdueSampleAge = 2 * time.Second

// input is what the keeper knows at one moment.
type input struct {
	now             mono.Time
	instance        postgresql.Observation
	failInterval    time.Duration
	overloadTimeout time.Duration
	hangTimeout     time.Duration
	// routed reports that clients are routed to the instance, and that no switchover stops it.
	routed bool
	// storeLost reports that the keeper's heartbeats don't reach the store.
	storeLost bool
	// diskUnwritable reports that the keeper has found a disk that can't be written.
	diskUnwritable bool
	// walSaturated reports that writes wait for long in the queue of the WAL's disk, which may still be completing them.
	walSaturated bool
	// processes is zero while there is a current sample and no test is running.
	processes postgresql.Activity
	// standbyAwaitedSince is when commits that keep a system catalog locked began to wait for a standby that is alive. It
	// is zero if there are none (protocol.md K21).
	standbyAwaitedSince mono.Time
}

func (in input) sampleIsLate() bool { return in.now.Sub(in.instance.At) > maxSampleAge }

func (in input) hasCurrentSample() bool { return in.instance.Queried && !in.sampleIsLate() }

// awaitsSample reports whether there is no current sample, or the next one is overdue.
func (in input) awaitsSample() bool {
	return !in.hasCurrentSample() || (in.instance.SyncNames != "" && in.now.Sub(in.instance.At) >= overdueSampleAge)
}

// samplesTimeOut reports whether the last sample has timed out, or the next one is taking too long.
func (in input) samplesTimeOut() bool {
	return in.instance.SampleTimedOut || (in.instance.Queried && in.sampleIsLate())
}

// hasLasted reports whether something that began at since has lasted for d. A zero since means that it has not begun.
func (in input) hasLasted(since mono.Time, d time.Duration) bool {
	return !since.IsZero() && in.now.Sub(since) >= d
}

// happenedWithin reports whether an event at that time is less than d ago. A zero time means that there was no event.
func (in input) happenedWithin(at mono.Time, d time.Duration) bool {
	return !at.IsZero() && in.now.Sub(at) < d
}

// position is a WAL position that never decreases.
type position struct {
	lsn        wal.LSN
	advancedAt mono.Time // zero until it first advances
}

// observe reports whether the position has advanced.
func (p *position) observe(lsn wal.LSN, at mono.Time) (advanced bool) {
	if lsn <= p.lsn {
		return false
	}
	*p = position{lsn, at}
	return true
}

package detector

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// A planned restart is announced. Before the keeper stops a healthy instance, it publishes that and waits until the
// store has it. Why: the restart would cause a failover.

// A keeper that was shut down gracefully is expected back. failInterval counts from the report that announced the stop,
// and no suspicion counts against it. The keeper waits until that report is written or a call has failed, and retries
// while PostgreSQL stops. Until it is back it gets no new DB, and a standby that it had not created yet is removed.
// Why: a restart would cause a failover, and an unused slot would retain WAL.

// SuspicionObservation is a confirmed suspicion that stands in the store. The zero value means none.
type SuspicionObservation struct {
	cluster.Suspicion
	// Keeper has written it.
	Keeper string
	// ConfirmedAt is when it was first observed.
	ConfirmedAt mono.Time
}

func (o *observer) observeSuspicion() {
	s, keeper, confirmed := o.view.ConfirmedSuspicion()
	switch {
	case !confirmed:
		o.next.Suspicion = SuspicionObservation{}
	case s != o.previous.Suspicion.Suspicion:
		o.next.Suspicion = SuspicionObservation{Suspicion: s, Keeper: keeper, ConfirmedAt: o.now}
	}
}

// Suspected reports whether a confirmed suspicion counts against the master (protocol.md S3). It doesn't during a
// pause (S18), or if its keeper has announced its shutdown or a restart. A downtime that is announced while the proxies
// are fenced is that of a switchover, which has its own timeouts.
func (d *Detector) Suspected(master *cluster.DB) bool {
	// The settings differ from the stored ones if a program of 0.17 has just dropped fastFailover.
	if d.State.Suspicion.DB != master.UID || d.State.Paused || !d.Settings.FastFailover {
		return false
	}

	info := d.State.Keepers[master.Spec.KeeperUID].Info
	stopped := info.Stopping || d.Data.Keepers[master.Spec.KeeperUID].Status.Ended == cluster.Stopped
	restarting := info.Downtime != "" && !d.Data.IsFenced()
	return !stopped && !restarting
}

// Suspects reports whether the keeper has written a suspicion against the master, confirmed or not.
func (d *Detector) Suspects(keeperUID string) bool {
	s, written := d.Records.Suspicions[keeperUID]
	return written && s.Concerns(d.Data)
}

// DescribeSuspicion returns what a keeper has observed of the master.
func DescribeSuspicion(cause cluster.SuspicionCause) string {
	switch cause {
	case cluster.CauseExited:
		return "the master is dead"
	case cluster.CauseRefused:
		return "the master refuses connections"
	default:
		return "the master does not answer its standbys"
	}
}

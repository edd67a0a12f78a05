package detector

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// SuspicionObservation is a confirmed suspicion that stands in the store. The zero value means none.
type SuspicionObservation struct {
	cluster.Suspicion
	// Keeper is the UID of the keeper that has written the suspicion.
	Keeper string
	// ConfirmedAt is when the confirmed suspicion was first observed.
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

// Suspected reports whether a confirmed suspicion counts against the master. A suspicion is confirmed when a standby's
// keeper has written it three times and no process has refuted it, and the master then fails without a wait for
// failInterval (protocol.md S3). No suspicion counts in these cases:
//   - The cluster is paused, so an operator may have stopped the master on purpose (S18).
//   - fastFailover is off.
//   - The master's keeper has announced its graceful shutdown. The keeper is expected back within failInterval.
//   - The master's keeper has announced a planned restart of PostgreSQL, which it publishes before it stops the
//     instance. A downtime that is announced while the proxies are fenced is that of a switchover, and is no such
//     exception.
func (d *Detector) Suspected(master *cluster.DB) bool {
	// The observation has already checked fastFailover in the stored spec. But a program of 0.17 may just have dropped
	// that field, and only d.Settings has it restored.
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

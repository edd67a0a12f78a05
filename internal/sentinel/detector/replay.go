package detector

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// ReplayObservation detects a loss of WAL. A DB's replay position never decreases, unless its disk was restored from a
// snapshot or has lost flushed writes. Such a DB may lack commits that it has confirmed, so it must not be elected for
// having confirmed them (protocol.md S9).
//
// Every sentinel detects a loss by itself, but only the leader records it in the store. A sentinel remembers the loss
// until it sees that a leader has handled it.
type ReplayObservation struct {
	// Position is the highest replay position since the last loss.
	Position wal.LSN
	// LostFrom is the position before a loss that the store has not recorded yet, or 0.
	LostFrom wal.LSN `json:",omitempty"`
	// StoredLosses is the number of losses that the store had recorded when LostFrom was set. A higher number in the store
	// means that a leader has recorded this loss.
	StoredLosses int `json:",omitempty"`
	// StoredAsLacking is true if, since LostFrom was set, the store has said that the DB lacks WAL. With asynchronous
	// replication the store never says so, and the field is set for every loss.
	StoredAsLacking bool `json:",omitempty"`
	// ReportedLoss is the last PostgresState.LostWAL that the DB's keeper has reported. The keeper repeats that value in
	// each heartbeat, and only a change is a new loss.
	ReportedLoss wal.LSN `json:",omitempty"`
}

// update adds the stored record and a report, which is nil unless the DB is healthy.
//
// A standby that still replays the WAL from before its start reports no position, so a decrease would show only later.
// The standby could be elected in the meantime, so a loss that its keeper reports counts at once.
func (o ReplayObservation) update(report *cluster.PostgresState, stored cluster.Replayed) ReplayObservation {
	o = o.reconcile(stored)
	if report == nil {
		return o
	}

	var lostFrom wal.LSN
	if report.ReplayPos != 0 && report.ReplayPos < o.Position {
		lostFrom = o.Position
	}
	if report.LostWAL != o.ReportedLoss {
		lostFrom = max(lostFrom, report.LostWAL)
	}

	if lostFrom != 0 {
		o = ReplayObservation{LostFrom: lostFrom, StoredLosses: stored.Losses, StoredAsLacking: stored.LostFrom != 0}
	}
	o.ReportedLoss = report.LostWAL
	if !report.ReplayEstimated {
		o.Position = max(o.Position, report.ReplayPos)
	}
	return o
}

// reconcile forgets a loss that a leader has handled.
//
// Normally the number of losses in the store increases. But a sentinel that starts late may find a loss that is
// recorded already, and can't distinguish it from a new one. So a loss is also forgotten once the leader has seen the
// DB in sync again. Otherwise the DB could not be elected when this sentinel becomes the leader.
func (o ReplayObservation) reconcile(stored cluster.Replayed) ReplayObservation {
	o.StoredAsLacking = o.LostFrom != 0 && (o.StoredAsLacking || stored.LostFrom != 0)

	isRecorded := stored.Losses > o.StoredLosses
	isInSyncAgain := o.StoredAsLacking && stored.LostFrom == 0 && o.Position >= o.LostFrom
	switch {
	case isRecorded:
		o.LostFrom = 0
	case isInSyncAgain:
		o.LostFrom = 0
		o.ReportedLoss = 0
	}

	if o.LostFrom == 0 {
		o.Position = max(o.Position, stored.Position)
	}
	return o
}

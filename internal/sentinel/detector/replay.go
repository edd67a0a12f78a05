package detector

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// ReplayObservation detects a loss of WAL. A DB's replay position never decreases, unless its disk
// was restored from a snapshot or has lost flushed writes (protocol.md S9).
type ReplayObservation struct {
	// Position is the highest replay position since the last loss.
	Position wal.LSN
	// LostFrom is the position before a loss that the store has not recorded yet, or 0.
	LostFrom wal.LSN `json:",omitempty"`
	// StoredLosses is the number of losses that the store had recorded when LostFrom was set.
	StoredLosses int `json:",omitempty"`
	// StoredAsLacking is true if, since LostFrom was set, the store has said that the DB lacks WAL. With asynchronous
	// replication the store never says so, and the field is set for every loss.
	StoredAsLacking bool `json:",omitempty"`
	// ReportedLoss is the last PostgresState.LostWAL that the DB's keeper has reported.
	ReportedLoss wal.LSN `json:",omitempty"`
}

// update adds the stored record and a report, which is nil unless the DB is healthy. A standby that
// still replays the WAL from before its start reports no position. A loss that its keeper reports
// counts at once nevertheless, because the standby could be elected in the meantime.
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

// reconcile forgets a loss that a leader has handled. A sentinel that starts late can't distinguish a new loss from a
// recorded one, so it also forgets a loss once the leader has seen the DB in sync again. Otherwise the DB could not be
// elected when this sentinel becomes the leader.
func (o ReplayObservation) reconcile(stored cluster.Replayed) ReplayObservation {
	o.StoredAsLacking = o.LostFrom != 0 && (o.StoredAsLacking || stored.LostFrom != 0)
	switch {
	case stored.Losses > o.StoredLosses:
		o.LostFrom = 0
	case o.StoredAsLacking && stored.LostFrom == 0 && o.Position >= o.LostFrom:
		o.LostFrom, o.ReportedLoss = 0, 0
	}

	if o.LostFrom == 0 {
		o.Position = max(o.Position, stored.Position)
	}
	return o
}

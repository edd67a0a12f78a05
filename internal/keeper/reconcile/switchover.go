package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// switchoverOf returns the switchover that the db, which is the elected master, takes
// part in; nil when there is none.
func (in Input) switchoverOf(db *cluster.DB) *cluster.Switchover {
	st := in.Switchover
	if st == nil || st.ClusterUID != in.Data.Cluster.UID || st.Master != db.UID {
		return nil
	}
	return st
}

// stopForSwitchover stops the master for a switchover, and keeps it stopped until the
// switchover's record is gone. Then no DB can be elected by it any more, and the elected
// master starts as usual (doc/protocol.md W1). The record ends with the session of the
// leader, so that needs no new leader (doc/protocol.md W2).
func (in Input) stopForSwitchover(st *cluster.Switchover) Step {
	h := in.Own.Handover
	if h.Attempt == st.Attempt && (h.Stopped || h.Failed != "") || !in.Seen.Running || st.Phase != cluster.Stopping {
		return Idle{Because(event.HandoverPending)}
	}
	return StopForSwitchover{Because(event.SwitchoverTo, st.Target), st}
}

// prepare has the master do before what would make its stop take long.
func (in Input) prepare(db *cluster.DB) Step {
	st := in.switchoverOf(db)
	if st == nil || st.Phase != cluster.Preparing || in.Own.Handover.Attempt == st.Attempt {
		return nil
	}
	return Prepare{Because(event.SwitchoverTo, st.Target), st}
}

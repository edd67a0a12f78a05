package reconcile

import (
	"stolon/internal/cluster"
)

// MustAwaitLeases reports whether a step with Traits.BecomesMaster must wait until no proxy has a lease for another
// master. Otherwise two primaries could have clients at once (protocol.md L5). After a switchover the step need not
// wait, because such a lease is for the old master, which has already shut down (S6).
func MustAwaitLeases(in Input) bool { return !in.electedInSwitchover(in.DB()) }

// OwnRoutedDB returns the UID of the keeper's DB if the proxies are routed to it, and otherwise "". The proxies renew
// their leases for that DB indefinitely, so its promotion must not wait for those leases.
//
// That applies to the master of a standby cluster, and to a DB that a sentinel of 0.17 has routed to before its
// promotion (protocol.md L5). tests/sim/leasemodel doesn't cover this exemption.
func OwnRoutedDB(in Input) string {
	if routed := in.Data.RoutedDB(); in.Data.IsMasterRouted() && in.Stored.DB.Holds(routed) {
		return routed
	}
	return ""
}

// electedInSwitchover reports whether db is the target of a switchover whose old master has shut down.
func (in Input) electedInSwitchover(db *cluster.DB) bool {
	sw := in.Switchover
	if sw == nil || sw.ClusterUID != in.Data.Cluster.UID {
		return false
	}
	return sw.Target == db.UID && sw.Phase == cluster.Electing
}

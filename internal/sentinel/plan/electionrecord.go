package plan

import (
	"stolon/internal/cluster"
)

// updateElectionRecord keeps the record of the last election for as long as it is true. The record says that every
// commit of the master has waited for the standbys in it, so it ends with the first change of the master's list
// (protocol.md S11).
func updateElectionRecord(d *draft) {
	current := d.elected
	if current == nil {
		current = d.electionRecord()
	}
	d.records.Election = nil

	master := d.data.Master()
	if current == nil || master == nil {
		return
	}
	if !cluster.SameSet(current.SynchronousStandbys, master.Spec.SynchronousStandbys) {
		return
	}

	next := *current
	next.Generation = master.Generation
	// The stored route counts too, because a sentinel of 0.17 routes without updating the record.
	next.Routed = current.Routed || d.data.IsMasterRouted() || d.in.Data.RoutedDB() == master.UID

	// If another WAL client may have confirmed commits in a standby's name, the record would mislead a
	// leader that has no report of the master.
	report := d.detector.State.Report(master)
	hasUnverified := report != nil && len(cluster.Intersect(next.SynchronousStandbys, report.UnverifiedStandbys)) > 0
	if next.Routed && hasUnverified {
		return
	}

	keeper := d.detector.State.Keepers[master.Spec.KeeperUID]
	knownLegacy := keeper.MayBeLegacy() && keeper.HeartbeatSeen
	waits := len(master.Spec.SynchronousStandbys)+len(master.Spec.ExternalSynchronousStandbys) > 0
	waitedSoFar := d.elected != nil || current.AlwaysWaited
	next.AlwaysWaited = waitedSoFar && waits && !knownLegacy

	d.records.Election = &next
}

package plan

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// An outage lasts until commits can be acknowledged again. With synchronous replication that may be
// long after clients were routed to the master, for example if its standby needs a base backup.
// Nothing is decided by what is recorded here.

// commitsWait reports whether the master can't acknowledge commits, according to its keeper's
// report, which may be nil: one of the standbys that must confirm them is missing or not in sync.
func commitsWait(master *cluster.DB, rep *cluster.PostgresState) bool {
	if !master.Spec.SynchronousReplication {
		return false
	}
	if rep == nil || len(master.Spec.ExternalSynchronousStandbys) > 0 {
		return true
	}
	return slices.ContainsFunc(master.Spec.SynchronousStandbys, func(uid string) bool {
		return !slices.Contains(rep.SynchronousStandbys, uid)
	})
}

// recordRouted records that clients are routed to the master, and whether the outage continues.
func (p *pass) recordRouted(master *cluster.DB) {
	routed := event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID}
	master.Status.CommitsWait = commitsWait(master, p.report(master))
	if master.Status.CommitsWait {
		routed.Why = "commits wait for a synchronous standby"
		routed.Evidence = &event.Evidence{Facts: []string{}, CommitsWait: true}
	}
	p.addEvent(event.ProxiesRouted, routed)
}

// recordOutageEnd records the end of an outage that continued after clients were routed.
func (p *pass) recordOutageEnd() {
	master := p.cd.Master()
	if master == nil || !master.Status.CommitsWait || p.cd.Proxy.Spec.MasterDBUID != master.UID {
		return
	}
	if !commitsWait(master, p.report(master)) {
		master.Status.CommitsWait = false
		p.addEvent(event.CommitsAcknowledged, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID})
	}
}

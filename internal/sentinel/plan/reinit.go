package plan

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// reinit replaces a standby's data with a new copy, as requested by an operator. A new DB
// replaces the standby's, and its keeper must not use the present data (doc/protocol.md S19).
//
//	asked -> no commit waits for it, and another one could take over -> replaced, in one write
//
// The request is deleted by that write, or by a refusal.
func (p *pass) reinit(master *cluster.DB) {
	req := p.Reinit
	if req == nil {
		return
	}
	db := p.cd.DBOf(req.Keeper)
	if why := p.whyNotReinit(db, master, req); why != "" {
		p.refuseReinit(why)
		return
	}
	if why := p.reinitWaitsFor(db, master); why != "" && (!req.Last || p.isSpareable(db, master)) {
		p.addWaiting(event.ReinitPending, event.Event{DB: db.UID, Keeper: req.Keeper, Why: why})
		return
	}
	p.removeDB(db, event.ReinitStarted, "an operator asked for it")
	next := p.addStandby(req.Keeper, master)
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtForceResync + next.UID, Value: cluster.ForceResync{ClusterUID: p.cd.Cluster.UID, DB: next.UID, Replaces: db.UID}})
	p.endReinit(cluster.ReinitOutcome{ID: req.ID, DB: next.UID})
}

func (p *pass) refuseReinit(why string) {
	p.addEvent(event.ReinitRefused, event.Event{Keeper: p.Reinit.Keeper, Why: why})
	p.endReinit(cluster.ReinitOutcome{ID: p.Reinit.ID, Why: why})
}

// endReinit writes the outcome and deletes the request, also for the rest of the pass.
func (p *pass) endReinit(o cluster.ReinitOutcome) {
	p.Reinit = nil
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtReinitRequest}, ExtWrite{Name: cluster.ExtReinitOutcome, Value: o})
}

// whyNotReinit returns why the DB's data can't be copied again; "" if it can.
func (p *pass) whyNotReinit(db, master *cluster.DB, req *cluster.ReinitRequest) string {
	switch {
	case db == nil || db.UID != req.DB || db.Generation != req.Generation:
		return fmt.Sprintf("the DB of keeper %s has changed since the request; try again", req.Keeper)
	case db.UID == master.UID:
		return fmt.Sprintf("keeper %s has the master; run \"stolonctl switchover\" first", req.Keeper)
	case isMasterType(db):
		return fmt.Sprintf("keeper %s had the master, and may have to take over again until the new master's standbys are in sync; try again then", req.Keeper)
	case !p.keeperOf(db).Status.Healthy || p.mem.keepers[req.Keeper].info.Stopping:
		return fmt.Sprintf("keeper %s is not running; start it first", req.Keeper)
	case p.isHeardOf(db) && !p.mem.keepers[req.Keeper].info.Features.Has(cluster.Copying):
		return fmt.Sprintf("keeper %s runs a version that doesn't support this; upgrade it", req.Keeper)
	case p.standingOf(db, master) == initialising:
		return fmt.Sprintf("keeper %s is already getting new data", req.Keeper)
	case !req.Last && p.isOfUse(db, master) && !p.isSpareable(db, master):
		return fmt.Sprintf("without keeper %s, no standby could take over if the master failed during the copy; start another keeper first, or use --last-standby", req.Keeper)
	}
	return ""
}

// reinitWaitsFor returns what must happen before a DB that is still useful may be replaced; ""
// for nothing. If commits wait for it, another standby takes its place first, by the steps of S8.
func (p *pass) reinitWaitsFor(db, master *cluster.DB) string {
	listed := slices.Contains(master.Spec.SynchronousStandbys, db.UID) || slices.Contains(master.Status.SynchronousStandbys, db.UID)
	switch {
	case !p.isHeardOf(db):
		return "its keeper has not reported yet"
	case !p.isOfUse(db, master):
		return ""
	case listed || !p.anotherTakesOver(db, master):
		return "another standby must take its place first"
	}
	return ""
}

// isOfUse reports whether the standby may be needed if the master fails: it is healthy, or was
// until a moment ago.
func (p *pass) isOfUse(db, master *cluster.DB) bool {
	s := p.mem.dbs[db.UID]
	if s.missing && p.Now > s.missingSince+p.settings.FailInterval.Duration {
		return false
	}
	st := p.standingOf(db, master)
	return st == good || st == converging
}

// isSpareable reports whether another standby can take the place of db, now or in a moment.
func (p *pass) isSpareable(db, master *cluster.DB) bool {
	if !master.Spec.SynchronousReplication {
		return p.anotherTakesOver(db, master)
	}
	return p.enoughWithout(db, master) && slices.ContainsFunc(p.standbys(master)[good], func(o *cluster.DB) bool {
		return o.UID != db.UID && canBeMaster(p.keeperOf(o)) && p.canConfirmCommits(o, master)
	})
}

// anotherTakesOver reports whether a standby other than db could be elected now.
func (p *pass) anotherTakesOver(db, master *cluster.DB) bool {
	return slices.ContainsFunc(p.candidates(master), func(o *cluster.DB) bool { return o.UID != db.UID })
}

// dropCopyOrders deletes orders to copy a DB's data if they were carried out, or if the DB no
// longer exists.
func (p *pass) dropCopyOrders() {
	for _, uid := range p.CopyAnew {
		if db := p.cd.DBs[uid]; db == nil || db.Spec.InitMode != cluster.InitResync {
			p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtForceResync + uid})
		}
	}
}

package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// A switchover is a planned change of master that loses no acknowledged commit, even with
// asynchronous replication. The proxies cut. The old master shuts down, which sends all its WAL.
// The target replays the last record, and only then is it elected (see doc/protocol.md, "The
// switchover"). Until the election the old master can take over again, and does so if anything
// fails or takes too long.
const (
	mostBehind  = 16 << 20 // largest lag of a target when it is chosen, in bytes
	nearlyThere = 1 << 20  // largest lag when the proxies cut, in bytes

	// Time limits of the phases.
	cuttingLimit  = time.Second
	stoppingLimit = 7 * time.Second // the keeper gives up after 5 s and reports it
	answerLimit   = time.Second     // time for the answer of a failed master's keeper
	shippingLimit = 5 * time.Second
)

// handoverSight is when the current phase of a switchover was first seen.
type handoverSight struct {
	id    string
	phase cluster.SwitchoverPhase // "" for a request
	since time.Duration
}

func (m *Memory) observeHandover(mem Memory, v View, now time.Duration) {
	var seen handoverSight
	switch {
	case v.Switchover != nil:
		seen = handoverSight{id: v.Switchover.Attempt, phase: v.Switchover.Phase}
	case v.Request != nil:
		seen = handoverSight{id: v.Request.ID}
	}
	m.handover = mem.handover
	if seen.id != mem.handover.id || seen.phase != mem.handover.phase {
		seen.since = now
		m.handover = seen
	}
}

// switchover takes the next step of a switchover. It reports whether the pass must do nothing
// else.
func (p *pass) switchover(master *cluster.DB) bool {
	st := p.Switchover
	switch {
	case st == nil:
		return p.beginSwitchover(master)
	case st.ClusterUID != p.cd.Cluster.UID || st.Master != master.UID && st.Target != master.UID,
		st.Phase == cluster.Electing && st.Target != master.UID:
		p.endSwitchover(st.ID, false, "another master was elected in the meantime")
		return false
	case st.Target == master.UID && st.Phase != cluster.Electing:
		p.endSwitchover(st.ID, false, st.Why+"; then the old master failed, and the target was elected in a failover")
		return false
	case st.Target == master.UID:
		if p.cd.Proxy.Spec.MasterDBUID == master.UID {
			p.endSwitchover(st.ID, true, "")
		}
		return false
	case p.keeperOf(master).Status.Healthy && (p.forced[master.Spec.KeeperUID] == st.Failed):
	default:
		// Its keeper is silent, or an operator wants it gone now.
		p.endSwitchover(st.ID, false, "the old master failed in the meantime")
		return false
	}
	target := p.cd.DBs[st.Target]
	if target == nil && st.Phase != cluster.RollingBack {
		return p.rollBack(st, "the target's db was removed")
	}
	took := p.Now - p.mem.handover.since
	// A normal shutdown takes less time than this, so the death is checked only if it is late.
	if st.Stops() && took > answerLimit && p.confirmMasterDeath(master) {
		p.endSwitchover(st.ID, false, "the old master died in the meantime")
		return false
	}
	// Another writer may have routed clients to the old master again: an operator, or a sentinel
	// of 0.17 that has not noticed yet that it lost the lead. No DB is elected while that route
	// is set (doc/protocol.md S2).
	if p.cd.Proxy.Spec.MasterDBUID != "" && (st.Phase == cluster.Cutting || st.Stops()) {
		p.cutProxies()
		p.addEvent(event.SwitchoverFencedAgain, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Why: "another writer routed them to the old master again"})
		return true
	}
	switch st.Phase {
	case cluster.Preparing:
		return p.preparing(master, target, st, took)
	case cluster.Cutting:
		return p.waitForCut(master, st, took)
	case cluster.Stopping:
		return p.stopping(master, target, st, took)
	case cluster.Shipping:
		return p.shipping(master, target, st, took)
	case cluster.RollingBack:
		if p.cd.Proxy.Spec.MasterDBUID == master.UID && p.isServing(master) {
			p.endSwitchover(st.ID, false, st.Why)
		}
	}
	return false
}

// beginSwitchover begins a requested switchover, or one for a master that an operator failed and
// that still answers.
func (p *pass) beginSwitchover(master *cluster.DB) bool {
	if p.forced[master.Spec.KeeperUID] {
		return p.beginFailed(master)
	}
	req := p.Request
	if req == nil {
		return p.planSwitchover(master)
	}
	if p.masterFailed(master) != "" {
		p.endSwitchover(req.ID, false, "the master has failed")
		return false
	}
	target, why, lags := p.mayHandOver(master, req)
	// The last reports of the two instances are from different moments. A standby that seems to
	// lag may not.
	if soon := p.mem.handover.since + 2*p.settings.SleepInterval.Duration; lags && p.Now <= soon {
		p.addWaiting(event.WaitingForTarget, event.Event{DB: master.UID, Why: why})
		p.wakeAt(soon)
		return false
	}
	if why != "" {
		p.addEvent(event.SwitchoverRefused, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Why: why})
		p.endSwitchover(req.ID, false, why)
		return false
	}
	p.addBegun(master, target, "requested by "+cmp.Or(req.By, "an operator or keeper"))
	p.putSwitchover(cluster.Switchover{
		ID: req.ID, Attempt: p.NewUID(), ClusterUID: p.cd.Cluster.UID, Master: master.UID, Target: target.UID, Phase: cluster.Preparing, Timeout: req.Timeout,
	})
	return true
}

// addBegun adds the event that a switchover from master to target begins. why is a part of a
// sentence.
func (p *pass) addBegun(master, target *cluster.DB, why string) {
	p.addEvent(event.SwitchoverStarted, event.Event{DB: target.UID, Keeper: target.Spec.KeeperUID,
		Why: "to replace keeper " + master.Spec.KeeperUID + "; " + why, Evidence: &event.Evidence{Facts: []string{why}}})
}

// beginFailed begins a switchover for a master that an operator failed, if its keeper still
// answers. Its normal shutdown loses nothing (doc/protocol.md W5).
func (p *pass) beginFailed(master *cluster.DB) bool {
	cands := p.candidates(master)
	rep := p.report(master)
	if len(cands) == 0 || p.cd.Proxy.Spec.MasterDBUID != master.UID || rep == nil || !rep.Healthy || !p.supportsSwitchover(master) || !p.supportsSwitchover(cands[0]) ||
		p.settings.Role != cluster.RoleMaster || p.mem.handover.id != "" && p.mem.handover.phase != "" {
		return false
	}
	p.cutProxies()
	account := p.accountOfFailure(master)
	account.Facts = append(account.Facts, "its keeper answers, so it was asked to shut PostgreSQL down normally")
	p.addEvent(event.MasterFailed, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Evidence: account, Why: p.failedBy(master.Spec.KeeperUID)})
	uid := p.NewUID()
	p.putSwitchover(cluster.Switchover{
		ID: uid, Attempt: uid, ClusterUID: p.cd.Cluster.UID, Master: master.UID, Target: cands[0].UID, Phase: cluster.Cutting, Failed: true,
	})
	return true
}

// supportsSwitchover reports whether the DB's keeper supports switchovers.
func (p *pass) supportsSwitchover(db *cluster.DB) bool {
	s := p.mem.keepers[db.Spec.KeeperUID]
	return s.proven && !s.info.Stopping && s.info.Features.Has(cluster.SwitchoverSupport)
}

// isHeardOf reports whether this sentinel has seen the DB's keeper report. Until then a new
// leader doesn't rely on the features that the keeper has announced.
func (p *pass) isHeardOf(db *cluster.DB) bool { return p.mem.keepers[db.Spec.KeeperUID].proven }

// mayHandOver chooses the target of a switchover, or returns why there is none. lags reports
// whether the next reports may change this.
func (p *pass) mayHandOver(master *cluster.DB, req *cluster.SwitchoverRequest) (target *cluster.DB, why string, lags bool) {
	switch {
	case req.ClusterUID != p.cd.Cluster.UID || req.Master != master.UID:
		return nil, "the master has changed since the request; try again", false
	case p.settings.Role != cluster.RoleMaster || master.Spec.Role != cluster.RoleMaster:
		return nil, "a standby cluster accepts no writes, so it needs no switchover; use stolonctl failkeeper", false
	case p.cd.Proxy.Spec.MasterDBUID != master.UID || !p.isServing(master):
		// The master may just be applying a change, such as another list of synchronous standbys.
		return nil, "the master is not ready; see stolonctl status", p.cd.Proxy.Spec.MasterDBUID == master.UID
	case !p.supportsSwitchover(master):
		return nil, fmt.Sprintf("the master's keeper, %s, doesn't support switchovers (is it of 0.17?); use stolonctl failkeeper", master.Spec.KeeperUID), !p.isHeardOf(master)
	}
	if delay := p.settings.PGParameters["recovery_min_apply_delay"]; strings.ContainsAny(delay, "123456789") {
		return nil, fmt.Sprintf("recovery_min_apply_delay (%s) delays the replay, and all writes would wait for it; set it to 0 first", delay), false
	}
	if uid := p.unsureProxy(); uid != "" && !req.Force {
		return nil, fmt.Sprintf("proxy %s is silent or of 0.17: its clients would wait until it reads the store again; use --force to switch over anyway", uid), false
	}
	cands := p.candidates(master)
	if req.Target == "" {
		p.byPriority(cands) // any of them replays the last record before it is elected
		for _, db := range cands {
			if p.cannotTakeOver(db, master) == "" {
				return db, "", false
			}
		}
		if p.allOthersStop(master) {
			return nil, "the keepers of all standbys have stopped or are stopping", false
		}
		loss, remedy := p.lastResort(master)
		return nil, event.WithRemedy("no standby can take over; "+p.whyNoCandidates(master)+loss, remedy), true
	}
	k, db := p.cd.Keepers[req.Target], p.cd.DBOf(req.Target)
	switch {
	case k == nil:
		return nil, fmt.Sprintf("keeper %q doesn't exist; stolonctl status lists the keepers", req.Target), false
	case db == master:
		return nil, fmt.Sprintf("keeper %s already has the master", req.Target), false
	case db == nil:
		return nil, fmt.Sprintf("keeper %s has no db", req.Target), false
	case !canBeMaster(k):
		return nil, fmt.Sprintf("keeper %s can't be master (--can-be-master=false)", req.Target), false
	case !db.Status.Healthy || !converged(db):
		return nil, fmt.Sprintf("the db of keeper %s is unhealthy, or is still applying a change", req.Target), false
	}
	if why := p.cannotTakeOver(db, master); why != "" {
		return nil, fmt.Sprintf("the db of keeper %s %s", req.Target, why), (p.supportsSwitchover(db) || !p.isHeardOf(db)) && !p.isLeaving(db)
	}
	inSync := cluster.Intersect(master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys)
	switch {
	case !master.Spec.SynchronousReplication || slices.Contains(inSync, db.UID):
	case !canBeSynchronous(k):
		return nil, fmt.Sprintf("keeper %s can't have a synchronous standby (--can-be-synchronous-replica=false), and only synchronous standbys have every commit", req.Target), false
	default: // it will be added to the list of synchronous standbys
		return nil, fmt.Sprintf("commits don't wait for the db of keeper %s yet, so it may lack some", req.Target), true
	}
	if !slices.Contains(cands, db) {
		return nil, fmt.Sprintf("the db of keeper %s could not be elected: it lags or is on another timeline", req.Target), true
	}
	return db, "", false
}

// cannotTakeOver returns why a candidate can't be the target of a switchover; "" if it can.
func (p *pass) cannotTakeOver(db, master *cluster.DB) string {
	rep, m := p.report(db), p.report(master)
	switch {
	case p.isLeaving(db):
		return "has a keeper that has stopped or is stopping"
	case !p.supportsSwitchover(db):
		return "has a keeper that doesn't support switchovers (is it of 0.17?)"
	case rep == nil || !rep.Healthy || !rep.ReceiverUp:
		return "does not stream from the master"
	case m.XLogPos > rep.ReplayPos && m.XLogPos-rep.ReplayPos > mostBehind:
		return fmt.Sprintf("is %d MiB behind, and at most %d are allowed", (m.XLogPos-rep.ReplayPos)>>20, mostBehind>>20)
	}
	return ""
}

// allOthersStop reports whether all other keepers have stopped or are stopping, as when all
// machines are shut down.
func (p *pass) allOthersStop(master *cluster.DB) bool {
	for _, db := range p.cd.DBs {
		if db.UID != master.UID && p.keeperOf(db).Status.Healthy && !p.isLeaving(db) {
			return false
		}
	}
	return true
}

// unsureProxy returns a proxy that may not learn of the change within a moment; "" for none.
func (p *pass) unsureProxy() string {
	for _, uid := range cluster.SortedKeys(p.mem.proxies) {
		s := p.mem.proxies[uid]
		if p.Now > p.expiry(s) {
			continue // its deadline has passed, so it forwards no clients
		}
		if !s.present || !s.info.Features.Has(cluster.AtomicCheck) || p.Now > s.since+2*p.settings.ProxyCheckInterval.Duration+time.Second {
			return uid
		}
	}
	return ""
}

func (p *pass) preparing(master, target *cluster.DB, st *cluster.Switchover, took time.Duration) bool {
	why, targetLost := p.masterFailed(master), ""
	switch {
	case !p.isPromotable(target):
		targetLost = "the target can't be elected any more"
	case p.isLeaving(target):
		targetLost = "the target's keeper is stopping"
	case master.Spec.SynchronousReplication && !slices.Contains(master.Spec.SynchronousStandbys, target.UID):
		targetLost = "the target is no longer a synchronous standby" // it can't be elected, no matter how long the sentinel waits
	}
	switch {
	case why != "":
	case !p.isWanted(st):
		why = "the request was withdrawn"
	case st.Cause == cluster.CauseDegradedDisk && p.refusesWrites(master) && p.diskToLeave(master) != "":
		why = "the disk accepts no more writes"
	case targetLost != "" && st.Cause == "" && p.Request.Target == "":
		p.addEvent(event.SwitchoverRetargeted, event.Event{DB: target.UID, Keeper: target.Spec.KeeperUID, Why: targetLost})
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtSwitchover}) // the request stays
		return false
	default:
		why = targetLost
	}
	if why == "" && took > st.Timeout {
		why = fmt.Sprintf("the preparation (a checkpoint, and the target catching up) took longer than %s (--timeout)", st.Timeout)
	}
	if why != "" {
		p.endSwitchover(st.ID, false, why)
		return false
	}
	p.wakeAt(p.mem.handover.since + st.Timeout)
	rep, m := p.report(target), p.report(master)
	h := p.reportedHandover(master, st)
	// A frozen target may look healthy for a while, and would delay the old master's shutdown. So
	// it must replay the checkpoint before clients are disconnected.
	if h == nil || !h.Prepared || rep == nil || rep.ReplayPos < h.Position || m == nil || m.XLogPos > rep.ReplayPos && m.XLogPos-rep.ReplayPos > nearlyThere ||
		!slices.Contains(p.candidates(master), target) {
		p.addWaiting(event.WaitingForPreparation, event.Event{DB: target.UID})
		return false
	}
	if p.cd.Proxy.Spec.MasterDBUID != master.UID {
		return false
	}
	p.cutProxies()
	p.addEvent(event.SwitchoverFenced, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID})
	p.nextPhase(st, cluster.Cutting)
	if st.Cause == cluster.CauseScheduled {
		p.dropScheduled()
	}
	if p.Planned != nil && p.Planned.ID == st.ID {
		planned := *p.Planned
		planned.Disconnected = true
		p.putPlanned(planned)
	}
	return true
}

// waitForCut waits for the proxies, but not for long: the old master is shut down next, and then
// a proxy that has not cut reaches nothing. The old master's keeper starts it as a primary again
// only if the leader says so or has lost the lead. In both cases this leader no longer elects the
// target (doc/protocol.md S6, W1).
func (p *pass) waitForCut(master *cluster.DB, st *cluster.Switchover, took time.Duration) bool {
	if p.cutDone(master) || took > cuttingLimit {
		p.nextPhase(st, cluster.Stopping)
	}
	p.wakeAt(p.mem.handover.since + cuttingLimit)
	return true
}

func (p *pass) stopping(master, target *cluster.DB, st *cluster.Switchover, took time.Duration) bool {
	h := p.reportedHandover(master, st)
	switch {
	case h != nil && h.Failed != "":
		return p.rollBack(st, "the old master could not be shut down: "+h.Failed)
	case h != nil && h.Stopped:
		next := *st
		next.Position = h.Position
		if p.takeOver(master, target, &next) {
			return true
		}
		p.nextPhase(&next, cluster.Shipping)
		return true
	case took > stoppingLimit:
		return p.rollBack(st, fmt.Sprintf("the old master did not shut down within %s", stoppingLimit))
	case st.Failed && h == nil && took > answerLimit:
		return p.rollBack(st, "the keeper of the failed master does not answer")
	}
	p.wakeAt(p.mem.handover.since + answerLimit)
	p.wakeAt(p.mem.handover.since + stoppingLimit)
	return true
}

func (p *pass) shipping(master, target *cluster.DB, st *cluster.Switchover, took time.Duration) bool {
	if p.takeOver(master, target, st) {
		return true
	}
	if took > shippingLimit {
		return p.rollBack(st, fmt.Sprintf("the target did not replay the old master's last record within %s", shippingLimit))
	}
	p.wakeAt(p.mem.handover.since + shippingLimit)
	return true
}

// takeOver elects the target when it has replayed the old master's last record, if the old
// master's keeper still reports that it is down. Another process of that keeper, perhaps of 0.17,
// would start it.
func (p *pass) takeOver(master, target *cluster.DB, st *cluster.Switchover) bool {
	h, m := p.reportedHandover(master, st), p.report(master)
	if h == nil || !h.Stopped || h.Position != st.Position || m != nil && m.Healthy {
		return false
	}
	rep := p.report(target)
	if rep == nil || rep.ReplayPos <= st.Position || !slices.Contains(p.candidates(master), target) {
		return false
	}
	if p.settings.SynchronousReplication && !master.Spec.SynchronousReplication {
		return false
	}
	if h.Inventory != nil {
		if losses := h.Inventory.Losses(p.mem.keepers[target.Spec.KeeperUID].info.SyncedSlots); len(losses) > 0 {
			why := strings.Join(losses, "; ")
			p.addEvent(event.UnreplicatedDataLost, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Why: why})
		}
	}
	p.elect(target, master, fmt.Sprintf("the old master was shut down at %s", st.Position))
	p.elected.PreviousDown = true
	p.restAfterRequest(master, st)
	p.nextPhase(st, cluster.Electing)
	return true
}

// reportedHandover returns what the master's keeper reports about this switchover; nil for
// nothing.
func (p *pass) reportedHandover(master *cluster.DB, st *cluster.Switchover) *cluster.Handover {
	h := p.mem.keepers[master.Spec.KeeperUID].info.Handover
	if h == nil || h.Attempt != st.Attempt {
		return nil
	}
	return h
}

// rollBack lets the old master serve clients again. A master that an operator failed is replaced
// without its help instead.
func (p *pass) rollBack(st *cluster.Switchover, why string) bool {
	if st.Failed {
		p.endSwitchover(st.ID, false, why)
		return false
	}
	p.addEvent(event.SwitchoverAborted, event.Event{DB: st.Target, Why: why})
	next := *st
	next.Why = why
	p.nextPhase(&next, cluster.RollingBack)
	return true
}

func (p *pass) nextPhase(st *cluster.Switchover, phase cluster.SwitchoverPhase) {
	next := *st
	next.Phase = phase
	p.putSwitchover(next)
}

func (p *pass) putSwitchover(st cluster.Switchover) {
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtSwitchover, Value: st})
}

// endSwitchover deletes the switchover and its request, and records the outcome.
func (p *pass) endSwitchover(id string, done bool, why string) {
	if p.Switchover != nil {
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtSwitchover})
	}
	if p.Request != nil && p.Request.ID == id {
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtSwitchoverRequest})
	}
	if p.Switchover != nil && p.Switchover.Failed { // no command waits for the outcome
		if !done {
			p.addEvent(event.UncleanMasterShutdown, event.Event{Why: why})
		}
		return
	}
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtSwitchoverOutcome, Value: cluster.SwitchoverOutcome{ID: id, Done: done, Why: why}})
	code := event.SwitchoverDone
	if !done {
		code = event.SwitchoverFailed
	}
	p.addEvent(code, event.Event{Why: why})
}

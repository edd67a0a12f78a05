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

// The leading sentinel begins some switchovers by itself: to move the master off a degraded disk,
// or back to the keeper that operators prefer. They have the same steps as requested switchovers,
// and are refused for the same reasons (doc/protocol.md S20).
const (
	// plannedRest is the shortest time between two planned switchovers, whatever their reasons,
	// if the first one disconnected clients. So the master doesn't move back and forth.
	plannedRest = 24 * time.Hour
	// retryRest is the same for a switchover that ended before clients were disconnected.
	retryRest = 15 * time.Minute
	// calmFor is how long the disks of a keeper must have been healthy before it can become
	// master after they were degraded.
	calmFor = time.Hour
	// settledAfter is how long the standby of a preferred keeper must have kept up before the
	// master returns there.
	settledAfter = 10 * time.Minute
	// plannedTimeout limits the checkpoint, which takes long on a slow disk. Clients are served
	// in the meantime.
	plannedTimeout = 5 * time.Minute
)

// observeDisks records since when keepers have had degraded disks, and when they last had some.
// Disks that accept no writes are counted separately, because slow disks do that for moments.
func (m *Memory) observeDisks(mem Memory, now time.Duration) {
	note := func(in *map[string]time.Duration, uid string, at time.Duration) {
		if *in == nil { // the usual case
			*in = map[string]time.Duration{}
		}
		(*in)[uid] = at
	}
	for uid, s := range m.keepers {
		since, was := mem.degraded[uid]
		recovered, before := mem.recovered[uid]
		switch is := len(s.info.DegradedDisks) > 0; {
		case is && was && (!takesNoWrites(s.info.DegradedDisks) || takesNoWrites(mem.keepers[uid].info.DegradedDisks)):
			note(&m.degraded, uid, since)
		case is:
			note(&m.degraded, uid, now)
		case was:
			note(&m.recovered, uid, now)
		case before:
			note(&m.recovered, uid, recovered)
		}
	}
}

// observePlanned records since when the record of the last planned switchover has existed. It
// restarts the count when that switchover reaches another stage or ends.
func (m *Memory) observePlanned(mem Memory, v View, now time.Duration) {
	r := v.Planned
	if r == nil {
		return
	}
	m.planned = handoverSight{id: r.ID, since: now}
	if r.Disconnected {
		m.planned.phase = cluster.Cutting
	}
	if last := mem.planned; v.Switchover == nil && last.id == m.planned.id && last.phase == m.planned.phase {
		m.planned.since = last.since
	}
}

// planSwitchover begins a switchover that no operator has requested for now, if there is a
// reason. It reports whether the pass must do nothing else.
func (p *pass) planSwitchover(master *cluster.DB) bool {
	if p.beginScheduled(master) {
		return true
	}
	rests := p.restsFromPlanned()
	if !p.isServing(master) {
		return false
	}
	if state := p.diskToLeave(master); state != "" {
		return p.leaveDisk(master, state, rests)
	}
	return !rests && p.returnToPreferred(master)
}

// leaveDisk moves the master away from a keeper whose disk is in that state.
func (p *pass) leaveDisk(master *cluster.DB, state cluster.DiskState, rests bool) bool {
	refusesWrites := p.refusesWrites(master)
	if rests && p.Planned.Cause != "" && !(refusesWrites && p.mayLeaveHanging()) {
		return false
	}
	why := fmt.Sprintf("a disk of keeper %s %s", master.Spec.KeeperUID, inWords(state))
	target := p.successorFor(master, refusesWrites)
	switch {
	case target == nil:
		p.addWaiting(event.DiskSwitchoverBlocked, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Why: why + ", and " + p.whyNoSuccessor(master)})
		return false
	case refusesWrites:
		p.failForDisk(master, why)
	default:
		p.beginPlanned(master, target, cluster.CauseDegradedDisk, why)
	}
	return true
}

// inWords describes the state of a disk.
func inWords(state cluster.DiskState) string {
	return map[cluster.DiskState]string{cluster.DiskStalled: "hangs", cluster.DiskFailing: "refuses writes", cluster.DiskFull: "is nearly full", cluster.DiskSlow: "is slow"}[state]
}

// mayLeaveHanging reports whether the master may leave a disk that accepts no writes although it
// is too early for another planned switchover: no client can write before that. The successor's
// disks must have been healthy for long, so the master doesn't move back and forth between two
// bad disks.
func (p *pass) mayLeaveHanging() bool {
	until := p.mem.planned.since + retryRest
	if p.Planned.Disconnected && p.Now <= until {
		p.wakeAt(until)
		return false
	}
	return true
}

// returnToPreferred moves the master back to the keeper that operators prefer.
func (p *pass) returnToPreferred(master *cluster.DB) bool {
	db := p.returnsTo(master)
	if db == nil {
		return false
	}
	req := cluster.SwitchoverRequest{ClusterUID: p.cd.Cluster.UID, Master: master.UID, Target: db.Spec.KeeperUID}
	if target, why, _ := p.mayHandOver(master, &req); target == nil {
		p.addWaiting(event.FailbackDelayed, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID, Why: why})
		return false
	}
	p.beginPlanned(master, db, cluster.CauseFailback, fmt.Sprintf("%s is preferred (priority %d, not %d)", db.Spec.KeeperUID, p.priority(db), p.priority(master)))
	return true
}

// returnsTo returns the standby to which the master should return now; nil for none. It is the
// standby of the keeper with the highest priority, which must exceed the master's. It must have
// kept up for long, and its disks must be healthy.
func (p *pass) returnsTo(master *cluster.DB) *cluster.DB {
	w, err := cluster.ParseWindow(p.settings.FailbackWindow)
	if err != nil || !w.Includes(p.Wall) {
		return nil
	}
	best := master
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		if p.priority(db) > p.priority(best) && p.isPromotable(db) && p.hasKeptUp(db) && p.hasGoodDisks(db.Spec.KeeperUID) {
			best = db
		}
	}
	if best == master {
		return nil
	}
	return best
}

// hasKeptUp reports whether the standby has been streaming for long without an interruption.
func (p *pass) hasKeptUp(db *cluster.DB) bool {
	s := p.mem.dbs[db.UID]
	if !s.keepsUp {
		return false
	}
	p.wakeAt(s.keepsUpSince + settledAfter)
	return p.Now > s.keepsUpSince+settledAfter
}

// keepsUp reports whether a report is from a standby that streams and is not far behind the
// master. For the distance it uses the master's own report about the standby.
func (m *Memory) keepsUp(cd *cluster.ClusterData, rep *cluster.PostgresState) bool {
	master := cd.Master()
	if rep == nil || !rep.Healthy || !rep.ReceiverUp || master == nil {
		return false
	}
	of := m.report(master)
	return of != nil && of.XLogPos <= max(rep.ReplayPos, of.Replayed[rep.UID])+mostBehind
}

// listNextMaster adds the target of a switchover to the list of synchronous standbys, in place of
// another one, because only a listed standby can be elected. It stays listed until the switchover
// is over.
func (p *pass) listNextMaster(listed []string, master *cluster.DB) []string {
	if len(listed) == 0 || p.report(master) == nil {
		return listed
	}
	db := p.nextMaster(master)
	if db == nil || db.UID == master.UID || slices.Contains(listed, db.UID) || p.standingOf(db, master) != good || !canBeMaster(p.keeperOf(db)) || !p.canConfirmCommits(db, master) {
		return listed
	}
	return append(slices.Clone(listed[:len(listed)-1]), db.UID)
}

// nextMaster returns the standby that will become master in a switchover, now or when it has
// every commit; nil for none.
func (p *pass) nextMaster(master *cluster.DB) *cluster.DB {
	asked := ""
	switch {
	case p.Switchover != nil:
		return p.cd.DBs[p.Switchover.Target]
	case p.Request != nil:
		asked = p.Request.Target
	case p.Scheduled != nil && !p.Wall.Before(p.Scheduled.At):
		asked = p.Scheduled.Target
	}
	if db := p.cd.DBOf(asked); db != nil && p.mayBeListed(db, master) {
		return db
	}
	if asked != "" || p.Planned != nil {
		return nil
	}
	if p.diskToLeave(master) != "" && !p.refusesWrites(master) {
		return p.offDisk(master)
	}
	return p.returnsTo(master)
}

// mayBeListed reports whether a standby could take over when commits wait for it.
func (p *pass) mayBeListed(db, master *cluster.DB) bool {
	return canBeMaster(p.keeperOf(db)) && p.canConfirmCommits(db, master) && p.cannotTakeOver(db, master) == ""
}

// offDisk returns the standby that takes over when the master leaves a degraded disk; nil for
// none.
func (p *pass) offDisk(master *cluster.DB) *cluster.DB {
	if db := p.successorFor(master, false); db != nil {
		return db
	}
	others := slices.Clone(p.standbys(master)[good])
	p.byPriority(others)
	i := slices.IndexFunc(others, func(db *cluster.DB) bool { return p.hasGoodDisks(db.Spec.KeeperUID) && p.mayBeListed(db, master) })
	if i < 0 {
		return nil
	}
	return others[i]
}

// whyNoSuccessor returns why no other keeper can take over from a master with a degraded disk.
func (p *pass) whyNoSuccessor(master *cluster.DB) string {
	var out []string
	for _, uid := range cluster.SortedKeys(p.cd.Keepers) {
		why := ""
		if uid == master.Spec.KeeperUID {
			continue
		}
		if p.hasGoodDisks(uid) {
			_, why, _ = p.mayHandOver(master, &cluster.SwitchoverRequest{ClusterUID: p.cd.Cluster.UID, Master: master.UID, Target: uid})
			why = cmp.Or(why, fmt.Sprintf("keeper %s may lack the last commits", uid))
		} else {
			why = fmt.Sprintf("a disk of keeper %s is degraded too, or was within the last hour", uid) // calmFor
		}
		if !slices.Contains(out, why) {
			out = append(out, why)
		}
	}
	if len(out) == 0 {
		return "there is no other keeper"
	}
	return strings.Join(out, "; ")
}

// restAfterRequest prevents planned switchovers for a while after a requested one. This is
// written with the election, because the sentinel may no longer lead at the end.
func (p *pass) restAfterRequest(master *cluster.DB, st *cluster.Switchover) {
	if p.settings.FailbackWindow != "" && (st.Cause == "" || st.Cause == cluster.CauseScheduled) && !p.wasFailedForDisk(master.Spec.KeeperUID) {
		p.putPlanned(cluster.PlannedSwitchover{ID: st.ID, ClusterUID: st.ClusterUID, Disconnected: true})
	}
}

// restsFromPlanned reports whether it is too early for another planned switchover.
func (p *pass) restsFromPlanned() bool {
	r := p.Planned
	if r == nil {
		return false
	}
	until := p.mem.planned.since + retryRest
	if r.Disconnected {
		until = p.mem.planned.since + plannedRest
	}
	if r.ClusterUID == p.cd.Cluster.UID && p.Now <= until {
		p.wakeAt(until)
		return true
	}
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtPlanned})
	return false
}

// diskToLeave returns the state of the worst disk that the master should leave; "" for none.
func (p *pass) diskToLeave(master *cluster.DB) cluster.DiskState {
	if !p.settings.SwitchoverOnDegraded {
		return ""
	}
	if until := p.mem.degraded[master.Spec.KeeperUID] + p.settings.FailInterval.Duration; p.Now <= until {
		p.wakeAt(until)
		return ""
	}
	return p.worstDisk(master)
}

// worstDisk returns the worst state of the DB's disks; "" if all are healthy.
func (p *pass) worstDisk(db *cluster.DB) cluster.DiskState {
	disks := p.mem.keepers[db.Spec.KeeperUID].info.DegradedDisks
	for _, state := range []cluster.DiskState{cluster.DiskStalled, cluster.DiskFailing, cluster.DiskFull, cluster.DiskSlow} {
		if slices.ContainsFunc(disks, func(d cluster.DegradedDisk) bool { return d.State == state }) {
			return state
		}
	}
	return ""
}

// refusesWrites reports whether a disk of the DB accepts no writes.
func (p *pass) refusesWrites(db *cluster.DB) bool {
	return takesNoWrites(p.mem.keepers[db.Spec.KeeperUID].info.DegradedDisks)
}

// takesNoWrites reports whether one of the disks accepts no writes.
func takesNoWrites(disks []cluster.DegradedDisk) bool {
	return slices.ContainsFunc(disks, func(d cluster.DegradedDisk) bool {
		return d.State == cluster.DiskStalled || d.State == cluster.DiskFailing
	})
}

// successorFor returns the preferred DB among those to which a switchover is possible and whose
// disks are healthy; nil for none. If the master can't shut down normally, the successor must
// already have all its WAL, and silent proxies don't matter.
func (p *pass) successorFor(master *cluster.DB, disorderly bool) *cluster.DB {
	cands := p.candidates(master)
	p.byPriority(cands)
	for _, db := range cands {
		if !p.hasGoodDisks(db.Spec.KeeperUID) || disorderly && !master.Spec.SynchronousReplication && db.Status.XLogPos < master.Status.XLogPos {
			continue
		}
		req := cluster.SwitchoverRequest{ClusterUID: p.cd.Cluster.UID, Master: master.UID, Target: db.Spec.KeeperUID, Force: disorderly}
		if target, _, _ := p.mayHandOver(master, &req); target != nil {
			return target
		}
	}
	return nil
}

// hasGoodDisks reports whether no disk of the keeper is degraded, or was lately.
func (p *pass) hasGoodDisks(keeper string) bool {
	if _, degraded := p.mem.degraded[keeper]; degraded {
		return false
	}
	recovered, was := p.mem.recovered[keeper]
	if was && p.Now <= recovered+calmFor {
		p.wakeAt(recovered + calmFor)
		return false
	}
	return true
}

// beginPlanned begins a switchover and records it, so that the next one doesn't follow soon.
func (p *pass) beginPlanned(master, target *cluster.DB, cause cluster.SwitchoverCause, why string) {
	id := p.beginUnasked(master, target, cause, why)
	p.putPlanned(cluster.PlannedSwitchover{ID: id, ClusterUID: p.cd.Cluster.UID, Cause: cause, Keeper: master.Spec.KeeperUID})
}

// beginUnasked begins a switchover for which no command waits, and returns its ID.
func (p *pass) beginUnasked(master, target *cluster.DB, cause cluster.SwitchoverCause, why string) string {
	p.addBegun(master, target, why)
	id := p.NewUID()
	p.putSwitchover(cluster.Switchover{
		ID: id, Attempt: id, ClusterUID: p.cd.Cluster.UID, Master: master.UID, Target: target.UID, Phase: cluster.Preparing, Timeout: plannedTimeout, Cause: cause,
	})
	return id
}

// failForDisk replaces the master as "stolonctl failkeeper" does. A master whose disk accepts no
// writes can neither make a checkpoint nor shut down normally. Without synchronous replication
// this loses nothing if the successor has all its WAL, because no more WAL can be written.
func (p *pass) failForDisk(master *cluster.DB, why string) {
	p.keeperOf(master).Status.ForceFail = true
	p.addEvent(event.MasterDiskFailed, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Why: why})
	p.putPlanned(cluster.PlannedSwitchover{ID: p.NewUID(), ClusterUID: p.cd.Cluster.UID, Cause: cluster.CauseDegradedDisk, Keeper: master.Spec.KeeperUID, Disconnected: true, Failed: true})
}

// failedBy returns why a running keeper was failed.
func (p *pass) failedBy(keeper string) string {
	if p.wasFailedForDisk(keeper) {
		return "the master was failed because of its disk"
	}
	return "the master was failed by an operator"
}

// wasFailedForDisk reports whether failForDisk has failed the keeper, and not an operator.
func (p *pass) wasFailedForDisk(keeper string) bool {
	r := p.Planned
	return r != nil && r.Failed && r.Keeper == keeper && p.Now <= p.mem.planned.since+time.Minute
}

// putPlanned records the switchover instead of the last one. If the same pass deletes the old
// record, it drops that deletion, because a transaction can write a key only once.
func (p *pass) putPlanned(r cluster.PlannedSwitchover) {
	p.out.Ext = slices.DeleteFunc(p.out.Ext, func(w ExtWrite) bool { return w.Name == cluster.ExtPlanned })
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtPlanned, Value: r})
}

// isWanted reports whether the switchover is still wanted. A request of an operator replaces a
// planned switchover.
func (p *pass) isWanted(st *cluster.Switchover) bool {
	if st.Cause != "" {
		return p.Request == nil && (st.Cause != cluster.CauseScheduled || p.Scheduled != nil && !p.Wall.Before(p.Scheduled.At))
	}
	return p.Request != nil && p.Request.ID == st.ID
}

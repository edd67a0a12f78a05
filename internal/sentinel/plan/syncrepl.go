package plan

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// syncStandbys moves the master's list of synchronous standbys one step. Two lists make this
// safe. Spec has the standbys for which the master must wait, and Known those of them that were
// seen in sync since. Only DBs in both may be elected. Neither list changes in a way that a DB in
// both could lack an acknowledged commit: a replacement goes {a}, {a,b}, {b} (doc/protocol.md
// S8).
func (p *pass) syncStandbys(master *cluster.DB) {
	if !p.settings.Synchronous() {
		clearSynchronousStandbys(master)
		return
	}
	spec := slices.Clone(master.Spec.SynchronousStandbys)
	known := master.Status.SynchronousStandbys
	if !cluster.SameSet(known, spec) {
		known = p.knownInSync(master, spec, known)
		if p.replacedIsBack(master, spec, known) || slices.ContainsFunc(spec, func(uid string) bool {
			return !slices.Contains(known, uid) && (p.isHopeless(uid, master) || p.isOvertaken(uid, spec, known, master))
		}) {
			spec = slices.Clone(known)
		}
		master.Status.SynchronousStandbys = known
		p.tellDoubted(master)
		if !cluster.SameSet(known, spec) {
			p.addWaiting(event.WaitingForSyncStandbys, event.Event{DB: master.UID, Args: []any{spec, known}})
			return
		}
	}
	next := p.chooseSync(master, spec)
	if !cluster.SameSet(next, master.Spec.SynchronousStandbys) {
		p.addEvent(event.SyncStandbysChanged, event.Event{
			DB:   master.UID,
			Why:  fmt.Sprintf("%v -> %v", p.keepersOf(master.Spec.SynchronousStandbys), p.keepersOf(next)),
			Args: []any{master.Spec.SynchronousStandbys, next},
		})
	}
	p.setSynchronousStandbys(master, next)
	known = cluster.Intersect(known, next)
	slices.Sort(known)
	master.Status.SynchronousStandbys = known
}

// keepersOf maps DB UIDs to keeper UIDs, which are what operators see. A removed DB keeps its UID.
func (p *pass) keepersOf(dbUIDs []string) []string {
	names := slices.Clone(dbUIDs)
	for i, uid := range dbUIDs {
		if db := p.cd.DBs[uid]; db != nil {
			names[i] = db.Spec.KeeperUID
		}
	}
	return names
}

// wellAndLost returns which of the standbys are well, so that commits don't wait for them, and
// which have just lost the master and may return in a moment. Those that are hopeless are neither.
func (p *pass) wellAndLost(uids []string, master *cluster.DB) (well, lost []string) {
	well = slices.DeleteFunc(slices.Clone(uids), func(uid string) bool { return p.isHopeless(uid, master) })
	slices.Sort(well)
	lost = slices.DeleteFunc(slices.Clone(well), func(uid string) bool { return !p.justLost(uid, master) })
	return slices.DeleteFunc(well, func(uid string) bool { return slices.Contains(lost, uid) }), lost
}

// replacedIsBack reports whether the list is full again without the new standbys that were to
// replace one of it, however close these are. Otherwise commits would continue to wait for them.
func (p *pass) replacedIsBack(master *cluster.DB, spec, known []string) bool {
	most := int(p.settings.MaxSynchronousStandbys)
	if !p.anyCanBeMaster(known) && slices.ContainsFunc(spec, func(uid string) bool {
		return p.standbyCanBeMaster(uid) && p.cd.DBs[uid].Status.XLogPos+mostBehind > master.Status.XLogPos
	}) {
		return false // it is the only DB that could be elected, and will be in sync in a moment
	}
	well, _ := p.wellAndLost(known, master)
	return len(well) >= most
}

// knownInSync returns Known plus the standbys that a report proves to be in sync under the
// current list. A report of an earlier generation proves nothing, because the list may not have
// been in force.
func (p *pass) knownInSync(master *cluster.DB, spec, known []string) []string {
	out := cluster.Intersect(known, spec)
	rep := p.report(master)
	if rep != nil && rep.Healthy && rep.Generation == master.Generation {
		for _, uid := range cluster.Intersect(spec, rep.SynchronousStandbys) {
			if !slices.Contains(out, uid) && p.isProvenInSync(uid, master, rep) && p.hasRegainedWAL(uid) {
				out = append(out, uid)
				r := p.progress[uid]
				r.LostFrom = 0
				p.progress[uid] = r
			}
		}
	}
	slices.Sort(out)
	return out
}

// isDoubted reports whether another WAL client may have confirmed commits in the standby's name,
// so that the standby may lack them.
func (p *pass) isDoubted(uid string, master *cluster.DB) bool {
	rep := p.report(master)
	return rep != nil && slices.Contains(rep.UnverifiedStandbys, uid)
}

func (p *pass) isAnyDoubted(uids []string, master *cluster.DB) bool {
	return slices.ContainsFunc(uids, func(uid string) bool { return p.isDoubted(uid, master) })
}

// isImpersonated reports whether the standby, according to its report since the cut, has replayed
// less than was confirmed to the master in its name. Then a copy of the standby, with its
// replication slot, has confirmed commits that the standby lacks.
func (p *pass) isImpersonated(db *cluster.DB) bool {
	rep := p.report(p.cd.Master())
	if rep == nil || !p.runsOurKeeper(db) || !p.reportedSinceCut(db) || p.replayed(db) >= rep.Replayed[db.UID] {
		return false
	}
	if p.Now > p.reportDeadline() { // until then it may still be replaying
		p.addWaiting(event.SyncStandbyIneligible, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID, Why: fmt.Sprintf(
			"it has replayed up to %s, but another client has confirmed %s in its name: is a copy of its machine running? Only the master and that copy have the commits in between",
			p.replayed(db), rep.Replayed[db.UID])})
	}
	return true
}

// tellDoubted reports the standbys that can't be elected for these reasons.
func (p *pass) tellDoubted(master *cluster.DB) {
	for _, uid := range master.Spec.SynchronousStandbys {
		if db := p.cd.DBs[uid]; db != nil && p.isDoubted(uid, master) {
			p.addWaiting(event.SyncStandbyIneligible, event.Event{DB: uid, Keeper: db.Spec.KeeperUID, Why: fmt.Sprintf(
				"another WAL client uses its application_name %s and may have confirmed commits that the standby lacks: give that client another name",
				conf.ApplicationName(uid))})
		}
	}
}

// isProvenInSync reports whether "in sync" in the report means that the standby has flushed
// everything that was acknowledged before the master waited for it. Keepers of this version check
// this themselves, and report the generation that was in force. Keepers of 0.17 don't, so the
// standby must have reached the master's position in the first report of that generation.
func (p *pass) isProvenInSync(uid string, master *cluster.DB, rep *cluster.PostgresState) bool {
	db := p.cd.DBs[uid]
	if db != nil && !p.isStreaming(db) {
		return false // another client uses the standby's name
	}
	if p.runsOurKeeper(master) {
		return rep.SyncGeneration == master.Generation
	}
	first := p.mem.dbs[master.UID].generationFirst
	if db == nil || first == 0 {
		return false
	}
	own := p.report(db)
	return own != nil && own.Healthy && own.XLogPos >= first
}

// isHopeless reports whether the standby will not be in sync any more, or should be replaced by
// another one.
func (p *pass) isHopeless(uid string, master *cluster.DB) bool {
	db := p.cd.DBs[uid]
	if db == nil {
		return true
	}
	st := p.standingOf(db, master)
	return st == failed || st == invalid || !db.Status.Healthy || p.isCutOff(db, master) || p.isMissingForLong(db, master) ||
		(p.isLeaving(db) || p.isDoubted(uid, master)) && p.enoughWithout(db, master)
}

// isOvertaken reports whether a listed standby, which is not known to be in sync yet, is far behind
// the master, while as many others as the spec requires are in sync, or one that isn't listed has
// caught up. A new master lists whatever standbys there are, and commits would wait for as long as
// it takes to catch up. A standby that is closer stays until the list is full without it (see
// replacedIsBack), because it will be in sync in a moment.
func (p *pass) isOvertaken(uid string, listed, known []string, master *cluster.DB) bool {
	if !p.isBehind(p.cd.DBs[uid], master, mostBehind) {
		return false
	}
	well, _ := p.wellAndLost(known, master)
	return len(well) >= max(1, int(p.settings.MinSynchronousStandbys)) || slices.ContainsFunc(p.standbys(master)[good], func(db *cluster.DB) bool {
		return !slices.Contains(listed, db.UID) && p.canConfirmCommits(db, master) && !p.isBehind(db, master, nearlyThere)
	})
}

// isBehind reports whether the standby lacks more than that many bytes of the master's WAL. The
// master's report says how far the standby had come at the same moment; that of 0.17 doesn't, and
// then this returns false, because two reports are from two moments.
func (p *pass) isBehind(db, master *cluster.DB, bytes wal.LSN) bool {
	rep := p.report(master)
	return rep != nil && p.runsOurKeeper(master) && max(db.Status.XLogPos, rep.Flushed[db.UID])+bytes < rep.XLogPos
}

// isCutOff reports whether a running standby has not reached the master for FailInterval, while
// another suitable standby streams. It would delay every write for as long as the network between
// the two machines is down. The other standby shows that the master itself is reachable. If the
// master were not, the standby would have to stay listed, or no DB could be elected.
func (p *pass) isCutOff(db, master *cluster.DB) bool {
	s := p.mem.dbs[db.UID]
	if !s.cutOff || !p.runsOurKeeper(db) {
		return false
	}
	if limit := s.cutOffSince + p.settings.FailInterval.Duration; p.Now <= limit {
		p.wakeAt(limit)
		return false
	}
	return p.anotherStreams(db, master)
}

// chooseSync returns the next list after prev, whose members are known to be in sync.
func (p *pass) chooseSync(master *cluster.DB, prev []string) []string {
	least, most := int(p.settings.MinSynchronousStandbys), int(p.settings.MaxSynchronousStandbys)
	exists := func(uid string) bool { return p.cd.DBs[uid] != nil }
	// A standby that has just lost the master stays, unless another one can take its place.
	next, lost := p.wellAndLost(prev, master)
	// If there are more than required, one that can be master stays.
	if i := slices.IndexFunc(next, p.standbyCanBeMaster); i >= most {
		next[0] = next[i]
	}
	next = next[:min(len(next), most)]

	healthy := p.standbys(master)[good]
	p.byProgress(healthy)
	if future := p.futureMasterToList(next, healthy, master); future != nil {
		next = append(next[:min(len(next), most-1)], future.UID)
	}
	for _, db := range healthy {
		if len(next) >= most {
			break
		}
		// Commits must not wait until a further standby has caught up, as after its copy.
		wait := len(next) >= least && p.isBehind(db, master, mostBehind)
		if !slices.Contains(next, db.UID) && p.canConfirmCommits(db, master) && !wait {
			next = append(next, db.UID)
		}
	}
	next = p.listNextMaster(p.spreadOverZones(next, prev, healthy, master), master)
	next = append(next, lost[:min(len(lost), most-len(next))]...)
	// A failed standby stays listed if there is no other one. Its confirmation was required, so
	// writes wait instead of being unconfirmed.
	for _, uid := range prev {
		if len(next) < least && exists(uid) && !slices.Contains(next, uid) {
			next = append(next, uid)
		}
	}
	// New standbys are added to those in sync. The old ones are removed when the new ones are in
	// sync too, and when the master has been heard of: after a pause it counts as healthy, but may
	// be dead, and then no other DB than its listed standbys can replace it.
	if !p.isHeardOf(master) || slices.ContainsFunc(next, func(uid string) bool { return !slices.Contains(prev, uid) }) {
		for _, uid := range prev {
			if exists(uid) && !slices.Contains(next, uid) {
				next = append(next, uid)
			}
		}
	}
	slices.Sort(next)
	return next
}

// anyCanBeMaster reports whether one of the standbys can be master. If none of the listed ones
// can, no DB can be elected after the master's death.
func (p *pass) anyCanBeMaster(uids []string) bool {
	return slices.ContainsFunc(uids, p.standbyCanBeMaster)
}

// standbyCanBeMaster reports whether the standby can be master.
func (p *pass) standbyCanBeMaster(uid string) bool {
	db := p.cd.DBs[uid]
	return db != nil && canBeMaster(p.keeperOf(db))
}

// futureMasterToList returns a standby that must be listed because it can be master and none of
// the listed ones can; nil if there is no need, or no such standby. Standbys that lag far behind
// are left out, because writes would wait for them.
func (p *pass) futureMasterToList(listed []string, healthy []*cluster.DB, master *cluster.DB) *cluster.DB {
	if p.anyCanBeMaster(listed) {
		return nil
	}
	i := slices.IndexFunc(healthy, func(db *cluster.DB) bool {
		return canBeMaster(p.keeperOf(db)) && p.canConfirmCommits(db, master) &&
			(len(listed) == 0 || db.Status.XLogPos+nearlyThere > master.Status.XLogPos)
	})
	if i < 0 {
		return nil
	}
	return healthy[i]
}

// isStreaming reports whether the DB's WAL receiver is connected. Otherwise writes would wait for
// it in vain. Keepers of 0.17 don't report this.
func (p *pass) isStreaming(db *cluster.DB) bool {
	rep := p.report(db)
	return !p.runsOurKeeper(db) || rep != nil && rep.ReceiverUp
}

// setSynchronousStandbys sets the master's list to uids, and adds the placeholder if there are
// too few.
func (p *pass) setSynchronousStandbys(master *cluster.DB, uids []string) {
	slices.Sort(uids)
	external := []string{}
	if len(uids) < int(p.settings.MinSynchronousStandbys) {
		external = []string{conf.FakeStandby}
	}
	master.Spec.SynchronousReplication = true
	master.Spec.SynchronousStandbys = uids
	master.Spec.ExternalSynchronousStandbys = external
}

// clearSynchronousStandbys sets the lists to null, as 0.17 does without synchronous replication.
// For 0.17, null and an empty list differ.
func clearSynchronousStandbys(db *cluster.DB) {
	db.Spec.SynchronousReplication = false
	db.Spec.SynchronousStandbys = nil
	db.Spec.ExternalSynchronousStandbys = nil
	db.Status.SynchronousStandbys = nil
}

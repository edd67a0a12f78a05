package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// finalWait is how long an election waits, after the proxies have cut, for standbys to lose their
// old master and report their final positions (doc/protocol.md S9).
const finalWait = 300 * time.Millisecond

// masterFailed returns why the master must be replaced, such as "the master is dead"; "" if there
// is no need.
func (p *pass) masterFailed(master *cluster.DB) string {
	if !master.Status.Healthy {
		if p.forced[master.Spec.KeeperUID] {
			return p.failedBy(master.Spec.KeeperUID)
		}
		if p.isConfirmedDead(master) {
			return "the master is dead"
		}
		return p.whyUnhealthy(master)
	}
	if master.Spec.SynchronousReplication && p.lacksWAL(master.UID) {
		return "the master has lost WAL"
	}
	// A primary that serves but can't apply a change is reported. To replace it would
	// cause an outage.
	if p.convergenceFailed(master) {
		if p.cd.Proxy.Spec.MasterDBUID == master.UID && master.Status.CurrentGeneration > 0 {
			p.addWaiting(event.MasterNotConverged, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID})
			return ""
		}
		return "the master has not become a primary in time"
	}
	return ""
}

// whyUnhealthy returns what is wrong with an unhealthy master that is not known to be dead. The
// text has no times: it is the same in each pass.
func (p *pass) whyUnhealthy(master *cluster.DB) string {
	keeper, rep := p.keeperOf(master), p.report(master)
	switch {
	case !keeper.Status.Healthy && keeper.Status.Ended == cluster.Stopped:
		return "the master's keeper was stopped"
	case !keeper.Status.Healthy:
		return "the master's keeper is silent"
	case rep != nil && rep.Killed:
		return "the master's PostgreSQL was killed for a drill"
	case rep != nil && rep.StartFailures >= cluster.MaxStartFailures:
		return "the master's PostgreSQL does not start"
	case rep != nil && rep.LoginError != "":
		return "the master's keeper can't log in to PostgreSQL"
	case rep != nil && rep.Hung:
		return "the master's PostgreSQL answers no new connections"
	}
	return "the master's PostgreSQL does not answer"
}

// replaceMaster takes the next step to replace a failed master: cut the route, wait until every
// proxy has cut, elect. The order is the same for every reason, because even a backend of a dead
// master may still finish and acknowledge a write (doc/protocol.md S2).
func (p *pass) replaceMaster(master *cluster.DB, why string) {
	at := event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Why: why}
	cands := p.candidates(master)
	if len(cands) == 0 && p.mayCatchUp(master) {
		p.addWaiting(event.WaitingForCatchUp, at)
		return
	}
	if len(cands) == 0 {
		p.out.WhyNotReplaced = p.whyNoCandidates(master)
		loss, remedy := p.lastResort(master)
		at.Why += "; " + p.out.WhyNotReplaced + loss
		at.Remedy = remedy
		p.addWaiting(event.NoEligibleMasters, at)
		return
	}
	if p.cd.Proxy.Spec.MasterDBUID != "" {
		p.cutProxies()
		at.Evidence = p.accountOfFailure(master)
		p.addEvent(event.MasterFailed, at)
		return
	}
	if !p.cutDone(master) {
		return
	}
	cands = p.comparableCandidates(cands, master.Spec.SynchronousReplication)
	if len(cands) == 0 || p.stillSends(master, cands[0]) || p.awaitsFollowers(cands[0], master) {
		return
	}
	p.elect(cands[0], master, why)
}

// lastWALWait is how long an election waits for the last WAL of a master that an operator failed,
// and that is alive but did not shut down normally.
const lastWALWait = 5 * time.Second

// stillSends reports whether an operator failed a master that is alive, and db still receives
// commits that were acknowledged before the cut. With synchronous replication db already has
// these.
func (p *pass) stillSends(master, db *cluster.DB) bool {
	until := max(p.mem.route.since, p.mem.handover.since) + lastWALWait
	if !p.forced[master.Spec.KeeperUID] || master.Spec.SynchronousReplication || p.Now > until || !p.reportedSinceCut(master) || !p.report(db).ReceiverUp {
		return false
	}
	if p.report(master).Healthy && db.Status.XLogPos >= master.Status.XLogPos {
		return false
	}
	p.addWaiting(event.WaitingForLastWAL, event.Event{DB: db.UID})
	p.wakeAt(until)
	return true
}

// followersWait is how long an election waits for reports of the standbys that could become the
// new master's synchronous standbys. They report at once when the route is cut.
const followersWait = 100 * time.Millisecond

// awaitsFollowers reports whether a running standby that could confirm commits of db has not
// reported since the cut. If db were elected without it, no commit would be acknowledged, and no
// DB could replace db, until another list is in force.
func (p *pass) awaitsFollowers(db, master *cluster.DB) bool {
	until, missing, reported := p.mem.route.since+followersWait, 0, 0
	for _, b := range p.standbys(master)[good] {
		switch {
		case b.UID == db.UID || !canBeSynchronous(p.keeperOf(b)) || p.leftPingUnanswered(b):
		case !p.reportedSinceCut(b):
			missing++
		case isRunning(p.report(b)):
			reported++
		}
	}
	if !p.settings.Synchronous() || missing == 0 || reported >= int(p.settings.MaxSynchronousStandbys) || p.Now > until {
		return false
	}
	p.wakeAt(until)
	return true
}

// mayCatchUp reports whether an operator has just failed the master, and a standby seems to lag
// too much. The reports of the two are from different moments. So under load a standby seems to
// lag until it has reported after the master.
func (p *pass) mayCatchUp(master *cluster.DB) bool {
	since, forced := p.mem.forced[master.Spec.KeeperUID]
	soon := since + 2*p.settings.SleepInterval.Duration
	if !forced || p.Now > soon || master.Spec.SynchronousReplication {
		return false
	}
	p.wakeAt(soon)
	return slices.ContainsFunc(p.standbys(master)[good], func(db *cluster.DB) bool {
		return p.isPromotable(db) && db.Status.TimelineID == master.Status.TimelineID && !slices.Contains(p.Forked, db.UID)
	})
}

// candidates returns the DBs that may become master, the best first.
//
// Without synchronous replication these are all standbys that have the master's history and lag
// little enough. If there is none, standbys of the previous timeline qualify too.
//
// With synchronous replication, according to the master's own spec, these are the standbys for
// which the master had to wait and which were known to be in sync, so that none lacks an
// acknowledged commit (doc/protocol.md S9), and those that followed the master onto its timeline
// (S11). In a standby cluster that was just promoted, the rules without synchronous replication
// apply to the standbys that have every commit since.
func (p *pass) candidates(master *cluster.DB) []*cluster.DB {
	sync := master.Spec.SynchronousReplication
	inSync := cluster.Intersect(master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys)
	var peers, onNewTimeline, stranded []*cluster.DB
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		if uid == master.UID || slices.Contains(p.Forked, uid) || !p.isPromotable(db) || sync && p.mayMissCommits(db, master) {
			continue
		}
		byLag := !sync || p.hasAllSincePromotion(db, master)
		switch {
		case p.followedNewMaster(db, master):
			if !sync || slices.Contains(p.Election.SynchronousStandbys, uid) {
				onNewTimeline = append(onNewTimeline, db)
			}
		case p.mayReturn(db, master):
			peers = append(peers, db)
		case p.standingOf(db, master) != good:
		case byLag && p.neverFollowed(db, master) && p.lagAcceptable(db, master):
			stranded = append(stranded, db)
		case db.Status.TimelineID != master.Status.TimelineID:
		case sync && (slices.Contains(inSync, uid) || p.followedUnseen(db, master)):
			peers = append(peers, db)
		case byLag && p.lagAcceptable(db, master):
			peers = append(peers, db)
		}
	}
	// These are on a later timeline. A standby that stayed on the earlier one lacks what they
	// have.
	if len(onNewTimeline) > 0 {
		peers = onNewTimeline
	}
	if len(peers) == 0 {
		peers = stranded
	}
	p.byProgress(peers)
	return peers
}

// neverFollowed reports whether db is a standby on the timeline that the master left, and had not
// followed the master when that failed. A standby on an even earlier timeline is no candidate:
// its new timeline would have a lower number than the master's, and that is how an old store is
// recognized (see contradicted).
func (p *pass) neverFollowed(db, master *cluster.DB) bool {
	return !isMasterType(db) && db.Status.TimelineID+1 == master.Status.TimelineID && p.wasSeenPromoted(master)
}

// wasSeenPromoted reports whether the master's recorded timeline is its own, and not that from
// before its promotion. A master may die before a sentinel has seen its new timeline. A sentinel of
// 0.17 leaves no record of the election.
func (p *pass) wasSeenPromoted(master *cluster.DB) bool {
	if r := p.validElection(master); r != nil {
		return master.Status.TimelineID > r.Timeline
	}
	last := p.mem.dbs[master.UID].last
	return last != nil && last.Primary
}

// isPromotable reports whether the DB is healthy and its keeper may be master. A DB is unhealthy
// if its keeper is silent or was failed by an operator (see recordDB).
func (p *pass) isPromotable(db *cluster.DB) bool {
	return db.Status.Healthy && converged(db) && canBeMaster(p.keeperOf(db))
}

// validElection returns the record of the master's election if it is still valid: the master must
// have the same standbys as at its election. A sentinel of 0.17 changes the standbys without
// changing the record (doc/protocol.md V4).
func (p *pass) validElection(master *cluster.DB) *ElectionRecord {
	r := p.Election
	stored := p.old.DBs[master.UID]
	if r == nil || stored == nil || r.ClusterUID != p.cd.Cluster.UID || r.DB != master.UID || r.Generation != stored.Generation {
		return nil
	}
	return r
}

// followedNewMaster reports whether the DB replayed past the point where the master's own
// timeline begins, even if the master died before a sentinel saw it promoted. Such a DB has
// everything that the master can have acknowledged since its election with these standbys
// (doc/protocol.md S11).
func (p *pass) followedNewMaster(db, master *cluster.DB) bool {
	r := p.validElection(master)
	rep := p.report(db)
	if r == nil || !p.reportedSinceCut(db) || master.Status.TimelineID > r.Timeline {
		return false // if the master was seen on its timeline, it is compared as usual, unless the standbys are not known to be in sync yet
	}
	n := len(rep.TimelinesHistory)
	return n > 0 && rep.TimelinesHistory[n-1].TimelineID == r.Timeline &&
		rep.XLogPos > rep.TimelinesHistory[n-1].SwitchPoint
}

// followedUnseen reports whether db is a standby of the master's election that followed it
// onto its timeline before a sentinel saw it in sync (doc/protocol.md S11).
func (p *pass) followedUnseen(db, master *cluster.DB) bool {
	r := p.validElection(master)
	return r != nil && p.reportedSinceCut(db) && slices.Contains(r.SynchronousStandbys, db.UID) && db.Status.TimelineID > r.Timeline
}

// mayReturn reports whether db is the previous master and clients were never forwarded to its
// successor, which so has acknowledged nothing (doc/protocol.md S11). WAL of db beyond the start of
// the successor's timeline is not divergent then. Without synchronous replication no election has
// standbys to wait for, and this returns false.
func (p *pass) mayReturn(db, master *cluster.DB) bool {
	return p.wasNeverRouted(master) && db.UID == p.Election.Previous && db.Status.TimelineID == p.Election.Timeline &&
		p.reportedSinceCut(db) && !p.needsCopy(db)
}

// wasNeverRouted reports whether clients were never forwarded to the master since its election. A
// sentinel of 0.17 that routes clients doesn't record that, but increases the route's generation.
// After a switchover a proxy that had not cut could lead to the master's address, if its keeper had
// the master a moment ago. If there was no standby for the master to wait for, this returns false,
// as in 0.17.
func (p *pass) wasNeverRouted(master *cluster.DB) bool {
	r := p.validElection(master)
	return r != nil && r.AllCut && !r.Routed && r.Route == p.cd.Proxy.Generation && len(r.SynchronousStandbys) > 0
}

// whyNoCandidates returns why an election has no candidates, and which keepers must return.
func (p *pass) whyNoCandidates(master *cluster.DB) string {
	if !master.Spec.SynchronousReplication {
		return "no other healthy standby is close enough to it"
	}
	if p.lacksWAL(master.UID) {
		return "it may lack acknowledged commits, so its data replaces no other data"
	}
	var need []string
	who, hold := "its synchronous standbys hold", append(slices.Clone(master.Spec.SynchronousStandbys), master.UID)
	if p.wasNeverRouted(master) {
		who, hold = "it and the master before it hold", []string{master.UID, p.Election.Previous}
	}
	r, inSync := p.validElection(master), cluster.Intersect(master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys)
	for _, uid := range hold {
		db := p.cd.DBs[uid]
		if db == nil || p.mayMissCommits(db, master) {
			continue
		}
		elected := r != nil && (uid == r.Previous || slices.Contains(r.SynchronousStandbys, uid))
		if uid != master.UID && !elected && !slices.Contains(inSync, uid) {
			continue // it was listed, but not in sync yet
		}
		keeper := db.Spec.KeeperUID
		if can := p.cd.Keepers[db.Spec.KeeperUID].Status.CanBeMaster; can != nil && !*can {
			keeper += " (restarted with --can-be-master)"
		}
		need = append(need, keeper)
	}
	return "only " + who + " every acknowledged commit: one of these keepers must return: " + strings.Join(need, ", ")
}

// lastResort returns the command that continues with the most advanced running DB, and what that
// would lose. It returns "" if there is none, if the master is running, or for a standby cluster,
// whose data exists elsewhere.
func (p *pass) lastResort(master *cluster.DB) (loss string, remedy []event.Action) {
	if master.Spec.SynchronousReplication && p.lacksWAL(master.UID) {
		return "", p.lostWALRemedy(master)
	}
	if master.Status.Healthy || p.forced[master.Spec.KeeperUID] || p.settings.Role != cluster.RoleMaster {
		return "", nil
	}
	var alive []*cluster.DB
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		if db.Status.CurrentGeneration != 0 && db.Status.Healthy && canBeMaster(p.keeperOf(db)) && !p.needsCopy(db) && !p.divergedFrom(db, master) {
			alive = append(alive, db)
		}
	}
	if len(alive) == 0 {
		return "", nil
	}
	p.byProgress(alive)
	db := alive[0]
	gone := "if the master is gone for good"
	if master.Spec.SynchronousReplication {
		gone = "if none of these keepers can return"
	}
	loss = fmt.Sprintf(". The data of keeper %s ends at %s, and the master was last seen at %s",
		db.Spec.KeeperUID, db.Status.XLogPos, master.Status.XLogPos)
	return loss, []event.Action{{
		Do:      "continue with this data and lose all later commits, " + gone,
		Command: event.AdoptCommand(db.Spec.KeeperUID),
	}}
}

// reportedSinceCut reports whether the DB's keeper has reported since the route was cut, and
// still has the DB's data. The disk may have been swapped since the DB was last healthy.
func (p *pass) reportedSinceCut(db *cluster.DB) bool {
	s := p.mem.keepers[db.Spec.KeeperUID]
	return s.proven && s.since >= p.mem.route.since && p.report(db) != nil
}

// reportDeadline returns the time by which every running keeper must have reported since the cut.
func (p *pass) reportDeadline() time.Duration { return p.mem.route.since + p.reportLimit() }

// reportLimit returns how long a running keeper may take for its next report. What it reports of
// its instance is no older.
func (p *pass) reportLimit() time.Duration {
	return 2*p.settings.SleepInterval.Duration + p.StoreTimeout
}

// comparableCandidates returns the candidates whose positions can be compared: they have reported
// since the cut and, if this happens soon enough, their WAL receivers have ended. It returns none
// while waiting may bring a better candidate.
func (p *pass) comparableCandidates(cands []*cluster.DB, sync bool) []*cluster.DB {
	soon := p.mem.route.since + finalWait
	late := p.reportDeadline()
	var reported []*cluster.DB
	ended, silentAreDead := true, true
	unproven := wal.LSN(0) // the highest position of candidates whose data has not been reported again yet
	for _, db := range cands {
		if p.isPositionUnknown(db) && (sync || p.Now <= late || !p.report(db).Healthy) || sync && p.isImpersonated(db) {
			ended = false
			unproven = max(unproven, p.mem.dbs[db.UID].replay.position)
			continue
		}
		if p.reportedSinceCut(db) {
			reported = append(reported, db)
			ended = ended && p.hasReplayedAll(db)
		} else {
			silentAreDead = silentAreDead && p.leftPingUnanswered(db)
		}
	}
	switch {
	case len(reported) == len(cands) && ended:
		return reported
	case len(reported) > 0 && p.Now > soon && sync:
		return reported
	case len(reported) > 0 && p.Now > soon && unproven <= max(reported[0].Status.XLogPos, p.replayed(reported[0])) &&
		(reported[0] == cands[0] || silentAreDead):
		return reported // the others lagged at their last report, or are dead
	case len(reported) > 0 && p.Now > late:
		return reported
	}
	p.wakeAt(soon)
	p.wakeAt(late)
	p.addWaiting(event.WaitingForPositions, event.Event{})
	return nil
}

// hasReplayedAll reports whether the standby's position is final: it receives nothing and has
// replayed what it has. WAL that it received beyond that is an incomplete record.
func (p *pass) hasReplayedAll(db *cluster.DB) bool {
	rep := p.report(db)
	return !rep.ReceiverUp && (!p.runsOurKeeper(db) || rep.ReplayPos >= rep.XLogPos)
}

// elect makes db the master.
func (p *pass) elect(db, master *cluster.DB, why string) {
	p.addEvent(event.MasterElected, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID, Evidence: p.accountOfElection(db, master),
		Why: fmt.Sprintf("replaces keeper %s (%s); position %s, the old master's last known position %s", master.Spec.KeeperUID, why,
			db.Status.XLogPos, master.Status.XLogPos)})
	p.markForked(master, db)
	for uid, r := range p.progress {
		r.Attested = 0 // it came from the old master, or was about its WAL
		p.progress[uid] = r
	}

	master.Spec.Followers = []string{}
	role := p.settings.Role
	if master.Spec.Role == cluster.RoleMaster {
		role = cluster.RoleMaster
	}
	p.assignMasterRole(db, role)
	db.Spec.InitMode = cluster.InitNone
	p.cd.Cluster.Status.Master = db.UID

	followers := p.followWinner(db, master)
	p.firstSyncStandbys(db, followers)
	p.elected = &ElectionRecord{
		ClusterUID:          p.cd.Cluster.UID,
		DB:                  db.UID,
		SynchronousStandbys: db.Spec.SynchronousStandbys,
		Timeline:            db.Status.TimelineID,
		Previous:            master.UID,
		Route:               p.cd.Proxy.Generation,
		AllCut:              len(p.proxiesNotCut(master)) == 0,
	}
}

// markForked marks a master that was told to promote and is replaced before anybody was
// led to it, or by a db that has not come to its timeline: it may have made a timeline whose
// number the next master uses too, and nothing would tell them apart (doc/protocol.md K7).
func (p *pass) markForked(master, by *cluster.DB) {
	r := p.validElection(master)
	if master.Spec.Role != cluster.RoleMaster || r == nil || r.Routed && by.Status.TimelineID > r.Timeline {
		return
	}
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: ExtForked + master.UID,
		Value: ForkedRecord{ClusterUID: p.cd.Cluster.UID, DB: master.UID, ReplacedBy: by.UID}})
}

// followWinner makes the running standbys follow the elected DB, and returns them. That includes
// standbys that are ahead of it, if its keeper fetches their WAL before the promotion
// (doc/protocol.md K17). Otherwise these are left alone until the new master has a timeline to
// compare with: under a keeper of 0.17 they would confirm commits that they don't have (K5).
func (p *pass) followWinner(db, master *cluster.DB) []*cluster.DB {
	catchesUp := db.Spec.Role == cluster.RoleMaster && p.runsOurKeeper(db)
	var out []*cluster.DB
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		b := p.cd.DBs[uid]
		if isMasterType(b) || slices.Contains(p.Forked, uid) {
			continue
		}
		st := p.standingOf(b, db)
		staysAhead := b.Status.XLogPos > db.Status.XLogPos && !catchesUp
		if (st != good && st != converging) || staysAhead || b.Status.TimelineID != db.Status.TimelineID {
			continue
		}
		b.Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: db.UID}
		b.Spec.Followers = []string{}
		out = append(out, b)
	}
	return out
}

// firstSyncStandbys gives a new master running synchronous standbys, so that it can confirm
// writes as soon as they stream from it. None of them is known to be in sync yet (doc/protocol.md
// S10).
func (p *pass) firstSyncStandbys(db *cluster.DB, followers []*cluster.DB) {
	if !p.settings.Synchronous() {
		clearSynchronousStandbys(db)
		return
	}
	p.byProgress(followers)
	chosen := []string{}
	for _, b := range followers {
		if len(chosen) < int(p.settings.MaxSynchronousStandbys) && canBeSynchronous(p.keeperOf(b)) && p.reportedSinceCut(b) && isRunning(p.report(b)) {
			chosen = append(chosen, b.UID)
		}
	}
	p.setSynchronousStandbys(db, chosen)
	db.Status.SynchronousStandbys = []string{}
}

// isRunning reports whether the instance runs according to the report, also if its keeper can't log
// in.
func isRunning(rep *cluster.PostgresState) bool { return rep.Healthy || rep.LoginError != "" }

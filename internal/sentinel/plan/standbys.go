package plan

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// removeDeadKeepers removes keepers that have no DB and have been unhealthy for long. This uses
// the wall clock, because the time must outlive sentinels.
func (p *pass) removeDeadKeepers() {
	assigned := p.assigned()
	for _, uid := range cluster.SortedKeys(p.cd.Keepers) {
		k := p.cd.Keepers[uid]
		if !assigned[uid] && !k.Status.Healthy && p.Wall.After(k.Status.LastHealthyTime.Add(p.settings.DeadKeeperRemovalInterval.Duration)) {
			delete(p.cd.Keepers, uid)
			p.addEvent(event.DeadKeeperRemoved, event.Event{Keeper: uid, Why: "not healthy since " + k.Status.LastHealthyTime.String()})
		}
	}
}

// assigned returns the keepers that have a DB. Calling DBOf for each keeper would iterate over
// all DBs each time.
func (p *pass) assigned() map[string]bool {
	keepers := map[string]bool{}
	for _, db := range p.cd.DBs {
		if db.Spec != nil {
			keepers[db.Spec.KeeperUID] = true
		}
	}
	return keepers
}

func (p *pass) removeDB(db *cluster.DB, code event.Code, why string) {
	delete(p.cd.DBs, db.UID)
	p.addEvent(code, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID, Why: why})
}

// removeOldMasters removes the DBs of former masters, so that their keepers can become standbys
// again. In a standby cluster former masters become standbys directly. Until clients are forwarded to
// the new master, the previous one may have to return (doc/protocol.md S11).
func (p *pass) removeOldMasters(master *cluster.DB) {
	if p.cd.Proxy.Spec.MasterDBUID != master.UID || p.awaitsFirstStandby(master) {
		return
	}
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		if uid == master.UID || !isMasterType(db) {
			continue
		}
		if db.Spec.Role == cluster.RoleStandby {
			// In a standby cluster it never wrote WAL of its own, so it can simply follow, and
			// may be elected again.
			p.addEvent(event.OldMasterDemoted, event.Event{DB: uid, Keeper: db.Spec.KeeperUID})
			db.Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: master.UID}
			db.Spec.Followers = []string{}
		} else {
			p.removeDB(db, event.OldMasterRemoved, "")
		}
	}
}

// awaitsFirstStandby reports whether the master was elected within FailInterval, and none of its
// first synchronous standbys is known to be in sync yet. Until then the previous master may be the
// only other DB with the last commits: if the new one is lost for good, an operator can continue
// with it (see lastResort). After that it is needed as a standby, because the others don't come.
func (p *pass) awaitsFirstStandby(master *cluster.DB) bool {
	if !master.Spec.SynchronousReplication || len(master.Spec.SynchronousStandbys) == 0 || len(master.Status.SynchronousStandbys) > 0 || p.validElection(master) == nil {
		return false
	}
	until := p.mem.dbs[master.UID].unappliedSince + p.settings.FailInterval.Duration // since its election
	p.wakeAt(until)
	return p.Now <= until
}

// removeInvalid removes standbys whose data has diverged from the master's. They need a new copy.
func (p *pass) removeInvalid(master *cluster.DB) {
	for _, db := range p.standbys(master)[invalid] {
		p.removeDB(db, event.DivergedDBRemoved, fmt.Sprintf("system %s, timeline %d, position %s",
			db.Status.SystemID, db.Status.TimelineID, db.Status.XLogPos))
	}
}

// removeUnprovisioned removes standbys whose keeper has stopped before they had their data, such
// as one that was assigned while the keeper's last report was on its way. Their replication slots
// would retain WAL for nothing. A DB with an order to copy stays, or the order would be lost.
func (p *pass) removeUnprovisioned(master *cluster.DB) {
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		unprovisioned := db.Spec.InitMode == cluster.InitResync && db.Status.CurrentGeneration == 0
		needed := slices.Contains(master.Spec.SynchronousStandbys, uid) || slices.Contains(p.CopyAnew, uid)
		if unprovisioned && !needed && p.keeperOf(db).Status.Ended == cluster.Stopped {
			p.removeDB(db, event.StandbyRemoved, "its keeper stopped before the standby was created")
		}
	}
}

// stuckAfter is the number of sleepIntervals without progress after which the sentinel checks
// whether the master still has the WAL that a standby needs.
const stuckAfter = 10

// removeStuck removes standbys that need WAL that the master no longer has.
func (p *pass) removeStuck(master *cluster.DB) {
	_, oldest, err := wal.ParseSegmentName(master.Status.OlderWalFile, p.Keepers[master.Spec.KeeperUID].PostgresState.SegmentSize())
	if err != nil {
		return
	}
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db, sight := p.cd.DBs[uid], p.mem.dbs[uid]
		if isMasterType(db) || db.Generation == 1 || !db.Status.Healthy || db.Status.XLogPos == master.Status.XLogPos || sight.position == 0 {
			continue
		}
		still := sight.positionSince + stuckAfter*p.settings.SleepInterval.Duration
		if db.Status.XLogPos >= oldest {
			continue
		}
		if p.Now <= still {
			p.wakeAt(still)
			continue
		}
		p.removeDB(db, event.StuckDBRemoved, "the master no longer has the WAL that it needs")
	}
}

// settleStandbys records which standbys have completed their first copy. They must never be
// copied again under the same UID, so that a lost data directory is noticed.
func (p *pass) settleStandbys(master *cluster.DB) {
	for _, db := range p.standbys(master)[good] {
		db.Spec.InitMode = cluster.InitNone
	}
}

// countStandbys adds and removes standbys until there are maxStandbysPerSender good ones.
// Standbys that are still being created count too. Otherwise each pass would add more until the
// first reports arrive.
func (p *pass) countStandbys(master *cluster.DB) {
	by := p.standbys(master)
	want := int(p.settings.MaxStandbysPerSender)
	waitedFor := func(db *cluster.DB) bool { return slices.Contains(master.Spec.SynchronousStandbys, db.UID) }
	if len(by[good]) >= want {
		for _, st := range []standing{failed, converging, initialising} {
			for _, db := range by[st] {
				if !waitedFor(db) {
					p.removeDB(db, event.StandbyRemoved, "there are enough other standbys")
				}
			}
		}
		surplus := slices.DeleteFunc(slices.Clone(by[good]), waitedFor)
		p.byProgress(surplus)
		slices.Reverse(surplus)
		for i := 0; i < len(by[good])-want && i < len(surplus); i++ {
			p.removeDB(surplus[i], event.StandbyRemoved, "more than maxStandbysPerSender")
		}
		return
	}
	missing := want - len(by[good]) - len(by[converging]) - len(by[initialising])
	assigned := p.assigned()
	for _, uid := range cluster.SortedKeys(p.cd.Keepers) {
		if missing <= 0 {
			return
		}
		if p.isAvailable(p.cd.Keepers[uid]) && !p.forced[uid] && !assigned[uid] {
			p.addStandby(uid, master)
			missing--
		}
	}
}

func (p *pass) addStandby(keeperUID string, master *cluster.DB) *cluster.DB {
	db := &cluster.DB{
		UID:        p.NewUID(),
		Generation: 1,
		Spec: &cluster.DBSpec{
			KeeperUID:    keeperUID,
			InitMode:     cluster.InitResync,
			Role:         cluster.RoleStandby,
			Followers:    []string{},
			FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: master.UID},
		},
	}
	p.cd.DBs[db.UID] = db
	p.addEvent(event.StandbyAdded, event.Event{DB: db.UID, Keeper: keeperUID})
	return db
}

// pointStandbys makes every standby follow the master.
func (p *pass) pointStandbys(master *cluster.DB) {
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		if uid == master.UID || isMasterType(db) {
			continue
		}
		db.Spec.Role = cluster.RoleStandby
		db.Spec.Followers = []string{}
		db.Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: master.UID}
		clearSynchronousStandbys(db)
	}
}

// setFollowers sets the master's list of followers.
func (p *pass) setFollowers() {
	master := p.cd.Master()
	if master == nil || p.cd.Cluster.Status.Phase != cluster.Normal {
		return
	}
	followers := []string{}
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		f := p.cd.DBs[uid].Spec.FollowConfig
		if uid != master.UID && f != nil && f.Type == cluster.FollowInternal && f.DBUID == master.UID {
			followers = append(followers, uid)
		}
	}
	master.Spec.Followers = followers
}

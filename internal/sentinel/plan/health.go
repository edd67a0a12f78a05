package plan

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// silenceLimit returns how long a keeper may be silent before it is unhealthy
// (doc/protocol.md S7). 0.17 counts failInterval from the first report that is missing,
// which is one sleepInterval after the last.
func (p *pass) silenceLimit(info cluster.KeeperInfo) time.Duration {
	sleep, fail := p.settings.SleepInterval.Duration, p.settings.FailInterval.Duration
	if !info.Features.Has(cluster.FailClosedPromotion) {
		return fail + sleep
	}
	if info.Stopping {
		return fail // no report is overdue that would deserve a margin (doc/protocol.md S14)
	}
	return max(fail, 2*sleep+p.StoreTimeout)
}

// isAvailable reports whether the keeper can be given a DB. One that has stopped, or is about to,
// may still count as healthy (doc/protocol.md S14), but would never use the DB's replication slot.
func (p *pass) isAvailable(k *cluster.Keeper) bool {
	return k.Status.Healthy && k.Status.Ended != cluster.Stopped && !p.mem.keepers[k.UID].info.Draining
}

// recordKeepers registers new keepers and records the health of all keepers.
func (p *pass) recordKeepers() {
	if p.mem.writesFailed(p.settings, p.Now) {
		p.addWaiting(event.StoreRejectsWrites, event.Event{})
	}
	for _, uid := range cluster.SortedKeys(p.mem.keepers) {
		s := p.mem.keepers[uid]
		// A last report before a normal stop, or a report without a later one, doesn't register a
		// keeper. So a keeper that was removed after it had stopped or died stays removed.
		if p.cd.Keepers[uid] == nil && s.proven && !s.info.Stopping && p.Now <= s.since+readGap(p.settings.SleepInterval.Duration) {
			p.cd.Keepers[uid] = &cluster.Keeper{
				UID:        uid,
				Generation: 1,
				Spec:       &cluster.KeeperSpec{},
				Status:     cluster.KeeperStatus{Healthy: true, LastHealthyTime: p.Wall},
			}
			p.addEvent(event.KeeperRegistered, event.Event{Keeper: uid})
		}
	}
	for _, uid := range cluster.SortedKeys(p.cd.Keepers) {
		p.recordKeeper(p.cd.Keepers[uid])
	}
}

func (p *pass) recordKeeper(k *cluster.Keeper) {
	s := p.mem.keepers[k.UID]
	if s.proven {
		k.Status.BootUUID = s.info.BootUUID
		k.Status.PostgresBinaryVersion = s.info.PostgresBinaryVersion
		k.Status.CanBeMaster = s.info.CanBeMaster
		k.Status.CanBeSynchronousReplica = s.info.CanBeSynchronousReplica
	}
	healthy := k.Status.Healthy
	limit := s.since + p.silenceLimit(s.info)
	switch {
	case s.dead:
		healthy = false
	case p.Now > limit && p.mem.writesFailed(p.settings, p.Now):
		// The keeper can't report.
	case p.Now > limit:
		healthy = false
	case s.proven:
		healthy = true
		p.wakeAt(limit)
	default:
		// There is no new observation. What was recorded remains true for a while.
		p.wakeAt(limit)
	}
	switch {
	case k.Status.Healthy && !healthy:
		k.Status.LastHeartbeat = p.Wall.Add(s.since - p.Now)
		p.addEvent(event.KeeperUnhealthy, event.Event{Keeper: k.UID, Why: fmt.Sprintf("no report for %s", (p.Now - s.since).Round(time.Millisecond))})
	case !k.Status.Healthy && healthy:
		k.Status.LastHeartbeat = time.Time{}
		p.addEvent(event.KeeperHealthy, event.Event{Keeper: k.UID})
	}
	switch {
	case s.dead:
		k.Status.Ended = cluster.Died
	case s.info.Stopping:
		k.Status.Ended, k.Status.DiedAfter = cluster.Stopped, ""
	case s.proven:
		k.Status.Ended, k.Status.DiedAfter = "", ""
	}
	if k.Status.ForceFail {
		p.forced[k.UID] = true
	}
	k.Status.Healthy = healthy
	if k.Status.LastHealthyTime.IsZero() {
		k.Status.LastHealthyTime = p.Wall
	}
	if healthy && s.proven {
		k.Status.LastHealthyTime = p.Wall
	}
}

// consumeForced removes the marks of failkeeper. They last for one pass, except that of the
// master's keeper: its replacement takes several passes, so its mark stays until the election is
// done or has proved impossible.
func (p *pass) consumeForced(failedMaster *cluster.DB) {
	for _, uid := range cluster.SortedKeys(p.forced) {
		if failedMaster != nil && failedMaster.Spec.KeeperUID == uid && p.cd.Cluster.Status.Master == failedMaster.UID && !p.giveUpForced() {
			continue
		}
		p.cd.Keepers[uid].Status.ForceFail = false
	}
}

// giveUpForced reports whether the requested election is impossible, so that the mark must go.
func (p *pass) giveUpForced() bool {
	return p.out.WhyNotReplaced != ""
}

// recordDBs records what the keepers report about their DBs.
func (p *pass) recordDBs() {
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		p.recordDB(p.cd.DBs[uid])
	}
}

// failsToStart reports whether the master's PostgreSQL is down and fails to start, according to
// its running keeper (doc/protocol.md S13). Then there is no point in waiting for failInterval.
// The election still waits until the proxies have cut.
func (p *pass) failsToStart(db *cluster.DB, rep *cluster.PostgresState) bool {
	return rep != nil && rep.StartFailures >= cluster.MaxStartFailures && !rep.Healthy && db.UID == p.cd.Cluster.Status.Master && p.mem.keepers[db.Spec.KeeperUID].proven
}

func (p *pass) recordDB(db *cluster.DB) {
	sight := p.mem.dbs[db.UID]
	keeper := p.keeperOf(db)
	was := db.Status.Healthy
	rep := p.report(db)
	proven := p.mem.keepers[keeper.UID].proven
	if rep != nil && proven {
		p.recordReport(db, rep)
	}
	if sight.last != nil {
		recordPosition(&db.Status, sight.last)
	}

	limit := sight.failingSince + p.failInterval(db)
	healthy := was
	switch {
	case !keeper.Status.Healthy || p.forced[keeper.UID] || p.isConfirmedDead(db):
		healthy = false
	case sight.failing && p.mem.writesFailed(p.settings, p.Now):
		// Its present state is unknown.
	case sight.failing && p.onlyLockedOut(db, rep):
	case sight.failing && (p.Now > limit || p.failsToStart(db, rep)):
		healthy = false
	case sight.failing:
		// A DB that was never observed also gets failInterval.
		healthy = was || sight.deathRefuted || db.Status.CurrentGeneration == 0
		p.wakeAt(limit)
	case proven:
		healthy = true
	}
	db.Status.Healthy = healthy
	if was && !healthy {
		why := "its keeper is unhealthy"
		switch {
		case p.wasFailedForDisk(keeper.UID):
			why = "its disk accepts no writes"
		case p.forced[keeper.UID]:
			why = "an operator failed its keeper"
		case p.isConfirmedDead(db):
			why = "its death is confirmed"
		case p.failsToStart(db, rep):
			if why = fmt.Sprintf("its keeper failed to start PostgreSQL %d times", rep.StartFailures); rep.Killed {
				why = "its keeper killed PostgreSQL for a drill"
			}
		case keeper.Status.Healthy:
			why = fmt.Sprintf("not reported as healthy for %s", (p.Now - sight.failingSince).Round(time.Millisecond))
		}
		p.addEvent(event.DBUnhealthy, event.Event{DB: db.UID, Keeper: keeper.UID, Why: why})
	}
	if !was && healthy && !sight.failing {
		p.addEvent(event.DBHealthy, event.Event{DB: db.UID, Keeper: keeper.UID})
	}
	if !converged(db) {
		p.wakeAt(sight.unappliedSince + p.convergenceLimit(db))
	}
}

// returnLimit is how long the old master may take to serve clients again after a switchover that
// was given up. Its instance may need an immediate shutdown and crash recovery.
const returnLimit = 10 * time.Second

// failInterval returns how long the DB may be reported as unhealthy.
func (p *pass) failInterval(db *cluster.DB) time.Duration {
	interval := p.settings.FailInterval.Duration
	if st := p.Switchover; st != nil && st.Phase == cluster.RollingBack && st.Master == db.UID {
		return max(interval, returnLimit)
	}
	return interval
}

// recordPosition records the DB's position.
func recordPosition(st *cluster.DBStatus, rep *cluster.PostgresState) {
	st.SystemID = rep.SystemID
	st.TimelineID = rep.TimelineID
	st.XLogPos = rep.XLogPos
	st.TimelinesHistory = rep.TimelinesHistory
	st.PGParameters = rep.PGParameters
	st.OlderWalFile = rep.OlderWalFile
	st.RestartDue, st.Reverted = rep.RestartDue, rep.Reverted
}

// recordReport records the DB's address and generation from a report. If the report has a later
// generation than the store, the store was restored. Then the known synchronous standbys prove
// nothing (doc/protocol.md S8), and neither does the record of the master's election: the master
// may have waited for other standbys since (S11).
func (p *pass) recordReport(db *cluster.DB, rep *cluster.PostgresState) {
	st := &db.Status
	if rep.Generation > db.Generation {
		p.addEvent(event.GenerationAheadOfStore, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID,
			Why: fmt.Sprintf("generation %d reported, %d stored: was the store restored from a backup?", rep.Generation, db.Generation)})
		db.Generation = rep.Generation + 1
		if p.Election != nil && p.Election.DB == db.UID {
			p.Election = nil
		}
		if st.SynchronousStandbys != nil {
			st.SynchronousStandbys = []string{}
		}
	}
	if known := cluster.Intersect(st.SynchronousStandbys, rep.UnverifiedStandbys); len(known) > 0 {
		st.SynchronousStandbys = slices.DeleteFunc(slices.Clone(st.SynchronousStandbys), func(uid string) bool { return slices.Contains(known, uid) })
		p.addEvent(event.SyncStandbysInDoubt, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID, Args: []any{known},
			Why: "another WAL client has confirmed commits in their names"})
	}
	st.ListenAddress, st.Port = rep.ListenAddress, rep.Port
	st.CurrentGeneration = rep.Generation
}

// convergenceLimit returns how long the DB may take to apply its generation; 0 for no limit.
func (p *pass) convergenceLimit(db *cluster.DB) time.Duration {
	switch {
	case db.Spec.InitMode == cluster.InitExisting || db.Spec.InitMode == cluster.InitPITR:
		return 0 // restoring a backup takes long, and no other keeper would be faster
	case db.Generation == 1 && db.Spec.InitMode == cluster.InitNew:
		return p.settings.InitTimeout.Duration
	case db.Generation == 1 && db.Spec.InitMode == cluster.InitResync:
		return p.settings.SyncTimeout.Duration
	}
	return p.settings.ConvergenceTimeout.Duration
}

// convergenceFailed reports whether the DB has taken too long to apply its generation.
func (p *pass) convergenceFailed(db *cluster.DB) bool {
	limit := p.convergenceLimit(db)
	return !converged(db) && limit != 0 && p.Now > p.mem.dbs[db.UID].unappliedSince+limit
}

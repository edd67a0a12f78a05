package audit

import (
	"slices"
	"time"

	"stolon/internal/cluster"
)

// A Snapshot is one read of the store by a sentinel, and what had really happened by then.
type Snapshot struct {
	history
	at         time.Time // when the store answered
	view       cluster.View
	operations cluster.Operations
	leader     string

	// These accumulate over the reads of one sentinel.
	dbHealthyAt     map[string]time.Time // when it last saw a healthy report of each db
	keeperFailedAt  map[string]time.Time // when it last saw each keeper recorded as failed
	continuousSince time.Time
}

// follow carries over what the sentinel has seen before. It reports whether the reads are
// continuous: after a gap, all timeouts start again (doc/protocol.md S7).
func (s *Snapshot) follow(previous *Snapshot) (continuous bool) {
	s.dbHealthyAt = map[string]time.Time{}
	s.keeperFailedAt = map[string]time.Time{}
	s.continuousSince = s.at
	cd := s.view.Data
	if cd == nil {
		return false
	}

	for uid, db := range cd.DBs {
		s.dbHealthyAt[uid] = previous.dbHealthyAt[uid]
		if report := s.report(db); report != nil && report.Healthy {
			s.dbHealthyAt[uid] = s.at
		}
	}
	for uid, k := range cd.Keepers {
		s.keeperFailedAt[uid] = previous.keeperFailedAt[uid]
		if !k.Status.Healthy {
			s.keeperFailedAt[uid] = s.at
		}
	}

	onTime := s.at.Sub(previous.at) <= cd.Cluster.Spec.Settings().SleepInterval.Duration*5/4
	continuous = onTime && s.view.Newest != previous.view.Newest && s.view.Pause == nil
	if continuous {
		s.continuousSince = previous.continuousSince
	}
	return continuous
}

// info returns what the db's keeper has published.
func (s *Snapshot) info(db *cluster.DB) cluster.KeeperInfo { return s.view.Keepers[db.Spec.KeeperUID] }

// report returns what the db's keeper reports about it, or nil.
func (s *Snapshot) report(db *cluster.DB) *cluster.PostgresState {
	if state := s.info(db).PostgresState; state != nil && state.UID == db.UID {
		return state
	}
	return nil
}

// hasLegacyKeeper reports whether the db's keeper runs 0.17.
func (s *Snapshot) hasLegacyKeeper(db *cluster.DB) bool {
	return !s.info(db).Features.Has(cluster.FailClosedPromotion)
}

// reportedSinceFencing reports whether the db's report is recent enough for an election.
func (s *Snapshot) reportedSinceFencing(db *cluster.DB) bool {
	return !s.reportedAt[db.Spec.KeeperUID].Before(latest(s.reroutedAt, s.continuousSince))
}

// isGoodStandby reports whether nothing at all speaks against the standby.
func (s *Snapshot) isGoodStandby(db *cluster.DB, cd *cluster.ClusterData) bool {
	report, info := s.report(db), s.info(db)
	keeper := cd.Keepers[db.Spec.KeeperUID]
	if report == nil || keeper == nil || db.Spec.FollowConfig == nil {
		return false
	}

	objections := []bool{
		!report.Healthy,
		report.Primary,
		report.Forked,
		report.ReplayPos == 0,
		report.LostWAL != 0,
		s.hasLegacyKeeper(db),
		info.Draining,
		info.Stopping,
		info.Downtime != "",
		len(info.DegradedDisks) > 0,
		!keeper.Status.Healthy,
		keeper.Status.ForceFail,
		!db.Status.Healthy,
		db.Status.CurrentGeneration != db.Generation,
		db.Spec.Role != cluster.RoleStandby,
		db.Spec.FollowConfig.Type != cluster.FollowInternal,
		s.isForked(db),
		s.view.Replayed.DBs[db.UID].LostFrom != 0,
		s.reinitTarget() == db.UID,
	}
	return !slices.Contains(objections, true)
}

func (s *Snapshot) isForked(db *cluster.DB) bool {
	_, forked := s.view.Forked[db.UID]
	return forked
}

// reinitTarget returns the db whose resync is requested, or "".
func (s *Snapshot) reinitTarget() string { return s.operations[cluster.OpReinit].Target.DBUID }

// streams reports whether both the standby and the master report that it streams from the master, and
// has not stalled lately.
func (s *Snapshot) streams(db, master *cluster.DB) bool {
	standby, primary := s.report(db), s.report(master)
	if standby == nil || primary == nil || !follows(db, master) {
		return false
	}

	receives := standby.ReceiverUp && standby.TimelineID == primary.TimelineID
	isListed := !slices.Contains(primary.Missing, db.UID) && !slices.Contains(primary.UnverifiedStandbys, db.UID)
	sends := primary.Healthy && primary.Primary && isListed
	return receives && sends && primary.Stages.Flush(db.UID).State == cluster.Steady
}

// serves reports whether the master reports that it runs in its role, with that generation.
func (s *Snapshot) serves(master *cluster.DB, generation int64) bool {
	report := s.report(master)
	if report == nil || !report.Healthy || report.Generation != generation {
		return false
	}
	return s.hasLegacyKeeper(master) || report.Primary == (master.Spec.Role == cluster.RoleMaster)
}

func follows(db, master *cluster.DB) bool {
	return db.Spec.FollowConfig != nil && db.Spec.FollowConfig.DBUID == master.UID
}

// standbys returns all dbs but the master, sorted by UID.
func standbys(cd *cluster.ClusterData) []*cluster.DB {
	return slices.DeleteFunc(sortedDBs(cd), func(db *cluster.DB) bool { return db == cd.Master() })
}

func sortedDBs(cd *cluster.ClusterData) []*cluster.DB {
	var dbs []*cluster.DB
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		dbs = append(dbs, cd.DBs[uid])
	}
	return dbs
}

func canBeMaster(db *cluster.DB, cd *cluster.ClusterData) bool {
	flag := cd.Keepers[db.Spec.KeeperUID].Status.CanBeMaster
	return flag == nil || *flag
}

func canBeSynchronous(db *cluster.DB, cd *cluster.ClusterData) bool {
	flag := cd.Keepers[db.Spec.KeeperUID].Status.CanBeSynchronousReplica
	return flag == nil || *flag
}

// lag returns by how many bytes a report is behind the master's recorded position.
func lag(report *cluster.PostgresState, master *cluster.DB) int64 {
	return int64(master.Status.XLogPos) - int64(report.XLogPos)
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

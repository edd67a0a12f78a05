package plan

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/syncrep"
)

// The numbers of sleepIntervals without progress after which a standby is removed.
const (
	// stuckIntervals applies if the master no longer has the WAL that the standby needs. The standby may be restoring
	// that WAL from the archive.
	stuckIntervals = 10
	// partialSegmentIntervals applies if the standby needs a segment that the master can't send; see needsPartialSegment.
	// The wait is short, because a keeper restores no segment from the archive that the master has.
	partialSegmentIntervals = 3
)

// maintain routes clients to a working master, and gives it the standbys that the spec asks for. A
// promotion and a change of the route are each written on their own.
func maintain(d *draft, c *election.Cluster) {
	if applyClusterRole(d, c) || updateRoute(d, c) {
		return
	}
	if !c.MasterServing() {
		updateFirstSyncStandbys(d, c)
		return
	}

	retireOldMasters(d, c)
	removeInvalidStandbys(d, d.members())
	removeLostStandbys(d)
	removeStuckStandbys(d)
	removeUnprovisionedStandbys(d)

	c = d.members()
	completeProvisioning(c)
	if pendingReinit(d) != nil {
		reinit(d, c)
		c = d.members()
	}
	updateSyncStandbys(d, c)
	adjustStandbyCount(d, c)
	pointStandbysAtMaster(d)
	reportBlockedWrites(d)
}

// assignMasterRole makes the DB a primary or, in a standby cluster, a standby of the external primary.
func assignMasterRole(master *cluster.DB, role cluster.Role, settings *cluster.Settings) {
	if role == cluster.RoleMaster {
		master.Spec.Role = cluster.RoleMaster
		master.Spec.FollowConfig = nil
		return
	}

	master.Spec.Role = cluster.RoleStandby
	master.Spec.FollowConfig = &cluster.FollowConfig{
		Type:                    cluster.FollowExternal,
		StandbySettings:         settings.StandbyConfig.StandbySettings,
		ArchiveRecoverySettings: settings.StandbyConfig.ArchiveRecoverySettings,
	}
}

// applyClusterRole applies the cluster's role and external primary to the master. It reports whether it has promoted a
// standby cluster. Such a promotion is like an election that the present master wins: the standbys follow the master to
// a new timeline, and synchronous commits wait for them from the start (protocol.md K5, S10).
func applyClusterRole(d *draft, c *election.Cluster) (promoted bool) {
	master, role := c.Master, d.settings.Role
	if master.DB.Spec.Role == role {
		assignMasterRole(master.DB, role, d.settings) // the external primary may have changed
		return false
	}
	if role != cluster.RoleMaster {
		d.wait(master.Event(event.InvalidRoleChange,
			`its master accepts writes; create a new standby cluster with "stolonctl init"`))
		return false
	}

	assignMasterRole(master.DB, role, d.settings)
	d.emit(master.Event(event.StandbyClusterPromoted, ""))

	followers := slices.DeleteFunc(c.Standbys(election.Ready), func(m *election.Member) bool {
		return m.Position > master.Position
	})
	record := &cluster.ElectionRecord{ClusterUID: d.data.Cluster.UID, DB: master.UID, Timeline: master.Timeline}
	preparePromotion(d, c, record, followers)
	return true
}

// removeDeadKeepers removes keepers that have no DB and have been unhealthy for long. It uses the wall
// clock, because the interval must outlive sentinels.
//
// A standby doesn't lose its DB merely because its keeper is dead: removeSurplusStandbys removes that DB only when
// maxStandbysPerSender other standbys are ready. A smaller cluster therefore keeps such a keeper until an operator
// removes it.
func removeDeadKeepers(d *draft) {
	for _, k := range unassignedKeepers(d.data) {
		lastHealthy := k.Status.LastHealthyTime
		if !k.Status.Healthy && d.timer.Wall.After(lastHealthy.Add(d.settings.DeadKeeperRemovalInterval.Duration)) {
			delete(d.data.Keepers, k.UID)
			d.emit(event.Event{Code: event.DeadKeeperRemoved, Keeper: k.UID, Why: "not healthy since " + lastHealthy.String()})
		}
	}
}

// unassignedKeepers returns the keepers without a DB, sorted by UID.
func unassignedKeepers(cd *cluster.ClusterData) []*cluster.Keeper {
	assigned := make(map[string]bool, len(cd.DBs))
	for _, db := range cd.DBs {
		assigned[db.Spec.KeeperUID] = true
	}

	var keepers []*cluster.Keeper
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if !assigned[uid] {
			keepers = append(keepers, cd.Keepers[uid])
		}
	}
	return keepers
}

// isAvailable reports whether the keeper can be given a DB. A keeper that is stopping or has stopped may still count as
// healthy, but the new DB's replication slot would only retain WAL.
func isAvailable(d *draft, k *cluster.Keeper) bool {
	return k.IsRunning() && !d.detector.State.Keepers[k.UID].Info.Draining
}

// retireOldMasters removes the DBs of former masters, so that their keepers can get standbys. It waits until the new
// master is routed, because the previous one can be elected again if the new one fails before that (protocol.md S11).
func retireOldMasters(d *draft, c *election.Cluster) {
	if !c.Routed() || awaitsFirstSyncStandby(c) {
		return
	}

	for _, m := range c.Select(func(m *election.Member) bool { return !m.IsStandby && m != c.Master }) {
		if m.DB.Spec.Role == cluster.RoleStandby {
			// The master of a standby cluster has written no WAL of its own, so it can simply follow.
			d.emit(m.Event(event.OldMasterDemoted, ""))
			follow(m.DB, c.Master.DB)
		} else {
			removeDB(d, m.DB, event.OldMasterRemoved, "")
		}
	}
}

// awaitsFirstSyncStandby reports whether the master was elected within failInterval, and none of its standbys is known
// to be in sync yet. The previous master may then be the only other DB with the last commits, and an operator's last
// resort. After failInterval, the previous master's keeper is needed for a standby.
//
// There is no such wait after a switchover. The previous master then has no commit that its successor lacks, keeps its
// data as a standby, and can confirm commits sooner than a standby that lags.
func awaitsFirstSyncStandby(c *election.Cluster) bool {
	master := c.Master
	noneInSync := len(master.DB.Spec.SynchronousStandbys) > 0 && len(master.DB.Status.SynchronousStandbys) == 0
	followsFailover := c.Record != nil && !c.Record.PreviousDown()
	if !c.Synchronous() || !noneInSync || !followsFailover {
		return false
	}
	return !c.Timer.Expired(firstSyncStandbyDeadline(c))
}

// firstSyncStandbyDeadline returns until when awaitsFirstSyncStandby waits.
func firstSyncStandbyDeadline(c *election.Cluster) mono.Time {
	electedAt := c.Master.Observed.Generation.Since
	return electedAt.Add(c.Settings.FailInterval.Duration)
}

// removeInvalidStandbys removes standbys whose data can't follow the master.
func removeInvalidStandbys(d *draft, c *election.Cluster) {
	for _, m := range c.Standbys(election.Invalid) {
		removeDB(d, m.DB, event.DBRemoved,
			fmt.Sprintf("its data has diverged: system %s, timeline %d, position %s",
				m.DB.Status.SystemID, m.Timeline, m.Position))
	}
}

// removeLostStandbys removes standbys whose volume was replaced by an empty one, so that their keepers get new ones.
// Only a keeper on Kubernetes reports that (cluster.KeeperInfo.LostDB).
func removeLostStandbys(d *draft) {
	for _, info := range liveKeepers(d) {
		if db := d.data.DBOf(info.UID); db != nil && db.UID == info.LostDB && !election.HasMasterRole(db) {
			removeDB(d, db, event.DBRemoved, "its volume is empty")
		}
	}
}

// removeStuckStandbys removes standbys that need WAL that the master no longer has.
func removeStuckStandbys(d *draft) {
	master := d.data.Master()
	oldest, _, known := masterSegments(d)
	if !known {
		return
	}

	for _, uid := range cluster.SortedKeys(d.data.DBs) {
		db := d.data.DBs[uid]
		hasPosition := d.detector.State.DBs[uid].Position.Value != 0
		// A new standby has generation 1 until its spec first changes, which completeProvisioning does at the latest.
		isRunningStandby := !election.HasMasterRole(db) && db.Generation != 1 && db.Status.Healthy && hasPosition
		needsRemovedWAL := db.Status.XLogPos < oldest && db.Status.XLogPos != master.Status.XLogPos
		needsLostWAL := needsRemovedWAL || needsPartialSegment(d, db)
		if !isRunningStandby || !needsLostWAL {
			continue
		}

		// The standby has some time to restore that WAL from the archive. If it has no archive, and commits wait meanwhile,
		// that time would only prolong the outage.
		commitsWait := syncrep.CommitsWait(master, d.detector.State.Report(master))
		if d.timer.Expired(stuckDeadline(d, db)) {
			removeDB(d, db, event.DBRemoved, "the master no longer has the WAL that it needs")
		} else if needsRemovedWAL && commitsWait && hasNoSource(d, db) {
			removeDB(d, db, event.DBRemoved, "the master no longer has the WAL that it needs, and commits wait")
		}
	}
}

// hasNoSource reports whether the standby has replayed all its WAL, and neither streams nor has a restore_command.
//
// Only a report counts that has arrived since the master found the standby disconnected. The spec's other commands that
// read an archive don't matter here, because no standby that has joined the cluster runs them.
func hasNoSource(d *draft, standby *cluster.DB) bool {
	m := d.members().Member(standby.UID)
	isFresh := m.Converged && m.Observed.NoSender.Active && m.Keeper.HeartbeatAt >= m.Observed.NoSender.Since
	hasReplayedAll := m.HasFinalPosition() && !m.Report.ReplayEstimated && m.ReplayPosition >= m.Position
	return isFresh && hasReplayedAll && d.settings.PGParameters["restore_command"] == ""
}

// stuckDeadline returns when the DB counts as stuck unless its position advances.
func stuckDeadline(d *draft, db *cluster.DB) mono.Time {
	intervals := time.Duration(stuckIntervals)
	if needsPartialSegment(d, db) {
		intervals = partialSegmentIntervals
	}
	return d.detector.State.DBs[db.UID].Advance.Since.Add(intervals * d.settings.SleepInterval.Duration)
}

// needsPartialSegment reports whether a standby without a WAL receiver has yet to pass two forks in one of the master's
// segments.
//
// The master sends the end of a timeline from the next timeline's segment (WalSndSegmentOpen in walsender.c). But if
// the master archives its WAL, the second promotion has renamed that file to .partial, and the standby can never get it
// (CleanupAfterArchiveRecovery in xlog.c). The standby's position then stays before the record that reaches into that
// segment. That record may begin in any earlier segment, so the standby's timeline is compared, and not its position.
func needsPartialSegment(d *draft, standby *cluster.DB) bool {
	oldest, size, known := masterSegments(d)
	if !known || d.settings.ArchiveMode() == "" || !d.detector.State.DBs[standby.UID].NoReceiver.Active {
		return false
	}

	status := d.data.Master().Status
	master := wal.Branch{Timeline: status.TimelineID, History: status.TimelinesHistory}
	for i := 1; i < len(master.History); i++ {
		timeline := master.History[i-1].TimelineID
		first, second := master.End(timeline), master.End(master.History[i].TimelineID)
		isAheadOfStandby := timeline >= standby.Status.TimelineID
		shareSegment := first/size == second/size
		if isAheadOfStandby && shareSegment && first >= oldest {
			return true
		}
	}
	return false
}

// masterSegments returns where the master's oldest segment begins, and the size of a segment in bytes. known is false
// until the master has reported that segment.
func masterSegments(d *draft) (oldest, size wal.LSN, known bool) {
	master := d.data.Master()
	report := d.detector.State.DBs[master.UID].LastHealthy
	if report == nil {
		return 0, 0, false
	}

	bytes := report.SegmentSize()
	_, oldest, err := wal.ParseSegmentName(master.Status.OlderWalFile, bytes)
	return oldest, wal.LSN(bytes), err == nil
}

// removeUnprovisionedStandbys removes standbys whose keeper has stopped before they had data, so that their replication
// slots retain no WAL. A standby with a forced resync stays, because the operator's request would otherwise be lost.
func removeUnprovisionedStandbys(d *draft) {
	listed := d.data.Master().Spec.SynchronousStandbys
	for _, uid := range cluster.SortedKeys(d.data.DBs) {
		db := d.data.DBs[uid]
		_, forced := d.records.ForceResync[uid]
		needed := forced || slices.Contains(listed, uid)
		unprovisioned := db.Spec.InitMode == cluster.InitResync && db.Status.CurrentGeneration == 0
		if unprovisioned && !needed && d.keeperOf(db).Status.Ended == cluster.Stopped {
			removeDB(d, db, event.DBRemoved, "its keeper stopped before the standby was created")
		}
	}
}

// completeProvisioning records which standbys have their data. Such a standby is never resynchronized again under the
// same UID, so that the loss of a data directory is noticed.
func completeProvisioning(c *election.Cluster) {
	for _, m := range c.Standbys(election.Ready) {
		m.DB.Spec.InitMode = cluster.InitNone
	}
}

// adjustStandbyCount adds and removes standbys until maxStandbysPerSender of them are ready. The setting
// maxStandbys doesn't limit their number here; it determines max_replication_slots and max_wal_senders.
func adjustStandbyCount(d *draft, c *election.Cluster) {
	missing := int(d.settings.MaxStandbysPerSender) - len(c.Standbys(election.Ready))
	if missing <= 0 {
		removeSurplusStandbys(d, c, -missing)
		return
	}

	// Standbys that are being created count too. Otherwise each pass would add more until their first reports arrive.
	missing -= len(c.Standbys(election.Converging)) + len(c.Standbys(election.Initializing))
	for _, k := range unassignedKeepers(d.data) {
		if missing <= 0 || !isAvailable(d, k) || k.Status.ForceFail {
			continue
		}
		if err := d.data.Cluster.Spec.CheckSize(len(d.data.DBs)+1, d.in.MaxDataSize); err != nil {
			d.wait(event.Event{Code: event.NoRoomForStandby, Keeper: k.UID, Why: err.Error()})
			continue
		}
		addStandby(d, k.UID)
		missing--
	}
}

// removeSurplusStandbys removes all standbys that are not ready, and up to surplus of those that are, the
// least advanced first. Standbys that commits wait for stay.
func removeSurplusStandbys(d *draft, c *election.Cluster, surplus int) {
	unlisted := func(state election.State) []*election.Member {
		return slices.DeleteFunc(c.Standbys(state), func(m *election.Member) bool {
			return c.Master.DB.Lists(m.UID)
		})
	}

	notReady := slices.Concat(unlisted(election.Failed), unlisted(election.Converging), unlisted(election.Initializing))
	for _, m := range notReady {
		removeDB(d, m.DB, event.DBRemoved, "there are enough other standbys")
	}

	ready := unlisted(election.Ready)
	election.SortByProgress(ready)
	slices.Reverse(ready)
	for _, m := range ready[:min(surplus, len(ready))] {
		removeDB(d, m.DB, event.DBRemoved, "more than maxStandbysPerSender")
	}
}

// addStandby gives the keeper a new DB that follows the master.
func addStandby(d *draft, keeperUID string) *cluster.DB {
	db := &cluster.DB{
		UID:        d.in.NewUID(),
		Generation: 1,
		Spec:       &cluster.DBSpec{KeeperUID: keeperUID, InitMode: cluster.InitResync, Role: cluster.RoleStandby},
	}
	follow(db, d.data.Master())
	d.data.DBs[db.UID] = db
	d.emit(dbEvent(event.StandbyAdded, db, ""))
	return db
}

func removeDB(d *draft, db *cluster.DB, code event.Code, why string) {
	delete(d.data.DBs, db.UID)
	d.emit(dbEvent(code, db, why))
}

// pointStandbysAtMaster makes every DB except former masters follow the master, and clears what only a master's spec
// has.
func pointStandbysAtMaster(d *draft) {
	master := d.data.Master()
	for _, db := range d.data.DBs {
		if db != master && !election.HasMasterRole(db) {
			db.Spec.Role = cluster.RoleStandby
			follow(db, master)
			syncrep.Disable(db)
		}
	}
}

func follow(standby, master *cluster.DB) {
	standby.Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: master.UID}
	standby.Spec.Followers = []string{}
}

package plan

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/syncrep"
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
	updateAutomaticMinimum(d, c)
	updateSyncStandbys(d, c)
	adjustStandbyCount(d, c)
	pointStandbysAtMaster(d)
	reportBlockedWrites(d)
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

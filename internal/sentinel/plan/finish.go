package plan

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
)

// maxHealthyTimeAge limits the age of a healthy keeper's recorded LastHealthyTime.
const maxHealthyTimeAge = 10 * time.Minute

// finish updates everything that is derived from the steps' changes, and returns the decision.
func finish(d *draft) Decision {
	copySettings(d)
	updateFollowers(d.data)
	bumpGenerations(d)
	updateRestartTurn(d)
	dropObsoleteMarks(d)
	updateElectionRecord(d)
	updateLastRoute(d)
	requestProbes(d)

	if mustWrite(d) {
		updateReplayedRecord(d)
		setChangeTimes(d.data, d.in.Data, d.timer.Wall)
		d.out.Data = d.data
		d.out.Records = d.records
	}
	d.out.Wake = nextWake(d)
	return d.out
}

// copySettings copies the cluster's settings to the spec of each DB.
func copySettings(d *draft) {
	// The rollback of an upgrade replaces all DBs in the draft, so only the input still shows whether they have used
	// pgIdent.
	hadIdent := hasUsedPGIdent(d.in.Data)

	for _, db := range d.data.DBs {
		spec := db.Spec
		spec.RequestTimeout = d.settings.RequestTimeout
		spec.SetRestartSettings(d.settings.RestartSettings())
		spec.PGParameters = d.settings.PGParameters
		spec.PGHBA = d.settings.PGHBA
		spec.PGIdent = d.settings.PGIdent
		spec.PGIdentRemoved = hadIdent && d.settings.PGIdent == nil
		spec.AdditionalReplicationSlots = nil
		if election.HasMasterRole(db) {
			spec.AdditionalReplicationSlots = d.settings.AdditionalMasterReplicationSlots
		}
	}
}

// hasUsedPGIdent reports whether the spec of a DB has pgIdent, or records its removal.
func hasUsedPGIdent(cd *cluster.ClusterData) bool {
	for _, db := range cd.DBs {
		if db != nil && db.Spec != nil && (db.Spec.PGIdent != nil || db.Spec.PGIdentRemoved) {
			return true
		}
	}
	return false
}

// updateFollowers lists the DBs that follow the master in its spec.
func updateFollowers(cd *cluster.ClusterData) {
	master := cd.Master()
	if master == nil || cd.Cluster.Status.Phase != cluster.Normal {
		return
	}

	master.Spec.Followers = []string{}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		f := cd.DBs[uid].Spec.FollowConfig
		followsMaster := f != nil && f.Type == cluster.FollowInternal && f.DBUID == master.UID
		if followsMaster && uid != master.UID {
			master.Spec.Followers = append(master.Spec.Followers, uid)
		}
	}
}

// bumpGenerations increases the generation of every DB whose spec has changed. An elected DB always gets a new
// generation: a former master may have the same spec as before, but must show that it is a primary again.
func bumpGenerations(d *draft) {
	for uid, db := range d.data.DBs {
		stored := d.in.Data.DBs[uid]
		if stored == nil || db.Generation != stored.Generation {
			continue // the DB is new, or a step has already given it a new generation
		}

		elected := d.elected != nil && d.elected.DB == uid
		mustProveSync := d.wal.syncStandbyLost && uid == d.data.Cluster.Status.Master
		if elected || mustProveSync || !equalJSON(db.Spec, stored.Spec) {
			db.Generation++
		}
	}
}

// dropObsoleteMarks deletes the records about DBs that were removed, and forced resyncs that are done.
func dropObsoleteMarks(d *draft) {
	maps.DeleteFunc(d.records.Forked, func(uid, _ string) bool { return d.data.DBs[uid] == nil })
	maps.DeleteFunc(d.records.ForceResync, func(uid string, _ cluster.ForceResync) bool {
		db := d.data.DBs[uid]
		return db == nil || db.Spec.InitMode != cluster.InitResync
	})
}

// updateElectionRecord keeps the record of the last election for as long as it is true. The record says that every
// commit of the master has waited for the standbys in it, so it ends with the first change of the master's list
// (protocol.md S11).
func updateElectionRecord(d *draft) {
	current := d.elected
	if current == nil {
		current = d.electionRecord()
	}
	d.records.Election = nil

	master := d.data.Master()
	if current == nil || master == nil {
		return
	}
	if !cluster.SameSet(current.SynchronousStandbys, master.Spec.SynchronousStandbys) {
		return
	}

	next := *current
	next.Generation = master.Generation
	// The stored route counts too, because a sentinel of 0.17 routes without updating the record.
	next.Routed = current.Routed || d.data.IsMasterRouted() || d.in.Data.RoutedDB() == master.UID

	// If another WAL client may have confirmed commits in a standby's name, the record would mislead a
	// leader that has no report of the master.
	report := d.detector.State.Report(master)
	hasUnverified := report != nil && len(cluster.Intersect(next.SynchronousStandbys, report.UnverifiedStandbys)) > 0
	if next.Routed && hasUnverified {
		return
	}

	keeper := d.detector.State.Keepers[master.Spec.KeeperUID]
	knownLegacy := keeper.MayBeLegacy() && keeper.HeartbeatSeen
	waits := len(master.Spec.SynchronousStandbys)+len(master.Spec.ExternalSynchronousStandbys) > 0
	waitedSoFar := d.elected != nil || current.AlwaysWaited
	next.AlwaysWaited = waitedSoFar && waits && !knownLegacy

	d.records.Election = &next
}

// mustWrite reports whether the draft is worth a write. Positions alone are written once per sleepInterval,
// and times of health only when they are old, so the sentinel of an idle cluster writes nothing.
func mustWrite(d *draft) bool {
	switch {
	case d.wal.urgent, !d.records.Equal(d.in.Records):
		return true
	case d.in.NewLeader && len(d.data.DBs) > 0: // the stored positions and times may be old
		return true
	case healthyTimesStale(d), positionsStale(d):
		return true
	}
	return !equalJSON(withoutVolatile(d.data), withoutVolatile(d.in.Data))
}

// healthyTimesStale reports whether a LastHealthyTime is so old that its keeper could be removed too early.
func healthyTimesStale(d *draft) bool {
	maxAge := min(maxHealthyTimeAge, d.settings.DeadKeeperRemovalInterval.Duration/4)
	for uid, k := range d.data.Keepers {
		stored := d.in.Data.Keepers[uid]
		if stored != nil && k.Status.Healthy && k.Status.LastHealthyTime.Sub(stored.Status.LastHealthyTime) > maxAge {
			return true
		}
	}
	return false
}

// positionsStale reports whether the stored positions are too old for the next leader, for tools, or for a
// sentinel of 0.17, which compares them as if they were from the same moment.
func positionsStale(d *draft) bool {
	// The age is negative if the last writer's wall clock is ahead, and then proves nothing.
	if age := d.timer.Wall.Sub(d.in.Data.ChangeTime); age >= 0 && age < d.settings.SleepInterval.Duration {
		return false
	}

	for uid, db := range d.data.DBs {
		stored := d.in.Data.DBs[uid]
		if stored == nil {
			continue
		}
		if db.Status.XLogPos != stored.Status.XLogPos || db.Status.OlderWalFile != stored.Status.OlderWalFile {
			return true
		}
	}
	return false
}

// withoutVolatile returns a shallow copy of cd without the fields that don't cause a write by themselves.
func withoutVolatile(cd *cluster.ClusterData) *cluster.ClusterData {
	stable, stableCluster := *cd, *cd.Cluster
	stable.ChangeTime = time.Time{}
	stableCluster.ChangeTime = time.Time{}
	stable.Cluster = &stableCluster

	stable.Keepers = maps.Clone(cd.Keepers)
	for uid, keeper := range cd.Keepers {
		if keeper != nil {
			k := *keeper
			k.ChangeTime = time.Time{}
			k.Status.LastHealthyTime = time.Time{}
			// A keeper's death is written with the decision that it causes. A graceful shutdown needs a write of its own,
			// because the keeper's info may expire before any decision is due.
			if k.Status.Ended != cluster.Stopped {
				k.Status.Ended = ""
				k.Status.DiedAfter = ""
			}
			stable.Keepers[uid] = &k
		}
	}

	stable.DBs = maps.Clone(cd.DBs)
	for uid, original := range cd.DBs {
		if original != nil {
			db := *original
			db.ChangeTime = time.Time{}
			db.Status.XLogPos = 0
			db.Status.OlderWalFile = ""
			stable.DBs[uid] = &db
		}
	}
	return &stable
}

// setChangeTimes sets the change time of each part of cd that differs from stored.
func setChangeTimes(cd, stored *cluster.ClusterData, now time.Time) {
	cd.ChangeTime = now
	if !equalJSON(cd.Cluster, stored.Cluster) {
		cd.Cluster.ChangeTime = now
	}
	if !equalJSON(cd.Proxy, stored.Proxy) {
		cd.Proxy.ChangeTime = now
	}
	for uid, k := range cd.Keepers {
		if !equalJSON(k, stored.Keepers[uid]) {
			k.ChangeTime = now
		}
	}
	for uid, db := range cd.DBs {
		if !equalJSON(db, stored.DBs[uid]) {
			db.ChangeTime = now
		}
	}
}

// equalJSON reports whether two values have the same stored form. For 0.17, null and an empty list differ.
func equalJSON[T any](a, b *T) bool {
	if reflect.DeepEqual(a, b) {
		return true // the usual case, and much cheaper to check
	}
	return bytes.Equal(mustMarshal(a), mustMarshal(b))
}

func mustMarshal(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("plan: encode cluster data: " + err.Error())
	}
	return b
}

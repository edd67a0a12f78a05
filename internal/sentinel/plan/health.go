package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// StoreRejectsWrites is the message of the only Waiting event that also holds if its decision can't be written.
const StoreRejectsWrites = "store rejects writes, failure detection is suspended"

// recordKeepers registers new keepers, and records the detector's verdict about each keeper.
func recordKeepers(d *draft) {
	if d.detector.StoreRejectsWrites() {
		d.wait(event.Event{Level: event.Warning, Message: StoreRejectsWrites})
	}

	for _, uid := range cluster.SortedKeys(d.detector.State.Keepers) {
		// The info of a keeper outlasts its process. So only a keeper that is seen alive is registered, and one that was
		// removed after it had stopped or died stays removed.
		if d.data.Keepers[uid] != nil || d.detector.Keeper(uid) != detector.Alive {
			continue
		}

		d.data.Keepers[uid] = &cluster.Keeper{
			UID:        uid,
			Generation: 1,
			Spec:       &cluster.KeeperSpec{},
			Status:     cluster.KeeperStatus{Healthy: true, LastHealthyTime: d.timer.Wall},
		}
		d.emit(event.Event{Code: event.KeeperRegistered, Keeper: uid})
	}

	for _, uid := range cluster.SortedKeys(d.data.Keepers) {
		recordKeeper(d, d.data.Keepers[uid])
	}
}

// recordKeeper records the keeper's process, its health, and how it has ended.
func recordKeeper(d *draft, k *cluster.Keeper) {
	status, observed := &k.Status, d.detector.State.Keepers[k.UID]
	if observed.HeartbeatSeen {
		status.BootUUID = observed.Info.BootUUID
		status.Peer = observed.Info.Peer
		status.PostgresBinaryVersion = observed.Info.PostgresBinaryVersion
		status.CanBeMaster = observed.Info.CanBeMaster
		status.CanBeSynchronousReplica = observed.Info.CanBeSynchronousReplica
	}
	d.settings.Keepers[k.UID].Override(status)

	verdict := d.detector.Keeper(k.UID)
	healthy := verdict.Healthy(status.Healthy)
	switch {
	case status.Healthy && !healthy:
		status.LastHeartbeat = d.timer.WallAt(observed.HeartbeatAt)
		silence := d.timer.Now.Sub(observed.HeartbeatAt).Round(time.Millisecond)
		d.emit(event.Event{Code: event.KeeperUnhealthy, Keeper: k.UID, Why: fmt.Sprintf("no report for %s", silence)})
	case !status.Healthy && healthy:
		status.LastHeartbeat = time.Time{}
		d.emit(event.Event{Code: event.KeeperHealthy, Keeper: k.UID})
	}
	status.Healthy = healthy

	switch {
	case verdict == detector.Dead:
		status.Ended = cmp.Or(status.Ended, cluster.Died)
	case observed.Info.Stopping:
		status.Ended = cluster.Stopped
		status.DiedAfter = ""
	case observed.HeartbeatSeen:
		status.Ended = ""
		status.DiedAfter = ""
	}

	if status.LastHealthyTime.IsZero() || (healthy && observed.HeartbeatSeen) {
		status.LastHealthyTime = d.timer.Wall
	}
}

// recordDBs records the keepers' reports, and the detector's verdict about each DB.
func recordDBs(d *draft) {
	for _, uid := range cluster.SortedKeys(d.data.DBs) {
		recordDB(d, d.data.DBs[uid])
	}
}

// recordDB records the DB's last report, its position and its health.
func recordDB(d *draft, db *cluster.DB) {
	state := &d.detector.State
	if report := state.Report(db); report != nil && state.Keepers[db.Spec.KeeperUID].HeartbeatSeen {
		recordReport(d, db, report)
	}
	if keeper := state.Keepers[db.Spec.KeeperUID]; keeper.HeartbeatSeen {
		db.Status.Environment = db.Environment(keeper.Info)
	}
	observed := state.DBs[db.UID]
	if observed.LastHealthy != nil && !isBehindItsElection(d, db, observed.LastHealthy) {
		recordPosition(&db.Status, observed.LastHealthy)
	}

	verdict, wasHealthy := d.detector.DB(db), db.Status.Healthy
	db.Status.Healthy = verdict.Healthy(wasHealthy)
	switch {
	case wasHealthy && !db.Status.Healthy:
		d.emit(dbEvent(event.DBUnhealthy, db, "its "+string(d.detector.Diagnose(db))))
	case !wasHealthy && verdict == detector.Alive:
		d.emit(dbEvent(event.DBHealthy, db, ""))
	}
}

// recordReport records the DB's address and generation, and withdraws what the report disproves about its standbys.
func recordReport(d *draft, db *cluster.DB, report *cluster.PostgresState) {
	status := &db.Status
	if report.Generation > db.Generation {
		// The keeper has applied a generation that the store doesn't have, so the store was restored. The master may have
		// waited for other standbys in that generation. Neither the standbys in sync (protocol.md S8) nor the record of its
		// election (S11) prove anything then.
		d.emit(dbEvent(event.GenerationAheadOfStore, db, fmt.Sprintf(
			"generation %d reported, %d stored: was the store restored from a backup?", report.Generation, db.Generation)))
		db.Generation = report.Generation + 1
		if r := d.records.Election; r != nil && r.DB == db.UID {
			d.records.Election = nil
		}
		if status.SynchronousStandbys != nil {
			status.SynchronousStandbys = []string{}
		}
	}

	if unverified := cluster.Intersect(status.SynchronousStandbys, report.UnverifiedStandbys); len(unverified) > 0 {
		status.SynchronousStandbys = without(status.SynchronousStandbys, unverified...)
		why := "the master's list was overridden, or another WAL client has confirmed commits in the names of "
		if report.DeletedWAL != "" {
			why = "the master's deleted WAL may have commits that never reached "
		}
		d.emit(dbEvent(event.SyncStandbysInDoubt, db, why+strings.Join(keeperUIDs(d, unverified), ", ")))
	}

	status.ListenAddress = report.ListenAddress
	status.Port = report.Port
	status.CurrentGeneration = report.Generation
}

// isBehindItsElection reports whether the DB is elected but not promoted yet, and reports less WAL than is recorded.
//
// The recorded position is the one for which the DB was elected. Its keeper reads it, and doesn't promote the DB before
// replay has reached it. So a lower position must not replace it (protocol.md K22).
func isBehindItsElection(d *draft, db *cluster.DB, report *cluster.PostgresState) bool {
	isElected := db.UID == d.data.Cluster.Status.Master && db.Spec.Role == cluster.RoleMaster
	mayBeLegacy := d.detector.State.Keepers[db.Spec.KeeperUID].MayBeLegacy() // 0.17 never reports a primary
	if !isElected || mayBeLegacy || report.Primary {
		return false
	}
	return db.Status.IsAheadOf(report)
}

func recordPosition(status *cluster.DBStatus, report *cluster.PostgresState) {
	status.SystemID = report.SystemID
	status.TimelineID = report.TimelineID
	status.XLogPos = report.XLogPos
	status.TimelinesHistory = report.TimelinesHistory
	status.PGParameters = report.PGParameters
	status.OlderWalFile = report.OlderWalFile
	status.RestartDue = report.RestartDue
}

// recordUnarchivedWAL records from where the master's successor would have to archive the WAL (protocol.md K18).
func recordUnarchivedWAL(d *draft) {
	for uid, db := range d.data.DBs {
		reported := d.detector.State.Keepers[db.Spec.KeeperUID].Info.Archive.UnarchivedFrom
		switch {
		case uid != d.data.Cluster.Status.Master || d.settings.ArchiveMode() != "on":
			db.Status.UnarchivedFrom = 0
		case reported != 0 && d.detector.State.Report(db) != nil:
			db.Status.UnarchivedFrom = reported
		}
	}
}

// recordMasterDeath records the keeper of a suspected master as dead until its next heartbeat, so that the keeper gets
// no new DB. This is done only at the election, because until then a refutation must leave the master healthy.
func recordMasterDeath(d *draft, master *election.Member) {
	hasReportedSince := master.Keeper.HeartbeatAt > d.detector.State.Suspicion.ConfirmedAt
	if !d.detector.Suspected(master.DB) || hasReportedSince {
		return
	}
	master.DB.Status.Healthy = false

	status := &d.keeperOf(master.DB).Status
	if status.Healthy {
		status.LastHeartbeat = d.timer.WallAt(master.Keeper.HeartbeatAt)
	}
	status.Healthy = false
	status.Ended = cluster.Died
	if d.detector.State.Suspicion.Cause == cluster.CauseSilent {
		status.Ended = cluster.Lost
	}
	status.DiedAfter = master.Keeper.Info.InfoUID
}

// clearForceFail removes the marks of "stolonctl failkeeper", which normally last for one pass.
func clearForceFail(d *draft) {
	for _, k := range d.data.Keepers {
		k.Status.ClearForceFail()
	}
}

// clearForceFailExceptOf is clearForceFail for a pass that works on replacing oldMaster. That takes several passes, so
// the mark of its keeper stays until the election is done or has proved impossible.
func clearForceFailExceptOf(d *draft, oldMaster *cluster.DB) {
	isBeingReplaced := oldMaster != nil && oldMaster == d.data.Master() && !d.irreplaceable
	for uid, k := range d.data.Keepers {
		if !isBeingReplaced || uid != oldMaster.Spec.KeeperUID {
			k.Status.ClearForceFail()
		}
	}
}

// without returns a copy of list without the UIDs. It is nil only if list is.
func without(list []string, uids ...string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(uid string) bool { return slices.Contains(uids, uid) })
}

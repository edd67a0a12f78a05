package audit

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/tests/sim/world"
)

// An update is a sentinel's write of the cluster data, with the read that it was based on.
type update struct {
	*Snapshot
	write         world.Write
	before, after *cluster.ClusterData
	settings      cluster.Settings
}

// check returns the first rule that the update breaks.
func (u *update) check() error {
	rules := []func() error{
		u.checkKeeperHealth, u.checkDBHealth, u.checkGenerations, u.checkFencing, u.checkRoute,
		u.checkSyncList, u.checkRemovals, u.checkTopology, u.checkElectionRecord,
	}
	if u.elects() && !u.inSwitchover() { // the target of a switchover is chosen beforehand
		rules = append(rules, u.checkProxyLeases, u.checkWinner)
	}

	for _, rule := range rules {
		if err := rule(); err != nil {
			return err
		}
	}
	return nil
}

func (u *update) elects() bool { return u.before.Master().UID != u.after.Master().UID }

func (u *update) inSwitchover() bool { return u.view.Switchover != nil || u.write.WritesSwitchover }

// checkKeeperHealth checks that a keeper fails only after failInterval, or when its master is
// replaced for a suspicion (doc/protocol.md S3 and S7).
func (u *update) checkKeeperHealth() error {
	for _, uid := range cluster.SortedKeys(u.before.Keepers) {
		if u.after.Keepers[uid] == nil {
			continue
		}

		before, after := u.before.Keepers[uid].Status, u.after.Keepers[uid].Status
		silence := time.Since(latest(u.reportedAt[uid], u.resumedAt))
		switch {
		case after.Healthy:
		case !before.Healthy:
			if after.LastHeartbeat.Before(before.LastHeartbeat) {
				return fmt.Errorf("the last heartbeat of the failed %s is forgotten", uid)
			}
		case after.DiedAfter != "" && u.elects() && u.masterSuspected():
		case silence < u.settings.FailInterval.Duration:
			return fmt.Errorf("%s counts as failed after only %s of silence", uid, silence)
		}
	}
	return nil
}

// checkDBHealth checks that a db fails only after failInterval or for a reason, and recovers only
// when it is reported as healthy (doc/protocol.md S7 and S13).
func (u *update) checkDBHealth() error {
	failInterval := u.settings.FailInterval.Duration
	for _, before := range sortedDBs(u.before) {
		db := u.after.DBs[before.UID]
		if db == nil || db.Status.Healthy == before.Status.Healthy {
			continue
		}

		report := u.report(db)
		reportedFailed := report != nil && !report.Healthy
		if db.Status.Healthy {
			// After the return of its keeper the db has failInterval, which starts again after a gap.
			failedAt := u.keeperFailedAt[db.Spec.KeeperUID]
			keeperJustReturned := !failedAt.IsZero() && time.Since(latest(failedAt, u.continuousSince)) <= failInterval
			excused := before.Status.CurrentGeneration == 0 || keeperJustReturned || u.view.Pause != nil
			if reportedFailed && !excused {
				return fmt.Errorf("db %s counts as healthy again but is reported as failed", db.UID)
			}
			continue
		}

		failsToStart := reportedFailed && report.StartFailures >= cluster.MaxStartFailures
		if failsToStart || u.keeperFailed(db) || len(u.info(db).DegradedDisks) > 0 {
			continue
		}
		if d := time.Since(latest(u.dbHealthyAt[db.UID], u.resumedAt)); d < failInterval {
			return fmt.Errorf("db %s counts as failed only %s after it was reported as healthy", db.UID, d)
		}
	}
	return nil
}

func (u *update) keeperFailed(db *cluster.DB) bool {
	before, after := u.before.Keepers[db.Spec.KeeperUID].Status, u.after.Keepers[db.Spec.KeeperUID].Status
	return !after.Healthy || after.ForceFail || before.ForceFail
}

// checkGenerations checks that the generation of a db moves with its spec. That of the master also
// moves when it is elected, or has to prove again which standbys are in sync.
func (u *update) checkGenerations() error {
	for _, db := range sortedDBs(u.after) {
		before := u.before.DBs[db.UID]
		if before == nil {
			continue
		}

		sameSpec := reflect.DeepEqual(db.Spec, before.Spec) || bytes.Equal(store.Encode(db.Spec), store.Encode(before.Spec))
		if !sameSpec && db.Generation <= before.Generation {
			return fmt.Errorf("the spec of db %s changes within generation %d", db.UID, db.Generation)
		}
		report := u.report(before)
		mayMove := db == u.after.Master() || (report != nil && report.Generation > before.Generation)
		if sameSpec && db.Generation != before.Generation && !mayMove {
			return fmt.Errorf("the generation of db %s changes without its spec", db.UID)
		}
	}
	return nil
}

// checkFencing checks that clients are disconnected only from a master that must be replaced.
func (u *update) checkFencing() error {
	route := u.before.Proxy.Spec.MasterDBUID
	if route == u.after.Proxy.Spec.MasterDBUID || route != u.before.Master().UID {
		return nil
	}

	master := u.after.Master()
	reasons := []bool{
		u.inSwitchover(),
		!master.Status.Healthy,
		u.masterSuspected(),
		master.Status.CurrentGeneration != master.Generation,
		u.after.Keepers[master.Spec.KeeperUID].Status.ForceFail,
		u.view.Replayed.DBs[master.UID].LostFrom != 0,
		u.write.WritesReplayed,
	}
	if !slices.Contains(reasons, true) {
		return fmt.Errorf("the healthy master %s is fenced", master.UID)
	}
	return nil
}

// masterSuspected reports whether a third suspicion stands against the master (doc/protocol.md S3).
func (u *update) masterSuspected() bool {
	for _, s := range u.view.Suspicions {
		if s.DB == u.before.Master().UID && s.Count >= 3 {
			return u.view.Pause == nil && u.settings.FastFailover
		}
	}
	return false
}

// checkRoute checks that clients are routed only to a master that is ready (doc/protocol.md S12).
func (u *update) checkRoute() error {
	route := u.after.Proxy.Spec.MasterDBUID
	if route == "" || route == u.before.Proxy.Spec.MasterDBUID {
		return nil
	}

	remembered := *u.Snapshot // the sentinel remembers a report whose lease has expired
	remembered.view.Keepers = u.lastInfos
	if !remembered.serves(u.after.Master(), u.before.DBs[route].Generation) {
		return fmt.Errorf("clients are routed to %s, which is not ready", route)
	}
	return nil
}

// checkProxyLeases checks that no proxy can still forward to the former master (doc/protocol.md S4).
func (u *update) checkProxyLeases() error {
	for _, uid := range cluster.SortedKeys(u.leases) {
		lease := u.leases[uid]
		if lease.holder == nil || lease.holder.Dead() || lease.generation == u.after.Proxy.Generation {
			continue
		}
		if slices.Contains(u.view.Withdrawn, uid) { // it has closed its connections, and is about to exit
			continue
		}
		if left := time.Until(lease.expiry); left > 0 {
			return fmt.Errorf("%s is elected while %s may forward to the former master for another %s",
				u.after.Master().UID, lease.holder.ID, left)
		}
	}
	return nil
}

// checkWinner checks that the elected db is eligible (doc/protocol.md S9).
func (u *update) checkWinner() error {
	const finalPositionTimeout = 300 * time.Millisecond

	master, winner := u.before.Master(), u.after.Master()
	synchronous := master.Spec.SynchronousReplication
	// If the master was itself just elected, the previous election may decide (S11).
	justElected := u.view.Election != nil && u.view.Election.DB == master.UID
	if inSync := world.InSync(master); synchronous && !justElected && !slices.Contains(inSync, winner.UID) {
		return fmt.Errorf("%s is elected but only %v are in sync", winner.UID, inSync)
	}

	report := u.report(winner)
	if report == nil {
		return nil // its lease has expired, and the sentinel remembers the report
	}
	forked := report.Forked || u.isForked(winner)
	if !report.Healthy || forked || report.Generation != u.before.DBs[winner.UID].Generation {
		return fmt.Errorf("%s is elected but is unhealthy, forked or not converged", winner.UID)
	}
	if u.hasLegacyKeeper(winner) || justElected {
		return nil
	}

	if d := time.Since(u.reroutedAt); report.ReceiverUp && d < finalPositionTimeout {
		return fmt.Errorf("%s is elected %s after the fencing, while it still receives WAL", winner.UID, d)
	}
	lags := report.TimelineID == master.Status.TimelineID && lag(report, master) > int64(u.settings.MaxStandbyLag)
	if lags && !synchronous {
		return fmt.Errorf("%s is elected with a lag of %d bytes", winner.UID, lag(report, master))
	}
	return u.checkRanking()
}

// checkRanking checks that no eligible db has more WAL than the elected one, or the same WAL and
// a higher priority (doc/protocol.md S9 and S17).
func (u *update) checkRanking() error {
	master, winner := u.before.Master(), u.after.Master()
	report, info := u.report(winner), u.info(winner)
	for _, rival := range standbys(u.before) {
		hasAllCommits := !master.Spec.SynchronousReplication || slices.Contains(world.InSync(master), rival.UID)
		eligible := hasAllCommits && u.isGoodStandby(rival, u.after) && canBeMaster(rival, u.after)
		if rival.UID == winner.UID || !eligible || !u.reportedSinceFencing(rival) {
			continue
		}

		switch other := u.report(rival); {
		case other.TimelineID != report.TimelineID, other.XLogPos < report.XLogPos:
		case other.XLogPos > report.XLogPos:
			return fmt.Errorf("%s is elected at %s but %s is at %s", winner.UID, report.XLogPos, rival.UID, other.XLogPos)
		case len(info.DegradedDisks) == 0 && info.EffectivePriority() < u.info(rival).EffectivePriority():
			return fmt.Errorf("%s is elected but %s has the same WAL and a higher priority", winner.UID, rival.UID)
		}
	}
	return nil
}

// checkRemovals checks that a streaming standby is removed only if there are too many.
func (u *update) checkRemovals() error {
	count := 0
	for _, db := range u.before.DBs {
		if db.Spec.Role == cluster.RoleStandby {
			count++
		}
	}
	if count > int(u.settings.MaxStandbysPerSender) {
		return nil
	}

	for _, db := range sortedDBs(u.before) {
		if u.after.DBs[db.UID] == nil && u.isGoodStandby(db, u.after) && u.streams(db, u.before.Master()) {
			return fmt.Errorf("the streaming db %s is removed", db.UID)
		}
	}
	return nil
}

// checkTopology checks the master's followers, and that no resync is declared complete too early.
func (u *update) checkTopology() error {
	master := u.after.Master()
	var followers []string
	for _, db := range standbys(u.after) {
		if follows(db, master) && db.Spec.FollowConfig.Type == cluster.FollowInternal {
			followers = append(followers, db.UID)
		}
	}
	if !cluster.SameSet(followers, master.Spec.Followers) {
		return fmt.Errorf("%v follow the master, whose followers are %v", followers, master.Spec.Followers)
	}

	for _, db := range sortedDBs(u.after) {
		before := u.before.DBs[db.UID]
		wasResyncing := before != nil && before.Spec.InitMode == cluster.InitResync
		if wasResyncing && db.Spec.InitMode == cluster.InitNone && db.Status.CurrentGeneration == 0 {
			return fmt.Errorf("db %s counts as resynced before it has reported that", db.UID)
		}
	}
	return nil
}

// checkElectionRecord checks what a later election needs to know (doc/protocol.md S11 and K7).
func (u *update) checkElectionRecord() error {
	previous, record := u.before.Master(), u.view.Election
	if u.elects() && !u.write.WritesElection {
		return errors.New("the election is not recorded")
	}
	if record == nil || record.DB != previous.UID || record.Generation != previous.Generation {
		return nil
	}

	if u.elects() {
		mayHaveForked := !record.Routed && previous.Spec.Role == cluster.RoleMaster
		if mayHaveForked && !slices.Contains(u.write.Forked, previous.UID) {
			return fmt.Errorf("%s may have created a timeline and is not marked as forked", previous.UID)
		}
		return nil
	}
	if u.write.DeletesElection && cluster.SameSet(u.after.Master().Spec.SynchronousStandbys, record.SynchronousStandbys) {
		return errors.New("the election record is deleted before the synchronous standbys have changed")
	}
	return nil
}

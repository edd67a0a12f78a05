package audit

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
)

// checkSyncList checks the synchronous standbys, and which of them count as in sync
// (doc/protocol.md S8 and S10).
func (u *update) checkSyncList() error {
	master := u.after.Master()
	if !master.Spec.SynchronousReplication {
		if u.elects() && u.settings.Synchronous() {
			return fmt.Errorf("%s is elected without synchronous replication", master.UID)
		}
		return nil
	}

	listed, inSync := master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys
	if len(cluster.Intersect(listed, inSync)) != len(inSync) {
		return fmt.Errorf("%v count as in sync but only %v are listed", inSync, listed)
	}
	changed := !cluster.SameSet(listed, u.before.Master().Spec.SynchronousStandbys)
	hasPlaceholder := len(master.Spec.ExternalSynchronousStandbys) > 0
	needsPlaceholder := len(listed) < int(u.settings.MinSynchronousStandbys)
	if changed && u.settings.Synchronous() && hasPlaceholder != needsPlaceholder {
		return fmt.Errorf("%v and %v are listed, with a minimum of %d",
			listed, master.Spec.ExternalSynchronousStandbys, u.settings.MinSynchronousStandbys)
	}

	if u.elects() {
		return u.checkInitialList()
	}
	return u.checkListChange()
}

// checkInitialList checks the synchronous standbys of a master that has just been elected.
func (u *update) checkInitialList() error {
	master := u.after.Master()
	listed := master.Spec.SynchronousStandbys
	if inSync := master.Status.SynchronousStandbys; len(inSync) > 0 {
		return fmt.Errorf("%v count as in sync with a master that was just elected", inSync)
	}
	for _, uid := range listed {
		db := u.after.DBs[uid]
		// A standby that is ahead can follow only if the new master fetches its WAL (K17).
		tooFarAhead := db.Status.XLogPos > master.Status.XLogPos && u.hasLegacyKeeper(master)
		if tooFarAhead || !u.after.Keepers[db.Spec.KeeperUID].Status.Healthy || !canBeSynchronous(db, u.after) {
			return fmt.Errorf("%s is listed but can't follow the new master", uid)
		}
	}

	own := u.report(master)
	if own == nil || u.inSwitchover() || len(listed) >= int(u.settings.MaxSynchronousStandbys) {
		return nil
	}
	for _, db := range standbys(u.before) {
		if db.UID == master.UID || slices.Contains(listed, db.UID) || !u.isGoodStandby(db, u.after) {
			continue
		}
		report := u.report(db)
		canFollow := report.TimelineID == own.TimelineID && report.XLogPos <= own.XLogPos
		if canFollow && u.reportedSinceFencing(db) && canBeSynchronous(db, u.after) {
			return fmt.Errorf("only %v are listed, but %s can follow the new master too", listed, db.UID)
		}
	}
	return nil
}

// checkListChange checks the synchronous standbys of a master that stays the same.
func (u *update) checkListChange() error {
	before, after := u.before.Master(), u.after.Master()
	report := u.report(before)
	for _, uid := range after.Status.SynchronousStandbys {
		isProven := report != nil && report.Generation == before.Generation &&
			slices.Contains(report.SynchronousStandbys, uid)
		if !isProven && !slices.Contains(before.Status.SynchronousStandbys, uid) {
			return fmt.Errorf("%s counts as in sync, which the master has not reported in generation %d",
				uid, before.Generation)
		}
	}
	if !before.Spec.SynchronousReplication || !u.settings.Synchronous() {
		return nil
	}

	for _, uid := range before.Spec.SynchronousStandbys {
		if db := u.after.DBs[uid]; db != nil {
			if err := u.checkListedStandby(db); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkListedStandby checks that a standby that was listed loses its place only to a replacement,
// so that a failover that was possible remains possible.
func (u *update) checkListedStandby(db *cluster.DB) error {
	before, after := u.before.Master(), u.after.Master()
	report, listed := u.report(before), after.Spec.SynchronousStandbys
	wasInSync := slices.Contains(before.Status.SynchronousStandbys, db.UID)
	dropped := !slices.Contains(listed, db.UID) && len(listed) < len(before.Spec.SynchronousStandbys)
	if !wasInSync && u.abandonsListChange() {
		return nil
	}

	// A standby that was in sync needs a replacement that is. For any other, one that streams is
	// enough, or one that was in sync and may reconnect too.
	isReplacement := func(uid string) bool {
		streams, inSync := u.streams(u.after.DBs[uid], before), slices.Contains(after.Status.SynchronousStandbys, uid)
		if wasInSync {
			// A master that has just restarted reports none as in sync yet.
			return slices.Contains(report.SynchronousStandbys, uid) || (streams && inSync)
		}
		return streams || inSync
	}
	mayReconnect := db.Status.Healthy && report != nil && slices.Contains(report.Missing, db.UID)
	if dropped && mayReconnect && !slices.ContainsFunc(listed, isReplacement) {
		return fmt.Errorf("%s may reconnect but is unlisted without a replacement", db.UID)
	}

	if !u.isGoodStandby(db, u.after) || !u.streams(db, before) {
		return nil
	}
	if wasInSync && len(after.Status.SynchronousStandbys) == 0 && !u.write.WritesReplayed {
		return fmt.Errorf("%s was in sync, and now no standby is", db.UID)
	}
	if dropped && len(listed) < int(u.settings.MaxSynchronousStandbys) {
		return fmt.Errorf("the streaming %s is unlisted without a replacement", db.UID)
	}
	return nil
}

// abandonsListChange reports whether several standbys were about to get in sync, and the list falls
// back to those that are. One of them that fails is enough for that; the others are added again.
func (u *update) abandonsListChange() bool {
	before, after := u.before.Master(), u.after.Master()
	inSync := after.Status.SynchronousStandbys
	pending := len(before.Spec.SynchronousStandbys) - len(cluster.Intersect(before.Spec.SynchronousStandbys, inSync))
	return pending > 1 && cluster.SameSet(after.Spec.SynchronousStandbys, inSync)
}

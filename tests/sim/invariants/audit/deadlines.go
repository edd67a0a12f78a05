package audit

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

// A duty is a reason for the leader to act, which must not persist for longer than the timeout.
type duty struct {
	reason  string // also identifies the duty across reads
	timeout time.Duration
}

// dutyFinder finds the duties in one snapshot.
type dutyFinder struct {
	*Snapshot
	cd       *cluster.ClusterData
	settings cluster.Settings
	master   *cluster.DB
	slack    time.Duration // two more passes, on top of the protocol's timeouts
	duties   []duty
}

func findDuties(s *Snapshot) []duty {
	cd := s.view.Data
	f := &dutyFinder{Snapshot: s, cd: cd, settings: cd.Cluster.Spec.Settings(), master: cd.Master()}
	f.slack = 2*f.settings.SleepInterval.Duration + time.Second

	f.findHealth()
	switch {
	case f.inSwitchover():
	case f.master.Status.Healthy:
		f.findRoute()
	default:
		f.findFailover()
	}

	if f.isRouted() && f.master.Status.Healthy && f.serves(f.master, f.master.Generation) {
		f.findTopology()
		f.findReinit()
		if f.master.Spec.SynchronousReplication && f.settings.Synchronous() {
			f.findSyncList()
			f.findZones()
		}
	}
	return f.duties
}

func (f *dutyFinder) add(timeout time.Duration, format string, args ...any) {
	f.duties = append(f.duties, duty{reason: fmt.Sprintf(format, args...), timeout: timeout})
}

func (f *dutyFinder) inSwitchover() bool {
	_, requested := f.operations[cluster.OpSwitchover]
	return requested || f.view.Switchover != nil
}

func (f *dutyFinder) isRouted() bool { return f.cd.Proxy.Spec.MasterDBUID == f.master.UID }

// findHealth finds the recorded health that contradicts the reports (doc/protocol.md S7).
func (f *dutyFinder) findHealth() {
	const restartTimeout = 10 * time.Second // for an instance whose keeper has just returned

	sleepInterval, failInterval := f.settings.SleepInterval.Duration, f.settings.FailInterval.Duration
	silenceTimeout := max(failInterval, 2*sleepInterval+world.StoreTimeout)
	for _, uid := range cluster.SortedKeys(f.cd.Keepers) {
		if f.cd.Keepers[uid].Status.Healthy {
			f.add(silenceTimeout+f.slack, "%s counts as healthy and last reported at %s",
				uid, f.reportedAt[uid].Format(time.StampMicro))
		}
	}

	for _, db := range sortedDBs(f.cd) {
		keeper, report := f.cd.Keepers[db.Spec.KeeperUID], f.report(db)
		isFresh := f.at.Sub(f.reportedAt[keeper.UID]) < 2*sleepInterval
		switch {
		case report == nil, !isFresh, keeper.Status.ForceFail, report.Healthy == db.Status.Healthy:
		case report.Healthy:
			f.add(f.slack, "db %s counts as failed and is reported as healthy", db.UID)
		case db.Status.CurrentGeneration > 0 && !report.Login.ShowsServing() && !f.inSwitchover():
			f.add(max(failInterval, restartTimeout)+f.slack, "db %s counts as healthy and is reported as failed", db.UID)
		}
	}
}

// allProxiesConfirmed reports whether every proxy has confirmed the current generation. One whose
// key has disappeared is remembered for a while (doc/protocol.md S4).
func (f *dutyFinder) allProxiesConfirmed() bool {
	retention := f.settings.ProxyTimeout.Duration + 25*time.Second
	isMissing := func(uid string) bool {
		_, present := f.view.Proxies[uid]
		return !present
	}

	for uid, lease := range f.leases {
		if isMissing(uid) && f.at.Sub(lease.expiry) < retention {
			return false
		}
	}
	for _, info := range f.view.Proxies {
		if info.Generation != f.cd.Proxy.Generation {
			return false
		}
	}
	return !slices.ContainsFunc(f.cd.Proxy.Spec.EnabledProxies, isMissing)
}

// candidate returns a standby that is certainly eligible as master, or nil (doc/protocol.md S9).
func (f *dutyFinder) candidate() *cluster.DB {
	for _, db := range standbys(f.cd) {
		if !f.isGoodStandby(db, f.cd) || !canBeMaster(db, f.cd) {
			continue
		}

		report := f.report(db)
		hasEnoughWAL := lag(report, f.master) <= int64(f.settings.MaxStandbyLag)
		if f.master.Spec.SynchronousReplication {
			hasEnoughWAL = slices.Contains(world.InSync(f.master), db.UID)
		}
		if hasEnoughWAL && report.TimelineID == f.master.Status.TimelineID {
			return db
		}
	}
	return nil
}

// findFailover finds a failed master that could be replaced (doc/protocol.md S2 and S9).
func (f *dutyFinder) findFailover() {
	switch candidate := f.candidate(); {
	case candidate == nil:
	case f.at.Sub(f.reportedAt[candidate.Spec.KeeperUID]) > f.settings.SleepInterval.Duration*5/4: // S21
	case f.isRouted():
		// A candidate that was silent too must first report for failInterval.
		timeout := f.slack
		if !f.cd.Keepers[f.master.Spec.KeeperUID].Status.Healthy {
			timeout += f.settings.FailInterval.Duration
		}
		f.add(timeout, "the failed master %s is not fenced and %s is eligible", f.master.UID, candidate.UID)
	case f.allProxiesConfirmed():
		f.add(world.StoreTimeout+f.slack, "the failed master %s is fenced and %s is eligible", f.master.UID, candidate.UID)
	}
}

// findRoute finds a working master to which clients are not routed (doc/protocol.md S12).
func (f *dutyFinder) findRoute() {
	if f.cd.Proxy.Spec.MasterDBUID == "" && f.serves(f.master, f.master.Generation) && f.allProxiesConfirmed() {
		f.add(f.slack, "the master %s is ready and the proxies are not routed to it", f.master.UID)
	}
}

// findTopology finds missing standbys, and standbys that don't follow the master.
func (f *dutyFinder) findTopology() {
	count := len(f.cd.DBs) - 1
	for _, uid := range cluster.SortedKeys(f.cd.Keepers) {
		status, info := f.cd.Keepers[uid].Status, f.view.Keepers[uid]
		// A keeper that has shut down counts as healthy until failInterval, but gets no db (S14).
		isLeaving := info.Stopping || info.Draining || status.Ended == cluster.Stopped
		isAvailable := status.Healthy && !status.ForceFail && !isLeaving
		if isAvailable && f.cd.DBOf(uid) == nil && count < int(f.settings.MaxStandbysPerSender) {
			f.add(f.slack, "%s has no db and there are only %d standbys", uid, count)
		}
	}

	if f.master.Spec.SynchronousReplication && len(f.master.Status.SynchronousStandbys) == 0 {
		return // the former master is kept until a standby is in sync
	}
	for _, db := range standbys(f.cd) {
		if !follows(db, f.master) {
			f.add(f.slack, "db %s does not follow the master %s", db.UID, f.master.UID)
		}
	}
}

// findReinit finds a requested resync that is safe (doc/protocol.md S19).
func (f *dutyFinder) findReinit() {
	target := f.reinitTarget()
	others := slices.DeleteFunc(f.streamingStandbys(), func(uid string) bool { return uid == target })
	if f.cd.DBs[target] != nil && len(others) > 0 {
		f.add(3*f.slack, "a resync of db %s is requested and %s could take over", target, others[0])
	}
}

// streamingStandbys returns the good standbys that stream and can take any role.
func (f *dutyFinder) streamingStandbys() []string {
	var uids []string
	for _, db := range standbys(f.cd) {
		unrestricted := canBeMaster(db, f.cd) && canBeSynchronous(db, f.cd)
		if unrestricted && f.isGoodStandby(db, f.cd) && f.streams(db, f.master) {
			uids = append(uids, db.UID)
		}
	}
	return uids
}

// findSyncList finds synchronous standbys that should be replaced or added, or should count as in
// sync (doc/protocol.md S8 and S16).
func (f *dutyFinder) findSyncList() {
	report := f.report(f.master)
	listed, streaming := f.master.Spec.SynchronousStandbys, f.streamingStandbys()
	for _, uid := range listed {
		if slices.Contains(report.Missing, uid) && len(streaming) >= max(1, int(f.settings.MinSynchronousStandbys)) {
			f.add(3*f.slack, "commits wait for the disconnected %s and %v are streaming", uid, streaming)
		}

		isProven := slices.Contains(report.SynchronousStandbys, uid) && report.SyncGeneration == f.master.Generation
		if isProven && slices.Contains(streaming, uid) && !slices.Contains(f.master.Status.SynchronousStandbys, uid) {
			f.add(f.slack, "%s is in sync and not recorded as such", uid)
		}
	}
	if len(listed) < min(int(f.settings.MaxSynchronousStandbys), len(streaming)) {
		f.add(2*f.slack, "only %v are synchronous and %v are streaming", listed, streaming)
	}
}

// findZones finds a zone that the synchronous standbys could cover in addition (doc/protocol.md S17).
func (f *dutyFinder) findZones() {
	zone := func(uid string) string { return f.info(f.cd.DBs[uid]).Zone }
	listed, streaming := f.master.Spec.SynchronousStandbys, f.streamingStandbys()
	if len(cluster.Intersect(listed, streaming)) != len(listed) {
		return
	}

	covered := []string{"", zone(f.master.UID)}
	if !slices.ContainsFunc(listed, func(uid string) bool { return slices.Contains(covered, zone(uid)) }) {
		return // each of them adds a zone
	}
	for _, uid := range listed {
		covered = append(covered, zone(uid))
	}
	for _, uid := range streaming {
		if !slices.Contains(covered, zone(uid)) {
			f.add(3*f.slack, "%v are synchronous and %s is in another zone", listed, uid)
		}
	}
}

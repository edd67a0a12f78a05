package detector

import (
	"cmp"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// MaxCatchUpLag is the largest lag, in bytes, that a standby can make up in a moment.
const MaxCatchUpLag = 16 << 20

// Observe adds a view of the store to the evidence. The view must have valid cluster data. linearizable distinguishes a
// read of the store from the copy of a watch, which may be stale.
//
// After an outage of the store, and after a pause, all timeouts start again, because no process
// could report or start PostgreSQL (protocol.md S7).
func (s *State) Observe(v cluster.View, now mono.Time, linearizable bool) {
	o := observer{previous: *s, next: s, view: v, now: now}
	storeRecovered := s.Store.observe(v, now, linearizable)
	resumed := s.Paused && v.Pause == nil
	o.reset = storeRecovered || resumed

	o.observeRecords()
	o.observeKeepers()
	o.observeSuspicion()
	o.observeDBs()
	o.observeProxies()
	o.observeService(storeRecovered)
}

// observer derives the next State from the previous one and a view.
type observer struct {
	previous State
	next     *State
	view     cluster.View
	now      mono.Time
	reset    bool // all timeouts start again
}

// observeRecords tracks the age of the records on which timeouts depend.
func (o *observer) observeRecords() {
	s, v := o.next, o.view
	s.Paused = v.Pause != nil

	var generation int64
	if v.Data.Proxy != nil {
		generation = v.Data.Proxy.Generation
	}
	s.Route.update(generation, o.now)
	s.Route.Since = cmp.Or(s.Route.Since, o.now)

	var stage SwitchoverStage
	switch request := v.Operation(cluster.OpSwitchover); {
	case v.Switchover != nil:
		stage = SwitchoverStage{ID: v.Switchover.Attempt, Phase: v.Switchover.Phase}
	case request != nil:
		stage = SwitchoverStage{ID: request.ID}
	case v.Data.Upgrade().In(cluster.UpgradeStopping): // the upgrade requests a switchover
		stage = SwitchoverStage{ID: v.Data.Upgrade().ID}
	}
	s.Switchover.update(stage, o.now)
	s.Restart.update(v.Data.Cluster.Status.Restart, o.now)
}

// observeKeepers observes the registered keepers, and others that have published info for this cluster.
func (o *observer) observeKeepers() {
	o.next.Keepers = make(map[string]KeeperObservation, len(o.view.Data.Keepers))
	for uid := range o.view.Data.Keepers {
		o.next.Keepers[uid] = o.observeKeeper(uid)
	}
	for uid, info := range o.view.Keepers {
		if _, done := o.next.Keepers[uid]; !done && info.ClusterUID == o.view.Data.Cluster.UID {
			o.next.Keepers[uid] = o.observeKeeper(uid)
		}
	}
}

func (o *observer) observeKeeper(uid string) KeeperObservation {
	before, known := o.previous.Keepers[uid]
	k := before
	if !known || o.reset {
		k.HeartbeatAt, k.HeartbeatSeen = o.now, false
	}

	info, stored := o.view.Keepers[uid], o.view.Data.Keepers[uid]
	if info.ClusterUID == o.view.Data.Cluster.UID && info.InfoUID != before.Info.InfoUID {
		settings := o.view.Data.Cluster.Spec.Settings()
		wasSilent := o.now.Sub(k.HeartbeatAt) > o.next.Store.MaxHeartbeatGap(&settings)
		if wasSilent || (stored != nil && !stored.Status.Healthy) {
			k.ResumedAt = o.now
		}

		k.Info, k.HeartbeatAt, k.LegacySince = info, o.now, 0
		k.HeartbeatSeen = known || o.previous.Store.HasRead
	}
	if o.view.Newest < k.Revision {
		k.Revision = 0 // the revisions may have been restored too, and then new heartbeats have lower ones
	}
	k.Revision = max(k.Revision, o.view.KeeperRevisions[uid])
	if k.Info.IsLegacy() {
		k.LegacySince = before.LegacySince
		if k.LegacySince.IsZero() || hasStartedOrJoined(before.Info, k.Info) {
			k.LegacySince = o.now
		}
	}

	k.ForceFailed.update(stored != nil && stored.Status.ForceFail, o.now)
	k.DiskDegraded.update(len(k.Info.DegradedDisks) > 0, o.now)
	unwritable := func(disk cluster.DegradedDisk) bool { return disk.Unwritable }
	k.DiskUnwritable.update(slices.ContainsFunc(k.Info.DegradedDisks, unwritable), o.now)
	return k
}

// hasStartedOrJoined reports whether two heartbeats are of different processes, or of different DBs with data.
func hasStartedOrJoined(before, after cluster.KeeperInfo) bool {
	joined := func(info cluster.KeeperInfo) string {
		if state := info.PostgresState; state != nil && state.Generation > 0 {
			return state.UID
		}
		return ""
	}
	return before.BootUUID != after.BootUUID || joined(before) != joined(after)
}

func (o *observer) observeDBs() {
	var masterReport *cluster.PostgresState
	if master := o.view.Data.Master(); master != nil && master.Spec != nil {
		masterReport = o.next.Report(master)
	}

	o.next.DBs = make(map[string]DBObservation, len(o.view.Data.DBs))
	for uid, db := range o.view.Data.DBs {
		if db == nil || db.Spec == nil {
			continue
		}

		obs, known := o.previous.DBs[uid]
		if !known || o.reset {
			obs.resetTimeouts(o.now)
		}
		o.observeHealth(&obs, db)
		o.extendTimeoutsUntilRegistered(&obs, db)
		o.observeReplication(&obs, db, masterReport)
		o.observePosition(&obs, db)
		if master := o.view.Data.Master(); master != nil && master.Spec != nil && !master.Spec.SynchronousReplication {
			obs.Replay.StoredAsLacking = obs.Replay.LostFrom != 0
		}
		o.next.DBs[uid] = obs
	}
}

// extendTimeoutsUntilRegistered restarts the DB's timeouts while a restarted keeper waits for a leader to record its
// process, because the keeper can't start PostgreSQL before that. Only the first new process after a failure gets this
// extension. Otherwise a DB whose keeper keeps crashing would never fail.
func (o *observer) extendTimeoutsUntilRegistered(obs *DBObservation, db *cluster.DB) {
	stored, k := o.view.Data.Keepers[db.Spec.KeeperUID], o.next.Keepers[db.Spec.KeeperUID]
	if !obs.Failing.Active {
		obs.FirstProcess = ""
	} else if stored != nil && k.HeartbeatSeen && k.Info.BootUUID != stored.Status.BootUUID {
		if obs.FirstProcess = cmp.Or(obs.FirstProcess, k.Info.BootUUID); obs.FirstProcess == k.Info.BootUUID {
			obs.Failing.Since, obs.Generation.Since = o.now, o.now
		}
	}
}

func (o *observer) observeHealth(obs *DBObservation, db *cluster.DB) {
	report := o.next.Report(db)
	if report != nil {
		obs.Crashes.update(report.Crashes, o.now)
		obs.RecoveringFromCrash.update(report.RecoveringFromCrash, o.now)
	}
	obs.CommitsStalled.update(report != nil && report.CommitsStalled(), o.now)
	if report != nil && report.Healthy {
		obs.Failing.update(false, o.now)
		if k := o.next.Keepers[db.Spec.KeeperUID]; k.HeartbeatSeen {
			obs.HealthyAt = k.HeartbeatAt
		}
		return
	}

	obs.Failing.update(true, o.now)
	if report != nil && report.OnlySlow {
		obs.Failing.Since = o.next.Keepers[db.Spec.KeeperUID].HeartbeatAt // it serves (protocol.md F5)
	}
	u := o.view.Data.Upgrade()
	upgrading := u.In(cluster.UpgradeRunning) && u.Master.DBUID == db.UID
	if sw := o.view.Switchover; upgrading || (sw.Stops() && sw.Master == db.UID) {
		obs.Failing.Since = o.now // the DB is down on purpose
	}
}

// observeReplication observes the DB's connection to the master. master is nil if the master's
// keeper has not reported.
func (o *observer) observeReplication(obs *DBObservation, db *cluster.DB, master *cluster.PostgresState) {
	report := o.next.Report(db)
	healthy := !obs.Failing.Active

	obs.NoReceiver.update(healthy && !report.Primary && !report.ReceiverUp, o.now)
	obs.NoSender.update(master != nil && master.Healthy && master.LacksSenderFor(db.UID), o.now)

	read := o.next.Keepers[db.Spec.KeeperUID].Info.MasterPosition
	isOfMaster := read != nil && read.DB == o.view.Data.Cluster.Status.Master
	obs.Behind.update(healthy && isOfMaster && report.XLogPos < read.Position, o.now)
}

func (o *observer) observePosition(obs *DBObservation, db *cluster.DB) {
	report := o.next.Report(db)
	healthy := !obs.Failing.Active

	if obs.Generation.Value != db.Generation {
		obs.GenerationStart = 0
	}
	obs.Generation.update(db.Generation, o.now)
	progress := o.next.Keepers[db.Spec.KeeperUID].Info.Progress
	if progress > obs.Progress.Value {
		obs.Progress.Since = o.now
	}
	obs.Progress.Value = progress // a new keeper process counts from 0
	if healthy {
		if previous := obs.Position.Value; report.XLogPos != previous {
			if report.XLogPos != obs.Advance.Value {
				obs.Advance.Since = o.now
			}
			obs.Advance.Value = previous
		}
		obs.Position.update(report.XLogPos, o.now)
		if report.Generation == db.Generation && obs.GenerationStart == 0 {
			obs.GenerationStart = report.XLogPos
		}
	} else {
		// A standby that returns has time to restore WAL before it counts as stuck.
		obs.Position.Since, obs.Advance.Since = o.now, o.now
	}

	if o.view.Newest < o.previous.Store.Revision {
		// The watch is stale, or the store was restored. Older positions don't prove a loss of WAL.
		obs.Replay.Position = 0
	}

	// Two kinds of report may be outdated. A report whose key has expired may be older than what another sentinel has
	// recorded. A report that was restored from a backup of the store is older than what this sentinel has seen.
	_, present := o.view.Keepers[db.Spec.KeeperUID]
	restored := o.view.KeeperRevisions[db.Spec.KeeperUID] < o.next.Keepers[db.Spec.KeeperUID].Revision
	stored := o.view.Replayed.DBs[db.UID]
	if healthy && present && !restored {
		obs.LastHealthy = report
		obs.Replay = obs.Replay.update(report, stored)
		return
	}
	if obs.LastHealthy != nil && hasLaterPosition(db, obs.LastHealthy) {
		obs.LastHealthy = nil
	}
	obs.Replay = obs.Replay.update(nil, stored)
}

// hasLaterPosition reports whether the cluster data has a later position of the DB than the report, because a previous
// leader has observed that position. The report must then be dropped. If it were from before the DB's promotion, none
// of the standbys would seem to be on the DB's timeline, and no DB could be elected.
func hasLaterPosition(db *cluster.DB, report *cluster.PostgresState) bool {
	return cmp.Or(
		cmp.Compare(db.Status.TimelineID, report.TimelineID),
		cmp.Compare(db.Status.XLogPos, report.XLogPos),
	) > 0
}

func (o *observer) observeProxies() {
	var enabled []string
	if o.view.Data.Proxy != nil {
		enabled = o.view.Data.Proxy.Spec.EnabledProxies
	}

	proxies := make(map[string]ProxyObservation, len(o.view.Proxies))
	for uid, p := range o.previous.Proxies {
		if slices.Contains(enabled, uid) || o.now <= p.RetainUntil() {
			p.Present = false
			proxies[uid] = p
		}
	}
	for uid, info := range o.view.Proxies {
		proxies[uid] = o.observeProxy(uid, info)
	}
	for _, uid := range enabled {
		if _, known := proxies[uid]; !known {
			proxies[uid] = ProxyObservation{HeartbeatAt: o.now}
		}
	}

	// A proxy that has shut down gracefully has no clients, even if its info is still there.
	for _, uid := range o.view.Withdrawn {
		delete(proxies, uid)
	}
	o.next.Proxies = proxies
}

func (o *observer) observeProxy(uid string, info cluster.ProxyInfo) ProxyObservation {
	before, known := o.previous.Proxies[uid]
	if info.InfoUID == before.Info.InfoUID {
		before.Present = true
		return before
	}

	seen := known || o.previous.Store.HasRead
	before.Probe.update(cluster.Probe{DB: info.Probe.DB, Result: info.Probe.Result}, o.now.Add(-info.Probe.Age))
	p := ProxyObservation{Info: info, HeartbeatAt: o.now, HeartbeatSeen: seen, Present: true, Probe: before.Probe}
	switch {
	case o.view.Data.IsFenced():
		p.Withheld = before.Withheld
	case info.LeaseMode != cluster.LeaseNoPeerPort: // in that mode Withheld has keepers that were not asked
		p.Withheld = info.Withheld
	}
	return p
}

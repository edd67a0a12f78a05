package detector

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// MaxCatchUpLag is the largest lag, in bytes, that a standby can make up in a moment.
const MaxCatchUpLag = 16 << 20

// dropMemory is for how long the last of a DB's Drops counts, and silentDropMemory the last of its SilentDrops.
const (
	dropMemory       = 2 * time.Hour
	silentDropMemory = 5 * time.Minute
)

// Observe adds a view of the store to the evidence. The view must have valid cluster data. linearizable is true for a
// read of the store, and false for the copy of a watch, which may be stale.
//
// During an outage of the store no process can report, and during a pause no keeper starts PostgreSQL. Neither is a
// failure of those processes, so all timeouts start again afterwards (protocol.md S7).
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

// observer derives the next State from the previous one and a view. Its steps run in the order of State.Observe, and
// each may read in next what the earlier ones have written.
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
	s.Route.Since = cmp.Or(s.Route.Since, o.now) // a first generation of 0 is no change for update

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
		k.HeartbeatAt = o.now
		k.HeartbeatSeen = false
	}

	info, stored := o.view.Keepers[uid], o.view.Data.Keepers[uid]
	isNewHeartbeat := info.ClusterUID == o.view.Data.Cluster.UID && info.InfoUID != before.Info.InfoUID
	if isNewHeartbeat {
		settings := o.view.Data.Cluster.Spec.Settings()
		wasSilent := o.now.Sub(k.HeartbeatAt) > o.next.Store.MaxHeartbeatGap(&settings)
		wasUnhealthy := stored != nil && !stored.Status.Healthy
		if wasSilent || wasUnhealthy {
			k.ResumedAt = o.now
		}

		k.Info = info
		k.HeartbeatAt = o.now
		k.LegacySince = 0
		// An info that is there from the sentinel's start may be old. One that changes, or appears later, is new.
		k.HeartbeatSeen = known || o.previous.Store.HasRead
	}

	// If the store was restored together with its revisions, new heartbeats have lower revisions than the earlier ones.
	if o.view.Newest < k.Revision {
		k.Revision = 0
	}
	k.Revision = max(k.Revision, o.view.KeeperRevisions[uid])

	if k.Info.IsLegacy() {
		k.LegacySince = before.LegacySince
		if k.LegacySince.IsZero() || hasStartedOrJoined(before.Info, k.Info) {
			k.LegacySince = o.now
		}
	}

	k.ForceFailed.update(stored != nil && stored.Status.ForceFail, o.now)
	k.Draining.update(k.Info.Draining, o.now)
	k.DiskDegraded.update(len(k.Info.DegradedDisks) > 0, o.now)
	return k
}

// hasStartedOrJoined reports whether the keeper has restarted between two heartbeats, or the DB whose data it has is no
// longer the same.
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
	var isAsynchronous bool
	if master := o.view.Data.Master(); master != nil && master.Spec != nil {
		masterReport = o.next.Report(master)
		isAsynchronous = !master.Spec.SynchronousReplication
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
		o.observeListing(&obs, db)
		o.observeProgress(&obs, db)
		o.observePosition(&obs, db)
		o.observeReplay(&obs, db)
		if isAsynchronous {
			obs.Replay.StoredAsLacking = obs.Replay.LostFrom != 0
		}
		o.next.DBs[uid] = obs
	}
}

// extendTimeoutsUntilRegistered restarts the DB's timeouts while its keeper waits to be registered.
//
// A keeper that has restarted can't start PostgreSQL until a leader has recorded its new process, so that time must not
// count against the DB (protocol.md S7). Only the first new process after a failure gets this extension. Otherwise a DB
// whose keeper keeps crashing would never fail.
func (o *observer) extendTimeoutsUntilRegistered(obs *DBObservation, db *cluster.DB) {
	if !obs.Failing.Active {
		obs.FirstProcess = ""
		return
	}

	stored, k := o.view.Data.Keepers[db.Spec.KeeperUID], o.next.Keepers[db.Spec.KeeperUID]
	awaitsRegistration := stored != nil && k.HeartbeatSeen && k.Info.BootUUID != stored.Status.BootUUID
	if !awaitsRegistration {
		return
	}

	obs.FirstProcess = cmp.Or(obs.FirstProcess, k.Info.BootUUID)
	if obs.FirstProcess == k.Info.BootUUID {
		obs.Failing.Since = o.now
		obs.Generation.Since = o.now
	}
}

// observeHealth times each part of the DB's service. A change of the cause restarts none of these timers.
func (o *observer) observeHealth(obs *DBObservation, db *cluster.DB) {
	service := o.next.Assess(db)
	if report := o.next.Report(db); report != nil {
		obs.Crashes.update(report.Crashes, o.now)
		obs.RecoveringFromCrash.update(service.Crashed, o.now)
	}
	obs.CommitsStalled.update(service.Commits == cluster.CommitsStall, o.now)
	obs.Hangs.update(service.Hangs, o.now)
	obs.DiskUnwritable.update(service.Disk != "", o.now)
	if service.IsSampled() {
		obs.Failing.update(false, o.now)
		if k := o.next.Keepers[db.Spec.KeeperUID]; k.HeartbeatSeen {
			obs.HealthyAt = k.HeartbeatAt
		}
		return
	}

	obs.Failing.update(true, o.now)
	if service.State == cluster.Slow {
		// Commits complete or advance, so the timeout starts again with each heartbeat that says so (protocol.md F5).
		obs.Failing.Since = o.next.Keepers[db.Spec.KeeperUID].HeartbeatAt
	}
	if o.isDownOnPurpose(db) {
		obs.Failing.Since = o.now
	}
}

// isDownOnPurpose reports whether the DB is a master that was stopped for a switchover or for pg_upgrade.
func (o *observer) isDownOnPurpose(db *cluster.DB) bool {
	u, sw := o.view.Data.Upgrade(), o.view.Switchover
	upgrades := u.In(cluster.UpgradeRunning) && u.Master.DBUID == db.UID
	switchesOver := sw.Stops() && sw.Master == db.UID
	return upgrades || switchesOver
}

// observeReplication observes the DB's connection to the master. master is nil if the master's
// keeper has not reported.
func (o *observer) observeReplication(obs *DBObservation, db *cluster.DB, master *cluster.PostgresState) {
	report := o.next.Report(db)
	healthy := !obs.Failing.Active // this implies that there is a report

	obs.NoReceiver.update(healthy && !report.Primary && !report.ReceiverUp, o.now)
	obs.NoSender.update(master != nil && master.Healthy && master.LacksSenderFor(db.UID), o.now)
	obs.Silent.update(master != nil && master.Healthy && master.GetsNoConfirmations(db.UID), o.now)

	read := o.next.Keepers[db.Spec.KeeperUID].Info.MasterPosition
	isOfMaster := read != nil && read.DB == o.view.Data.Cluster.Status.Master
	obs.Behind.update(healthy && isOfMaster && report.XLogPos < read.Position, o.now)
}

// observeListing counts the times that the DB was removed from the master's synchronous standbys.
func (o *observer) observeListing(obs *DBObservation, db *cluster.DB) {
	master, info := o.view.Data.Master(), o.next.Keepers[db.Spec.KeeperUID].Info
	if master == nil || master.Spec == nil {
		return
	}
	if o.now.Sub(obs.Drops.Since) > dropMemory {
		obs.Drops = Tracked[int]{}
	}
	if o.now.Sub(obs.SilentDrops.Since) > silentDropMemory {
		obs.SilentDrops = Tracked[int]{}
	}

	isAnnounced := info.Draining || info.Stopping || info.Downtime != ""
	yieldsToTarget := o.next.Switchover.Value.ID != ""
	if obs.ListedBy == master.UID && !master.Lists(db.UID) && !isAnnounced && !yieldsToTarget {
		obs.Drops.update(obs.Drops.Value+1, o.now)
		if obs.Silent.Active {
			obs.SilentDrops.update(obs.SilentDrops.Value+1, o.now)
		}
	}
	obs.ListedBy = ""
	if master.Lists(db.UID) {
		obs.ListedBy = master.UID
	}
}

// observeProgress observes the DB's generation, and its keeper's progress toward applying that.
func (o *observer) observeProgress(obs *DBObservation, db *cluster.DB) {
	if obs.Generation.Value != db.Generation {
		obs.GenerationStart = 0
	}
	obs.Generation.update(db.Generation, o.now)

	// A new process of the keeper counts from 0 again, so only an increase is progress.
	progress := o.next.Keepers[db.Spec.KeeperUID].Info.Progress
	if progress > obs.Progress.Value {
		obs.Progress.Since = o.now
	}
	obs.Progress.Value = progress
}

// observePosition observes when the DB's WAL position changes.
func (o *observer) observePosition(obs *DBObservation, db *cluster.DB) {
	if obs.Failing.Active {
		// The time in which a standby is down doesn't count, so that it can restore WAL after its return before it counts as
		// stuck.
		obs.Position.Since = o.now
		obs.Advance.Since = o.now
		return
	}

	report := o.next.Report(db)
	if previous := obs.Position.Value; report.XLogPos != previous {
		alternates := report.XLogPos == obs.Advance.Value
		if !alternates {
			obs.Advance.Since = o.now
		}
		obs.Advance.Value = previous
	}
	obs.Position.update(report.XLogPos, o.now)

	if report.Generation == db.Generation && obs.GenerationStart == 0 {
		obs.GenerationStart = report.XLogPos
	}
}

// observeReplay keeps the DB's last healthy report, and compares its replay position with the earlier ones to detect a
// loss of WAL. An outdated report would look like such a loss, so it is ignored (protocol.md S9).
func (o *observer) observeReplay(obs *DBObservation, db *cluster.DB) {
	if o.view.Newest < o.previous.Store.Revision {
		// The view is older than the previous one, because the watch is stale or the store was restored. Its positions are
		// lower too, which proves no loss of WAL.
		obs.Replay.Position = 0
	}

	// Two kinds of report may be outdated. A report whose key has expired may be older than what another sentinel has
	// recorded. A report that was restored from a backup of the store is older than what this sentinel has seen.
	keeperUID := db.Spec.KeeperUID
	_, present := o.view.Keepers[keeperUID]
	restored := o.view.KeeperRevisions[keeperUID] < o.next.Keepers[keeperUID].Revision

	stored := o.view.Replayed.DBs[db.UID]
	if !obs.Failing.Active && present && !restored {
		obs.LastHealthy = o.next.Report(db)
		obs.Replay = obs.Replay.update(obs.LastHealthy, stored)
		return
	}

	// This sentinel may have missed reports that another leader has recorded, and must then drop its own last one. If that
	// were from before the DB's promotion, none of the standbys would seem to be on the DB's timeline, and no DB could be
	// elected.
	if obs.LastHealthy != nil && db.Status.IsAheadOf(obs.LastHealthy) {
		obs.LastHealthy = nil
	}
	obs.Replay = obs.Replay.update(nil, stored)
}

// observeProxies observes every proxy that may have clients, because a fence must wait for all of them: those that have
// a key, those that are enabled, and those that had a key until recently (protocol.md S4).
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

	p := ProxyObservation{
		Info:          info,
		HeartbeatAt:   o.now,
		HeartbeatSeen: known || o.previous.Store.HasRead,
		Present:       true,
		Probe:         before.Probe,
	}
	probedAt := o.now.Add(-info.Probe.Age)
	p.Probe.update(cluster.Probe{DB: info.Probe.DB, Result: info.Probe.Result}, probedAt)

	switch {
	case o.view.Data.IsFenced(): // a fenced proxy asks for no grants
		p.Withheld = before.Withheld
	case info.LeaseMode != cluster.LeaseNoPeerPort: // in that mode Withheld has keepers that were not asked
		p.Withheld = info.Withheld
	}
	return p
}

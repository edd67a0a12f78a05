package keeper

import (
	"context"
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// info returns the keeper's info as it is to be published now, and when the last inspection of the instance began.
func (k *Keeper) info() (info cluster.KeeperInfo, inspectedAt mono.Time) {
	masterPosition := k.masterWatch.MasterPosition() // before the standby's own position
	s, activity := k.status.load(), k.conditions.activity.get()
	in, watch := s.input(k.opts.Clock()), k.masterWatch.Status()
	canBeMaster, canBeSync := k.opts.CanBeMaster, k.opts.CanBeSynchronousReplica

	info = cluster.KeeperInfo{
		UID:                     k.uid,
		ClusterUID:              s.cluster.ClusterUID,
		BootUUID:                k.opts.BootUUID,
		DataDirectory:           k.dataDirID,
		Program:                 k.opts.Program,
		Surroundings:            k.opts.Surroundings.Current(),
		Protocol:                cluster.CurrentProtocol,
		CanBeMaster:             &canBeMaster,
		CanBeSynchronousReplica: &canBeSync,
		Peer:                    k.opts.Peer,
		Zone:                    k.opts.Zone,
		Priority:                k.opts.Priority,

		PostgresBinaryVersion: k.binaryVersion(),
		PostgresState:         k.postgresState(s, in),
		MasterPosition:        masterPosition,
		Unreachable:           watch.Unreachable,
		Refused:               watch.Refused,
		ServingProxies:        k.grantor.servingProxies(),
		Foreign:               k.foreignData(s, in),

		Stopping:   s.shutdown.stopping,
		ShutDownAt: s.shutdown.checkpoint,
		Draining:   s.shutdown.draining || s.reconciler.Downtime.Draining,
		Downtime:   s.reconciler.Downtime.Reason,
		Refuses:    s.reconciler.Refusal.Problem,
		Paused:     s.reconciler.AckedPauseID,
		Results:    k.results(s),

		Activity:      activity.description,
		ActivitySince: activity.since,
		Progress:      activity.progress + s.instance.Progress,
		BaseBackup:    activity.transfer,
		Problems:      problems(s, &k.conditions),
		Events:        k.conditions.history.get(),
		Checkup:       k.currentCheckup(s),
		SyncedSlots:   postgresql.SyncedSlots(k.conditions.slots.get()),
		DegradedDisks: k.disks.Degraded(s.servesWrites()),
		Archive:       k.archiver.Status(),

		KeepsOldVersion: s.instance.KeepsOldVersion,
	}
	if text := k.masterWatch.Status().Loss; text != "" {
		info.Problems = append(info.Problems, event.NewProblem(event.KeeperLostMaster, text))
	}
	if info.PostgresState.Crashes >= cluster.RepeatedCrashes {
		info.Problems = append(info.Problems, event.RepeatedCrashes.Problem())
	}
	if db := in.DB(); k.opts.InPod && db != nil && info.Refuses != nil && in.HasEmptyDisk() {
		info.LostDB = db.UID
	}
	if progress := s.reconciler.SwitchoverProgress; progress.Attempt != "" {
		info.SwitchoverProgress = &progress
	}
	if s.cluster.Data.Upgrade() != nil {
		info.UpgradeProgress = k.conditions.upgrade.get()
	}
	if segment := s.instance.RecoverySegment; segment != "" && s.reconciler.IsStarting() {
		info.Activity = "it is recovering, at WAL segment " + segment
	}
	if s.instance.LacksWAL {
		info.Activity = "it can't become consistent, because it lacks WAL that no source delivers"
	}
	switch login := s.instance.Login(); login.Failure {
	case cluster.LoginUnanswered:
		info.Activity = "it does not answer new connections"
	case cluster.LoginBroken, cluster.LoginNoFiles:
		info.Activity = "every login fails: " + login.Error
	}
	return info, s.instance.Began
}

// results returns the results of the operations that still exist.
func (k *Keeper) results(s status) cluster.Results {
	results := cluster.Results{}
	maps.Copy(results, s.reconciler.Results)
	maps.Copy(results, k.conditions.preview.get())
	return results.For(s.cluster.Requests.Operations)
}

// binaryVersion returns the version of PostgreSQL's programs, or the zero value if it is unknown.
func (k *Keeper) binaryVersion() cluster.BinaryVersion {
	ctx, cancel := context.WithTimeout(context.Background(), k.opts.StoreTimeout)
	defer cancel()

	major, minor, err := k.opts.Postmaster.Version(ctx)
	if err != nil {
		return cluster.BinaryVersion{}
	}
	return cluster.BinaryVersion{Maj: major, Min: minor}
}

// foreignData describes the local data if it doesn't belong to the cluster, and otherwise returns nil.
func (k *Keeper) foreignData(s status, in reconcile.Input) *cluster.ForeignData {
	if !in.HasForeignData() {
		return nil
	}

	dir := s.instance.DataDirStatus
	return &cluster.ForeignData{
		ClusterUID: s.stored.Origin.ClusterUID,
		SystemID:   dir.SystemID,
		TimelineID: dir.CheckpointTimeline,
		Checkpoint: dir.Checkpoint,
		Standby:    dir.StandbySignal,
		InPod:      k.opts.InPod,
	}
}

// postgresState returns what is published about the instance.
func (k *Keeper) postgresState(s status, in reconcile.Input) *cluster.PostgresState {
	db, report := s.stored.DB, s.instance
	forked := s.reconciler.Refusal.ForkedDB
	st := &cluster.PostgresState{
		UID:                db.UID,
		Generation:         db.Generation,
		ListenAddress:      k.opts.AdvertiseAddress,
		Port:               k.opts.AdvertisePort,
		StartFailures:      s.reconciler.StartFailures.Count,
		StartError:         s.reconciler.StartFailures.LastError,
		Crashes:            s.reconciler.Crashes.Recent(in.Now),
		Crashed:            s.reconciler.Crashes.Recovering,
		Forked:             forked != "" && forked == db.UID,
		UnverifiedStandbys: s.instance.Unverified,
	}
	if login := s.login(); report.DBUID == db.UID && (login.IsFatal() || !isStale(s, in.Now)) {
		st.Login = login
	}

	if hasPublishableSample(s, in.Now) {
		st.Healthy = true
		addSample(st, s)
		if st.Upstream != (cluster.Upstream{}) {
			st.Upstream.Silence += in.Now.Sub(report.At)
		}
		st.Stages = withReceiveError(report.Stages, k.conditions.upstreamLogin.get().external)
	}
	return st
}

// hasPublishableSample reports whether the last sample describes the DB as it is now. That of an instance that hangs,
// or that only serves its existing connections, does not.
func hasPublishableSample(s status, now mono.Time) bool {
	report := s.instance
	if !report.HasSample() || !s.stored.DB.Holds(report.DBUID) {
		return false
	}

	if db := s.cluster.DB(); report.AwaitsSnapshot && db != nil && conf.ServesStandbyCluster(s.cluster.Data, db) {
		return false
	}

	// A standby that a user has promoted is about to be stopped. Its new timeline would suggest that the store was
	// restored from before an election, and all clients would be disconnected.
	promotedManually := report.Primary && s.stored.Followed.Standby && s.masterDB() == nil
	return !isStale(s, now) && !promotedManually && !s.instance.Login().IsFatal()
}

// isStale reports whether the last inspection of the instance is too old to be published.
func isStale(s status, now mono.Time) bool {
	return now.Sub(s.instance.At) > 2*s.cluster.Settings().SleepInterval.Duration
}

func addSample(st *cluster.PostgresState, s status) {
	report, sample := s.instance, s.sample()

	st.Generation = report.Generation
	st.SystemID = sample.ServerSystemID
	st.Primary = sample.Primary
	st.ReceiverUp = sample.ReceiverUp
	st.Upstream = report.Upstream
	st.AwaitsSnapshot = sample.AwaitsSnapshot
	st.TimelineID = sample.TimelineID
	st.TimelinesHistory = relevantHistory(sample.History, s.cluster.Data)
	st.XLogPos = sample.Position
	st.OlderWalFile = sample.OldestWAL
	if report.Recovered {
		st.ReplayPos = sample.Replayed
	}
	if reached := s.stored.Reached; reached.DB == st.UID {
		st.LostWAL = reached.Lost
	}
	if sample.SegmentSize != cluster.DefaultSegmentSize {
		st.WALSegmentSize = sample.SegmentSize
	}

	var desired map[string]string
	if db := s.cluster.DB(); db != nil {
		desired = conf.DesiredParameters(db, s.stored.DB.InitParametersOf(db.UID))
		st.Reverted = len(s.reconciler.LastGood.Reverted(db)) > 0
	}
	st.PGParameters = conf.Reported(sample.FileParameters, desired)
	st.RestartDue = sample.PendingRestart && s.reconciler.Restart != reconcile.RestartComplete

	st.SynchronousStandbys = append([]string{}, report.InSync...) // never null in JSON
	st.SyncGeneration = report.Generation
	st.Missing = report.Disconnected
	st.Replayed = report.ReplayPositions
	st.Flushed = report.FlushPositions
	st.Delays = report.Delays
}

// relevantHistory returns the entries of a timeline history that are published: the last two, and all back to where
// it left or skipped the earliest timeline that a DB of the cluster is on. Otherwise nothing would show that a standby
// that has missed several failovers has diverged, and it would never be resynchronized.
func relevantHistory(history []cluster.TimelineHistory, data *cluster.ClusterData) []cluster.TimelineHistory {
	first := len(history) - 2
	if data == nil {
		return history[max(0, first):]
	}

	for _, db := range data.DBs {
		timeline := db.Status.TimelineID
		later := slices.IndexFunc(history, func(h cluster.TimelineHistory) bool { return h.TimelineID > timeline })
		if timeline != 0 && later >= 0 { // 0 means that the DB has not reported yet
			first = min(first, later-1)
		}
	}
	return history[max(0, first):]
}

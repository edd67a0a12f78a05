package report

import (
	"context"
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/assess"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Info returns the keeper's info as it is to be published now, and when the last inspection of the instance began.
func (r *Reporter) Info() (info cluster.KeeperInfo, inspectedAt mono.Time) {
	masterPosition := r.opts.MasterWatch.MasterPosition() // read first, so that it is no newer than the sample
	s, activity := r.opts.Snapshots.Load(), r.opts.Progress.Activity.Latest()
	in, watch := s.Input(r.opts.Clock()), r.opts.MasterWatch.Status()
	listing, environment := r.opts.Slots(), r.opts.Environment()
	canBeMaster, canBeSync := r.opts.Identity.CanBeMaster, r.opts.Identity.CanBeSynchronousReplica

	info = cluster.KeeperInfo{
		UID:                     s.Cluster.KeeperUID,
		ClusterUID:              s.Cluster.ClusterUID,
		BootUUID:                s.Cluster.BootUUID,
		DataDirectory:           r.opts.Identity.DataDirID,
		Program:                 r.opts.Identity.Program,
		Dependencies:            r.opts.Dependencies.Current(),
		Protocol:                cluster.CurrentProtocol,
		CanBeMaster:             &canBeMaster,
		CanBeSynchronousReplica: &canBeSync,
		Peer:                    r.opts.Identity.Peer,
		AwaitsReadLease:         true,
		Zone:                    r.opts.Identity.Zone,
		Priority:                r.opts.Identity.Priority,

		PostgresBinaryVersion: r.binaryVersion(),
		PostgresState:         r.postgresState(s, in),
		MasterPosition:        masterPosition,
		Unreachable:           watch.Unreachable,
		Refused:               watch.Refused,
		ServingProxies:        r.opts.ServingProxies(),
		ServiceEnd:            r.opts.ServiceEnd(),
		Foreign:               r.foreignData(s, in),
		ImportedData:          s.Stored.Origin.Imported && s.Instance.Initialized,
		DataEnd:               r.opts.DataEnd(s, in.Now),

		Stopping:     s.Shutdown.Stopping,
		ShutDownAt:   s.Shutdown.Checkpoint,
		Draining:     s.Shutdown.Draining || s.State.Downtime.Draining,
		ShuttingDown: s.Shutdown.Draining,
		Downtime:     s.State.Downtime.Reason,
		Refusal:      s.State.Refusal.Problem,
		Paused:       s.State.AckedPauseID,
		Results:      r.results(s),

		Activity:      activity.Description,
		ActivitySince: activity.Since,
		Progress:      activity.Progress + s.Instance.Progress,
		BaseBackup:    activity.Transfer,
		SourceFault:   r.stepFailure(s).Source,
		Problems:      r.problems(s),
		Events:        r.opts.Progress.History.Latest(),
		Checkup:       r.currentCheckup(s, listing),
		SyncedSlots:   listing.Synced(),
		FailoverSlots: listing.Failover(s.Cluster.Settings()),
		LogicalSlots:  listing.Logical,
		Retention:     r.opts.Retention(),
		DegradedDisks: r.opts.Disks.Degraded(s.ServesWrites()),
		AwaitsDisk:    r.opts.AwaitsDisk(),
		Archive:       r.opts.Archive(),

		Connections: r.opts.Connections(),
		Environment: environment,

		KeepsOldVersion: s.Instance.KeepsOldVersion,
	}
	info.Problems = append(info.Problems, listing.Problems(s)...)
	info.HostFault = hostFault(info)
	if text := r.opts.MasterWatch.Status().Loss; text != "" {
		info.Problems = append(info.Problems, event.NewProblem(event.KeeperLostMaster, text))
	}
	if info.PostgresState.Crashes >= cluster.RepeatedCrashes {
		info.Problems = append(info.Problems, event.RepeatedCrashes.Problem())
	}
	if db := in.DB(); r.opts.InPod && db != nil && info.Refusal != nil && in.HasEmptyDisk() {
		info.LostDB = db.UID
	}
	if progress := s.State.SwitchoverProgress; progress.Attempt != "" {
		info.SwitchoverProgress = &progress
	}
	if s.Cluster.Data.Upgrade() != nil {
		info.UpgradeProgress = r.opts.Progress.Upgrade()
	}
	if segment := s.Instance.RecoverySegment; segment != "" && s.State.IsStarting() {
		info.Activity = "it is recovering, at WAL segment " + segment
	}
	if s.Instance.LacksWAL {
		info.Activity = "it can't become consistent, because it lacks WAL that no source delivers"
	}
	switch login := s.Instance.Login(); login.Failure {
	case cluster.LoginUnanswered:
		info.Activity = "it does not answer new connections"
		if !login.TimedOut {
			info.Activity += ": " + login.Error
		}
	case cluster.LoginBroken, cluster.LoginNoFiles:
		info.Activity = "every login fails: " + login.Error
	}
	return info, s.Instance.Began
}

// hostFault classifies the errors of the last start and of the failing steps.
func hostFault(info cluster.KeeperInfo) cluster.HostFault {
	messages := []string{info.PostgresState.StartError}
	for _, p := range info.Problems {
		if p.Code == event.StepFails {
			messages = append(messages, p.Text)
		}
	}
	return postgresql.HostFaultOf(messages...)
}

// results returns the results of the operations that still exist.
func (r *Reporter) results(s snapshot.Snapshot) cluster.Results {
	results := cluster.Results{}
	maps.Copy(results, s.State.Results)
	maps.Copy(results, r.opts.Previews())
	return results.For(s.Cluster.Requests.Operations)
}

// currentCheckup returns the latest checkup with the current volumes and slots, or nil before the first.
func (r *Reporter) currentCheckup(s snapshot.Snapshot, listing slots.Listing) *cluster.Checkup {
	latest := r.opts.Checkup()
	if latest == nil {
		return nil
	}

	checkup := *latest
	checkup.Volumes = r.opts.Disks.Volumes()
	if s.Instance.Queried {
		checkup.RetainingSlots = listing.Retaining(cluster.WALVolume(checkup.Volumes))
	}
	return &checkup
}

// binaryVersion returns the version of PostgreSQL's programs, or the zero value if it is unknown.
func (r *Reporter) binaryVersion() cluster.BinaryVersion {
	ctx, cancel := context.WithTimeout(context.Background(), r.opts.StoreTimeout)
	defer cancel()

	major, minor, err := r.opts.Postmaster.Version(ctx)
	if err != nil {
		return cluster.BinaryVersion{}
	}
	return cluster.BinaryVersion{Maj: major, Min: minor}
}

// foreignData describes the local data if it doesn't belong to the cluster, and otherwise returns nil.
func (r *Reporter) foreignData(s snapshot.Snapshot, in reconcile.Input) *cluster.ForeignData {
	if !in.HasForeignData() {
		return nil
	}

	dir := s.Instance.DataDirStatus
	return &cluster.ForeignData{
		ClusterUID: s.Stored.Origin.ClusterUID,
		SystemID:   dir.SystemID,
		TimelineID: dir.CheckpointTimeline,
		Checkpoint: dir.Checkpoint,
		Standby:    dir.StandbySignal,
		InPod:      r.opts.InPod,
	}
}

// postgresState returns what is published about the instance.
func (r *Reporter) postgresState(s snapshot.Snapshot, in reconcile.Input) *cluster.PostgresState {
	db, observed := s.Stored.DB, s.Instance
	if assigned := in.DB(); observed.At == 0 && assigned != nil && assigned.UID == db.UID &&
		assigned.Generation < db.Generation {
		// The store was restored. Unless Disk shows it a later master, the sentinel would let this keeper apply that spec.
		return &cluster.PostgresState{}
	}

	evidence, known := r.opts.Commits(), s.Assessment(in.Now)
	known.OnlySlow = evidence.OnlySlow
	instance := assess.Assess(known)

	needsResyncDB := s.State.Refusal.NeedsResyncDB
	st := &cluster.PostgresState{
		UID:                 db.UID,
		Generation:          db.Generation,
		ListenAddress:       r.opts.Setup.AdvertiseAddress,
		Port:                r.opts.Setup.AdvertisePort,
		StartFailures:       s.State.StartFailures.Count,
		StartError:          instance.StartError,
		WALReset:            instance.WALReset,
		Login:               instance.Login,
		SamplesTimeOut:      instance.SamplesLate,
		LacksWAL:            observed.LacksWAL,
		Crashes:             s.State.Crashes.Recent(in.Now),
		RecoveringFromCrash: s.State.Crashes.RecoveringFromCrash,
		NeedsResync:         needsResyncDB != "" && needsResyncDB == db.UID,
		UnverifiedStandbys:  s.Instance.Unverified,
	}
	if observed.Initialized && !db.Initializing {
		st.Disk.Timeline = max(observed.Timeline(), observed.LaterTimeline)
		st.Disk.Primary = !observed.StandbySignal && !observed.RecoverySignal && !observed.BackupLabel
	}

	switch instance.State {
	case assess.Broken:
		st.StartFailures = max(st.StartFailures, cluster.MaxStartFailures) // that is how a heartbeat says so
	case assess.Slow:
		st.OnlySlow = true
	case assess.Sampled:
		st.Healthy = true
		addSample(st, s)
		if assigned := in.DB(); assigned != nil {
			st.LowersLimit = in.Renderer(assigned).LowersLimit()
		}
		if st.Upstream != (cluster.Upstream{}) {
			st.Upstream.Silence += in.Now.Sub(observed.At)
		}
		st.Stages = withReceiveError(observed.Stages, r.opts.UpstreamLogin().External)
	}
	if instance.Runs {
		st.Stages = evidence.Override(st.Stages, in.Now)
	}
	return st
}

func addSample(st *cluster.PostgresState, s snapshot.Snapshot) {
	observed, sample := s.Instance, s.Sample()

	st.Generation = observed.Generation
	st.SystemID = sample.ServerSystemID
	st.ServerVersion = sample.Version
	st.Primary = sample.Primary
	st.ReadLease = sample.FileParameters[conf.ReadLease] == "on"
	st.ReceiverUp = sample.ReceiverUp
	st.Upstream = observed.Upstream
	st.LoginsBlocked = sample.LoginsBlocked
	st.TimelineID = sample.TimelineID
	st.TimelinesHistory = relevantHistory(sample.History, s.Cluster.Data)
	st.XLogPos = sample.Position
	st.OlderWalFile = sample.OldestWAL
	st.DeletedWAL = sample.DeletedWAL
	if observed.Recovered || sample.ReplayEstimated {
		st.ReplayPos, st.ReplayEstimated = sample.Replayed, sample.ReplayEstimated
	}
	if crash := s.Stored.Crash; !sample.Primary && !sample.ReceiverUp && crash.Timeline == sample.TimelineID {
		// The checkpoints of its recovery must neither win an election nor hide a loss of WAL (protocol.md K34).
		st.XLogPos = min(st.XLogPos, crash.End)
		st.ReplayPos = min(st.ReplayPos, crash.End)
	}
	if reached := s.Stored.Reached; reached.DB == st.UID {
		st.LostWAL = reached.LostWAL
	}
	if sample.SegmentSize != cluster.DefaultSegmentSize {
		st.WALSegmentSize = sample.SegmentSize
	}

	var desired map[string]string
	inEffect := sample.FileParameters
	if db := s.Cluster.DB(); db != nil {
		desired = conf.DesiredParameters(db, s.Stored.DB.InitParametersOf(db.UID))
		st.Reverted = len(s.State.LastGood.Reverted(db)) > 0
		// The sentinel is about to copy the report into the cluster spec. The files have values of the keeper's own, such
		// as the empty archive_command of a promotion.
		if db.Spec.IncludePreviousConfig {
			desired = conf.CommonParameters(s.Cluster.Data, db, s.Stored.DB.InitParametersOf(db.UID))
			inEffect = desired
		}
	}
	st.PGParameters = conf.Reported(inEffect, desired)
	st.LimitsTooLow = observed.LimitsTooLow
	st.RestartDue = st.LimitsTooLow || (sample.PendingRestart && s.State.Restart != reconcile.RestartComplete)

	st.SynchronousStandbys = append([]string{}, observed.InSync...) // never null in JSON
	st.SyncGeneration = observed.Generation
	st.NoSender = observed.NoSender
	st.Behind = observed.Behind
	st.ReplayPositions = observed.ReplayPositions
	st.FlushPositions = observed.FlushPositions
	st.Delays = observed.Delays
	st.Latencies = observed.Latencies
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

// withReceiveError returns a copy of the stages in which the receive stage, if any, has that Error.
func withReceiveError(stages cluster.Stages, text string) cluster.Stages {
	stages = slices.Clone(stages)
	for i := range stages {
		if stages[i].Kind == cluster.StageReceive {
			stages[i].Error = text
		}
	}
	return stages
}

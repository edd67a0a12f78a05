package keeper

import (
	"context"
	"maps"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// keeperInfo returns what there is to publish, and when the instance was last looked at.
func (k *Keeper) keeperInfo() (info cluster.KeeperInfo, looked time.Duration) {
	s := k.snapshot()
	ctx, cancel := context.WithTimeout(context.Background(), k.opts.StoreTimeout)
	defer cancel()
	major, minor, err := k.opts.Postmaster.Version(ctx)
	if err != nil {
		major, minor = 0, 0
	}
	canMaster, canSync := k.opts.CanBeMaster, k.opts.CanBeSynchronousReplica
	var handover *cluster.Handover
	if s.handover.Attempt != "" {
		h := s.handover
		handover = &h
	}
	return cluster.KeeperInfo{
		UID: k.uid, ClusterUID: s.ClusterUID, BootUUID: k.opts.BootUUID,
		PostgresBinaryVersion: cluster.BinaryVersion{Maj: major, Min: minor},
		PostgresState:         k.postgresState(s),
		CanBeMaster:           &canMaster, CanBeSynchronousReplica: &canSync, Zone: k.opts.Zone, Priority: k.opts.Priority,
		Features:      []cluster.Feature{cluster.FailClosedPromotion, cluster.Ping, cluster.SwitchoverSupport, cluster.Pausing, cluster.Restarting, cluster.Reloading, cluster.Crashing, cluster.Quitting, cluster.Checking, cluster.Copying, cluster.ArchiveLedger, cluster.TakingInventory},
		DataDirectory: k.dataDirectory, Stopping: s.stopping, ShutDownAt: s.shutDownAt, Draining: s.leaving || s.restarting, Downtime: s.downtime, Refuses: s.startRefused, Problems: s.problems(), DegradedDisks: k.disks.Degraded(), Foreign: s.foreign(),
		Suspect: s.Suspect, Handover: handover, Activity: s.doing(), ActivitySince: s.waitingSince, BaseBackup: s.copying, Paused: s.heeded, Results: s.results.For(s.Requests.Operations),
		Program: k.opts.Program, Checkup: s.checkup, Events: s.events, Lifeline: k.opts.Lifeline,
		Archive: k.archiver.Status(), SyncedSlots: s.syncedSlots,
	}, s.Report.Began
}

// postgresState returns what is published of the instance. An answer that is too old,
// because the instance hangs, is not passed off as a present one; nor is one of an
// instance that only goes on with the connections it has.
func (k *Keeper) postgresState(s shared) *cluster.PostgresState {
	r := s.Report
	st := &cluster.PostgresState{
		UID: s.local.DB.UID, Generation: s.local.DB.Generation,
		ListenAddress: k.opts.AdvertiseAddress, Port: k.opts.AdvertisePort,
		StartFailures: s.failedStarts, StartError: s.startError, Forked: s.forked != "" && s.forked == s.local.DB.UID, UnverifiedStandbys: s.Unverified,
	}
	if s.staysDown(k.opts.Clock()) {
		st.Killed, st.StartFailures, st.StartError = true, cluster.MaxStartFailures, ""
	}
	if r.DBUID == s.local.DB.UID && r.DataDir.Running {
		st.LoginError, st.Hung = r.LoginError, s.Unresponsive() != ""
	}
	tooOld := k.opts.Clock()-r.At > 2*s.Settings().SleepInterval.Duration
	if r.Sample == nil || tooOld || s.Unresponsive() != "" || r.DBUID != s.local.DB.UID || s.local.DB.Initializing {
		return st
	}
	m := r.Sample
	if m.Primary && s.local.Followed.Standby && !s.Aim().Master {
		// A standby that a user has promoted by hand is stopped. Its new timeline would
		// look as if the store had been restored from before an election, and all clients
		// would be disconnected.
		return st
	}
	st.Generation = r.Generation
	st.Healthy, st.LoginError = true, s.logins.superuser
	st.SystemID, st.TimelineID, st.XLogPos = m.SystemID, m.TimelineID, m.Position
	if r.Recovered {
		st.ReplayPos = m.Replayed
	}
	if l := s.local.Reached; l.DB == st.UID {
		st.LostWAL = l.Lost
	}
	st.TimelinesHistory, st.OlderWalFile = lastLines(m.History, s.Data), m.OldestWAL
	st.Primary, st.ReceiverUp, st.RestartDue = m.Primary, m.ReceiverUp, m.PendingRestart && !s.restarted
	if m.SegmentSize != cluster.DefaultSegmentSize {
		st.WALSegmentSize = m.SegmentSize
	}
	if db := s.DB(); db != nil {
		st.Reverted = len(s.refused.Before(db)) > 0
	}
	st.PGParameters = conf.Reported(m.FileParameters, s.asked())
	st.SynchronousStandbys, st.SyncGeneration, st.Missing = r.InSync, r.Generation, r.Disconnected
	st.Replayed, st.Flushed, st.Delays = r.Replayed(), r.Flushed, r.Delays()
	if st.SynchronousStandbys == nil {
		st.SynchronousStandbys = []string{}
	}
	return st
}

// asked returns the parameters that the db was given: the cluster spec's, and those
// that its data came with until the spec has them.
func (s shared) asked() map[string]string {
	db := s.DB()
	if db == nil {
		return nil
	}
	if !db.Spec.IncludePreviousConfig || s.local.DB.UID != db.UID {
		return db.Spec.PGParameters
	}
	asked := map[string]string{}
	maps.Copy(asked, s.local.DB.InitPGParameters)
	maps.Copy(asked, db.Spec.PGParameters)
	return asked
}

// lastLines returns the lines of a history that are reported: the last two, and
// all back to where it left, or passed over, the earliest timeline that a db of
// the cluster is on. Otherwise nothing shows that a standby that missed several
// changes of master went another way, and it would never be copied again.
func lastLines(history []cluster.TimelineHistory, data *cluster.ClusterData) []cluster.TimelineHistory {
	first := len(history) - 2
	if data != nil {
		for _, db := range data.DBs {
			if db.Status.TimelineID == 0 {
				continue // nothing is known of it yet
			}
			later := slices.IndexFunc(history, func(h cluster.TimelineHistory) bool { return h.TimelineID > db.Status.TimelineID })
			if later >= 0 {
				first = min(first, later-1)
			}
		}
	}
	return history[max(0, first):]
}

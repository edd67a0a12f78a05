package keeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// recoveryPollInterval is how often the recovery of a restored standby is inspected.
const recoveryPollInterval = 100 * time.Millisecond

// unusableBackupError means that no standby can be made from the user's backup, so a base backup is
// needed. Any other error of a restore is retried.
type unusableBackupError struct{ error }

// restoreStandby replaces the data with a backup of the user, and recovers that from the archive until
// it streams from the source. It returns false if a base backup is needed after all.
//
// The old data is set aside first, unless it may be deleted (protocol.md K9). So whatever is in the
// data directory from then on can be removed, after a failure or a crash.
func (r *reconciler) restoreStandby(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) (bool, error) {
	if err := r.sql.CheckReplicationLogin(ctx, from); err != nil {
		return false, fmt.Errorf("log in to %s:%s: %w", from.Host, from.Port, err)
	}

	err := r.fetchBackup(ctx, in, step, from)
	if err == nil {
		err = r.recoverStandby(ctx, in, step)
	}
	if err == nil {
		r.log.Info("the restored backup streams", zap.String("db", step.DB.UID))
		return true, nil
	}

	// The backup is not to blame if the source has failed, or has been promoted meanwhile.
	_, unusable := errors.AsType[unusableBackupError](err)
	if !unusable || ctx.Err() != nil || r.sourceChanged(ctx, in, step, from) {
		return false, err
	}
	r.log.Warn("the standby can't be restored from a backup, falling back to a base backup", zap.Error(err))
	return false, nil
}

func (r *reconciler) sourceChanged(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) bool {
	cd := r.reader.View().Data
	if cd == nil || cd.DBs[step.FollowedDB] == nil {
		return true
	}
	promoted := cd.DBs[step.FollowedDB].Status.TimelineID > in.FollowedReport(in.Data.DBs[step.FollowedDB]).TimelineID
	return promoted || r.sql.CheckReplicationLogin(ctx, from) != nil
}

// fetchBackup runs the restore command, unless the data is already its result.
func (r *reconciler) fetchBackup(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) error {
	status, err := r.dataDir.Inspect(ctx)
	if err != nil || r.isRestoredBackup(status) {
		return err
	}
	if err := r.prepareRestore(ctx, in, step, from); err != nil {
		return err
	}

	restored := state.Restored{DB: step.DB.UID, BackupID: r.backups.newID(in.Process.BootUUID)}
	err = r.stored.Update(func(s *state.State) {
		s.Rejoin.DB = "" // the old data is no longer intact
		s.Rejoin.Rewound = ""
		s.Restored = restored
	})
	if err != nil {
		return err
	}
	r.monitor.Record(monitor.Rewriting{})

	r.conditions.activity.set("a backup is being restored")
	command := step.Commands.DataRestoreCommand
	if err := r.dataDir.ResyncFromBackup(ctx, command, restored.BackupID, r.logRestoreOutput); err != nil {
		return unusableBackupError{fmt.Errorf("resyncConfig.dataRestoreCommand: %w", err)}
	}
	return nil
}

func (r *reconciler) isRestoredBackup(status postgresql.DataDirStatus) bool {
	return !status.Incomplete && r.stored.State().IsRestoredBackup(status.BackupID, status.StandbySignal)
}

// prepareRestore sets the old data aside, unless the restore may overwrite it.
func (r *reconciler) prepareRestore(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) error {
	note, err := r.describeReplaced(ctx, step)
	if err != nil {
		return err
	}
	inPlace, err := r.mayOverwrite(ctx, in, step, note)
	if err != nil {
		return err
	}
	space, err := r.estimateSpace(ctx, from)
	if err != nil {
		return err
	}
	if err := r.dataDir.CheckResyncFromBackup(space.Tablespaces, inPlace); err != nil {
		return unusableBackupError{err}
	}

	r.log.Info("restoring the standby from a backup", zap.String("db", step.DB.UID), zap.Bool("inPlace", inPlace))
	if inPlace {
		return nil
	}
	if _, err := r.ensureSpace(ctx, in, step, from); err != nil {
		return err
	}
	return r.oldData.moveAside(ctx, note)
}

// mayOverwrite reports whether the described data may be overwritten before its replacement is
// complete: it is left from an earlier restore, or the source has all of its transactions and is not
// the only other copy (protocol.md K9).
func (r *reconciler) mayOverwrite(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, note asideNote,
) (bool, error) {
	if in.HasRestoredData() {
		return true, nil
	}
	hasOtherCopy := slices.ContainsFunc(in.Data.HealthyStandbys(), func(db *cluster.DB) bool {
		return db.UID != step.DB.UID && db.UID != step.FollowedDB
	})
	if !hasOtherCopy && !r.oldData.removeFirst {
		return false, nil
	}
	return r.oldData.isRedundant(ctx, in.Data.Cluster.UID, note, lineageOf(in, step))
}

// discardRestored removes what a failed or interrupted restore has left in the data directory.
func (r *reconciler) discardRestored(ctx context.Context) error {
	status, err := r.dataDir.Inspect(ctx)
	if err != nil {
		return err
	}
	if status.Incomplete || r.isRestoredBackup(status) {
		return r.removeData(ctx)
	}
	return nil
}

// recoverStandby checks that the restored data is an earlier state of the source, by recovering it
// along the source's timeline until it streams. The instance is stopped afterwards.
func (r *reconciler) recoverStandby(ctx context.Context, in reconcile.Input, step reconcile.Resync) error {
	source := lineageOf(in, step)
	status, err := r.dataDir.Inspect(ctx)
	if err != nil {
		return err
	}
	if status.SystemID != source.systemID {
		return unusableBackupError{fmt.Errorf("the backup is of another cluster: its system identifier is %q, not %q",
			status.SystemID, source.systemID)}
	}

	first := status.CheckpointTimeline
	creators, err := r.timelines.read(ctx, in.Data.Cluster.UID)
	if err != nil {
		return err
	}
	if creators.Ambiguous(first, source.timeline, state.Promotion{}) { // protocol.md K7
		return unusableBackupError{fmt.Errorf("a timeline from %d to %d has several possible creators",
			first, source.timeline)}
	}

	r.conditions.activity.set("the restored data is being recovered")
	config := in.Renderer(step.DB).RenderForResync(source.timeline)
	err = r.launch(ctx, reconcile.Run{DB: step.DB, Mode: conf.Standby, Config: config})
	if err == nil {
		err = r.awaitRecovery(ctx, source)
	}
	if stopErr := r.stopAndReset(ctx); stopErr != nil || err == nil {
		return stopErr
	}
	return unusableBackupError{fmt.Errorf("recovery of the restored data: %w", err)}
}

// awaitRecovery waits until the standby streams on the source's timeline. That may take hours, so it
// fails only if the recovery makes no progress for dbWaitReadyTimeout.
func (r *reconciler) awaitRecovery(ctx context.Context, source lineage) error {
	var reached recoveryProgress
	reachedAt, streamingSamples := r.clock(), 0

	for mono.Sleep(ctx, recoveryPollInterval) {
		o, err := r.monitor.Refresh(ctx)
		if err == nil && !o.Running {
			return monitor.ErrExited
		}

		streamingSamples++
		if !o.ReceiverUp || o.TimelineID != source.timeline {
			streamingSamples = 0
		}
		if streamingSamples > stableSamples {
			return source.checkSameHistory(o.History)
		}

		if now := r.measureRecovery(o, reached, source); now != reached {
			reached, reachedAt = now, r.clock()
			r.conditions.activity.recordProgress()
		}
		timeout := r.reader.View().Settings().DBWaitReadyTimeout.Duration
		if streamingSamples == 0 && timeout > 0 && r.clock.Since(reachedAt) > timeout {
			return fmt.Errorf("it has neither advanced nor streamed for %s (dbWaitReadyTimeout); "+
				"check resyncConfig.restoreCommand and PostgreSQL's log", timeout)
		}
	}
	return ctx.Err()
}

// recoveryProgress holds the highest positions that a recovery has reached.
type recoveryProgress struct {
	fetched, replayed wal.LSN
	// advancedAt is Observation.AdvancedAt, which also shows the progress of an fsync, and within a segment.
	advancedAt mono.Time
}

// measureRecovery returns reached, advanced to the present. There is no sample until the data is consistent.
func (r *reconciler) measureRecovery(
	o postgresql.Observation, reached recoveryProgress, source lineage,
) recoveryProgress {
	if o.HasSample() {
		reached.replayed = max(reached.replayed, o.Replayed)
		return reached
	}

	// A backup that ended after its timeline was left never becomes consistent, but keeps fetching and replaying WAL.
	if segment, err := r.dataDir.LastWrittenSegment(); err == nil {
		reached.fetched = max(reached.fetched, min(segment, source.position))
	}
	sourceSegment := wal.WithoutTimeline(wal.SegmentName(source.timeline, source.position, source.segmentSize))
	replaysEarlier := o.RecoverySegment != "" && wal.WithoutTimeline(o.RecoverySegment) < sourceSegment
	if replaysEarlier || o.RecoveryScan != "" {
		reached.advancedAt = o.AdvancedAt
	}
	return reached
}

// checkSameHistory returns an error unless history has all timeline switches of l. An archive that
// clusters share may have another timeline with the same number.
func (l lineage) checkSameHistory(history []cluster.TimelineHistory) error {
	restored := lineage{history: history}
	for _, h := range l.history {
		if got := restored.endOf(h.TimelineID); got != h.SwitchPoint {
			return fmt.Errorf("the archive has another history: it leaves timeline %d at %s, not at %s",
				h.TimelineID, got, h.SwitchPoint)
		}
	}
	return nil
}

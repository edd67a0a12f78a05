package execute

import (
	"context"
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

// resyncFromBackup replaces the data with a backup of the user, and recovers the backup from the archive until it
// streams from the source.
//
// The old data is set aside first, unless it may be deleted (protocol.md K9). So whatever is in the data directory from
// then on can be removed, after a failure or a crash.
func (r *rejoiner) resyncFromBackup(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) outcome {
	if err := r.sql.CheckReplicationLogin(ctx, from); err != nil {
		return retry(fmt.Errorf("log in to %s:%s: %w", from.Host, from.Port, err))
	}

	result := r.fetchBackup(ctx, in, step, from)
	if result.verdict == succeeded {
		result = r.recoverStandby(ctx, in, step)
	}

	switch result.verdict {
	case succeeded:
		r.log.Info("the restored backup streams", zap.String("db", step.DB.UID))
	case dataUnsuitable:
		// The backup is not to blame if the source has failed, or has been promoted meanwhile.
		if ctx.Err() != nil || r.sourceChanged(ctx, in, step, from) {
			return retry(result.cause)
		}
		r.log.Warn("the standby can't be restored from a backup, falling back to a base backup", zap.Error(result.cause))
	}
	return result
}

func (r *rejoiner) sourceChanged(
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
func (r *rejoiner) fetchBackup(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) outcome {
	status, err := r.dataDir.Inspect(ctx)
	if err != nil || r.isRestoredBackup(status) {
		return retryIf(err)
	}
	if prepared := r.prepareRestore(ctx, in, step, from); prepared.verdict != succeeded {
		return prepared
	}

	backupID := r.backups.newID(in.Process.BootUUID)
	if err := r.stored.Update(state.ResyncFromBackupBegun(backupID)); err != nil {
		return retry(err)
	}
	r.monitor.Record(monitor.Rewriting{})

	r.activity.Set("a backup is being restored")
	command := step.Commands.DataRestoreCommand
	if err := r.dataDir.ResyncFromBackup(ctx, command, backupID, restoreOutput(r.log, r.activity)); err != nil {
		return unsuitable(fmt.Errorf("resyncConfig.dataRestoreCommand: %w", err))
	}
	return success()
}

func (r *rejoiner) isRestoredBackup(status postgresql.DataDirStatus) bool {
	return !status.Incomplete && r.stored.State().IsRestoredBackup(status.BackupID, status.StandbySignal)
}

// prepareRestore sets the old data aside, unless the restore may overwrite it.
func (r *rejoiner) prepareRestore(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) outcome {
	note, err := r.describeReplaced(ctx, step)
	if err != nil {
		return retry(err)
	}
	inPlace, err := r.mayOverwrite(ctx, in, step, note)
	if err != nil {
		return retry(err)
	}
	space, err := r.estimateSpace(ctx, from)
	if err != nil {
		return retry(err)
	}
	if err := r.dataDir.CheckResyncFromBackup(space.Tablespaces, inPlace); err != nil {
		return unsuitable(err)
	}

	r.log.Info("restoring the standby from a backup", zap.String("db", step.DB.UID), zap.Bool("inPlace", inPlace))
	if inPlace {
		return success()
	}
	if _, err := r.ensureSpace(ctx, in, step, from); err != nil {
		return retry(err)
	}
	return retryIf(r.oldData.moveAside(ctx, note))
}

// mayOverwrite reports whether the described data may be overwritten before its replacement is
// complete: it is left from an earlier restore, or the source has all of its transactions and is not
// the only other copy (protocol.md K9).
func (r *rejoiner) mayOverwrite(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, note state.AsideNote,
) (bool, error) {
	if in.HasRestoredData() {
		return true, nil
	}
	hasOtherCopy := slices.ContainsFunc(in.Data.HealthyStandbys(), func(db *cluster.DB) bool {
		return db.UID != step.DB.UID && db.UID != step.FollowedDB
	})
	if !hasOtherCopy && !r.withoutAside {
		return false, nil
	}
	return r.oldData.isRedundant(ctx, note, followedData(in, step))
}

// discardRestored removes what a failed or interrupted restore has left in the data directory.
func (r *rejoiner) discardRestored(ctx context.Context) error {
	status, err := r.dataDir.Inspect(ctx)
	if err != nil {
		return err
	}
	if status.Incomplete || r.isRestoredBackup(status) {
		return r.oldData.removeCurrent(ctx)
	}
	return nil
}

// recoverStandby checks that the restored data is an earlier state of the source, by recovering it
// along the source's timeline until it streams. The instance is stopped afterwards.
func (r *rejoiner) recoverStandby(ctx context.Context, in reconcile.Input, step reconcile.Resync) outcome {
	source := followedData(in, step)
	status, err := r.dataDir.Inspect(ctx)
	if err != nil {
		return retry(err)
	}
	if status.SystemID != source.systemID {
		return unsuitable(fmt.Errorf("the backup is of another cluster: its system identifier is %q, not %q",
			status.SystemID, source.systemID))
	}

	first := status.CheckpointTimeline
	creators, err := r.timelines.read(ctx, in.Data.Cluster.UID)
	if err != nil {
		return retry(err)
	}
	if creators.Ambiguous(first, source.branch.Timeline, state.Promotion{}) { // protocol.md K7
		return unsuitable(fmt.Errorf("a timeline from %d to %d has several possible creators",
			first, source.branch.Timeline))
	}

	r.activity.Set("the restored data is being recovered")
	config := in.Renderer(step.DB).RenderForResync(source.branch.Timeline)
	err = r.instance.launch(ctx, reconcile.Run{DB: step.DB, Mode: conf.Standby, Config: config})
	if err == nil {
		err = r.awaitRecovery(ctx, source.branch)
	}
	if stopErr := r.instance.stopAndReset(ctx); stopErr != nil || err == nil {
		return retryIf(stopErr)
	}
	return unsuitable(fmt.Errorf("recovery of the restored data: %w", err))
}

// awaitRecovery waits until the standby streams on the source's timeline. That may take hours, so it fails only if the
// recovery makes no progress for dbWaitReadyTimeout.
func (r *rejoiner) awaitRecovery(ctx context.Context, source wal.Branch) error {
	timeout := r.reader.View().Settings().DBWaitReadyTimeout.Duration
	var reached recoveryProgress
	var advancedAt mono.Time

	// The timeout doesn't interrupt a standby that has begun to stream.
	poll := func(timeoutCtx context.Context) error {
		for streamingSamples := 0; mono.Sleep(ctx, recoveryPollInterval); {
			o, err := r.monitor.Refresh(ctx)
			if err == nil && !o.Running {
				return monitor.ErrExited
			}

			streamingSamples++
			if !o.ReceiverUp || o.TimelineID != source.Timeline {
				streamingSamples = 0
			}
			if streamingSamples > stableSamples {
				return checkSameHistory(source, wal.Branch{Timeline: o.TimelineID, History: o.History})
			}

			if now := r.measureRecovery(o, reached, source); now != reached {
				reached = now
				advancedAt = r.clock()
				r.activity.RecordProgress()
			}
			if streamingSamples == 0 && timeoutCtx.Err() != nil && ctx.Err() == nil {
				return fmt.Errorf("it has neither advanced nor streamed for %s (dbWaitReadyTimeout); "+
					"check resyncConfig.restoreCommand and PostgreSQL's log", timeout)
			}
		}
		return ctx.Err()
	}
	return r.clock.WhileAdvancing(ctx, timeout, func() mono.Time { return advancedAt }, poll)
}

// recoveryProgress holds the highest positions that a recovery has reached.
type recoveryProgress struct {
	fetched, replayed wal.LSN
	// advancedAt is Observation.AdvancedAt, which also shows the progress of an fsync, and within a segment.
	advancedAt mono.Time
}

// measureRecovery returns reached, advanced to the present. There is no sample until the data is consistent.
func (r *rejoiner) measureRecovery(
	o postgresql.Observation, reached recoveryProgress, source wal.Branch,
) recoveryProgress {
	if o.HasSample() {
		reached.replayed = max(reached.replayed, o.Replayed)
		return reached
	}

	// A backup that ended after its timeline was left never becomes consistent, but keeps fetching and replaying WAL.
	fetched, size, _ := r.dataDir.LastWrittenSegment() // zeros after an error, which count as no progress
	reached.fetched = max(reached.fetched, min(fetched, source.Position))

	_, replayed, err := wal.ParseSegmentName(o.RecoverySegment, size)
	replaysEarlier := err == nil && replayed+wal.LSN(size) <= source.Position
	if replaysEarlier || o.RecoveryScan != "" {
		reached.advancedAt = o.AdvancedAt
	}
	return reached
}

// checkSameHistory returns an error unless restored has all timeline switches of source. An archive that
// clusters share may have another timeline with the same number.
func checkSameHistory(source, restored wal.Branch) error {
	for _, h := range source.History {
		if got, want := restored.End(h.TimelineID), source.End(h.TimelineID); got != want {
			return fmt.Errorf("the archive has another history: it leaves timeline %d at %s, not at %s",
				h.TimelineID, got, want)
		}
	}
	return nil
}

package execute

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// The backoff between failed base backups. Each one makes the source write an immediate checkpoint and
// send all its data.
const (
	minBackupBackoff = time.Second
	maxBackupBackoff = time.Minute
)

// backupAttempts counts the base backups of this process.
type backupAttempts struct {
	begun int
	// failures is the number of consecutive failures under assignment.
	failures   int
	assignment clusterview.Assignment
}

// newID returns the ID of the next base backup or restored backup.
func (b *backupAttempts) newID(bootUUID string) string {
	b.begun++
	return fmt.Sprintf("%s-%d", bootUUID, b.begun)
}

// wait delays a base backup after failures. A new assignment, such as another master or a new address
// of it, resets the backoff; it also cancels the step that is waiting.
func (b *backupAttempts) wait(ctx context.Context, assignment clusterview.Assignment) error {
	if b.assignment != assignment {
		b.assignment, b.failures = assignment, 0
	}
	backoff := mono.Backoff{Min: minBackupBackoff, Max: maxBackupBackoff}
	if b.failures > 0 && !mono.Sleep(ctx, backoff.Delay(b.failures)) {
		return ctx.Err()
	}
	return nil
}

// baseBackup replaces the data with a base backup of the source, once that is complete.
func (r *rejoiner) baseBackup(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) error {
	if err := r.backups.wait(ctx, r.reader.View().Assignment()); err != nil {
		return err
	}
	from = r.credentials.AsReplication(from) // the password may have changed meanwhile
	if err := r.discardRestored(ctx); err != nil {
		return err
	}
	space, err := r.ensureSpace(ctx, in, step, from)
	if err != nil {
		return err
	}
	from.Tablespaces = space.Tablespaces
	note, err := r.describeReplaced(ctx, step)
	if err != nil {
		return err
	}
	meta := postgresql.BackupMetadata{ID: r.backups.newID(in.Process.BootUUID), AsideNote: note.Encode()}
	if err := r.stored.Update(state.BaseBackupBegun(meta.ID, step.FollowedDB)); err != nil {
		return err
	}

	defer r.activity.SetTransfer(nil)
	began := r.clock()
	if err := r.transfer(ctx, step.DB, from, meta); err != nil {
		r.metrics.RecordResync(step.Method, false)
		// If the source is down, the failure doesn't count: the next attempt follows when it is back.
		if r.sql.CheckReplicationLogin(ctx, from) == nil {
			r.backups.failures++
			if space.Estimated {
				err = fmt.Errorf("the superuser cannot query the source, which is necessary if it has tablespaces: %w", err)
			}
		}
		return fmt.Errorf("base backup from %s:%s: %w", from.Host, from.Port, err)
	}
	r.backups.failures = 0

	source := in.Data.DBs[step.FollowedDB].Spec.KeeperUID
	if !space.Estimated {
		source += ", " + megabytes(space.Needed)
	}
	r.reportResync(step.Method, source, began)
	return r.finishResync(step.Run)
}

// transfer runs pg_basebackup, at no more than maxBaseBackupRate. The rate of a running base backup
// can't be changed, so it begins again without a limit if commits come to wait for this standby.
func (r *rejoiner) transfer(
	ctx context.Context, db *cluster.DB, from postgresql.Source, meta postgresql.BackupMetadata,
) error {
	logProgress := func(line string) {
		r.log.Info("pg_basebackup", zap.String("progress", line))
		r.recordTransferProgress(line)
	}
	view := r.reader.View()
	limited := from
	limited.MaxRate = view.Settings().MaxBaseBackupRate
	if limited.MaxRate == 0 || commitsWaitFor(view.Data, db) {
		return r.dataDir.BaseBackup(ctx, from, meta, logProgress)
	}

	limitedCtx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var commitsWait bool
	watcher.Go(func() {
		commitsWait = r.awaitWaitingCommits(limitedCtx, db)
		cancel()
	})
	err := r.dataDir.BaseBackup(limitedCtx, limited, meta, logProgress)
	cancel()
	watcher.Wait()
	if err == nil || !commitsWait {
		return err
	}

	r.log.Warn("commits wait for this standby, restarting its base backup without maxBaseBackupRate")
	return r.dataDir.BaseBackup(ctx, from, meta, logProgress)
}

// awaitWaitingCommits returns true once commits have waited for db for failInterval, which outlasts a
// restart of another standby. It returns false when ctx ends.
func (r *rejoiner) awaitWaitingCommits(ctx context.Context, db *cluster.DB) bool {
	since := r.clock()
	for mono.Sleep(ctx, time.Second) {
		view := r.reader.View()
		if !commitsWaitFor(view.Data, db) {
			since = r.clock()
		} else if r.clock.Since(since) >= view.Settings().FailInterval.Duration {
			return true
		}
	}
	return false
}

// commitsWaitFor reports whether the cluster lacks synchronous standbys, and db could be one. cd may be nil.
func commitsWaitFor(cd *cluster.ClusterData, db *cluster.DB) bool {
	if cd == nil {
		return false
	}
	settings := cd.Cluster.Spec.Settings()
	lacksStandbys := settings.MinSynchronousStandbys > 0 && !cd.EnoughSyncStandbysWithout(db.UID, settings, nil)
	return settings.Synchronous() && lacksStandbys && cd.MayBeSynchronous(db)
}

// describeReplaced returns the note for the data that the step replaces.
func (r *rejoiner) describeReplaced(ctx context.Context, step reconcile.Resync) (state.AsideNote, error) {
	note, err := r.oldData.describe(ctx, step.DB.UID)
	note.Exact = note.Exact && !r.stored.State().Rejoin.DiskRolledBack
	return note, err
}

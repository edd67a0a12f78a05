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

// The backoff after repeated checksum failures. The source reports those only after it has sent all its data, and they
// don't end by themselves, so it would otherwise be busy with base backups nearly all the time. The delay begins at a
// multiple of the last attempt's duration, and doubles while it is shorter than maxChecksumBackoff.
const (
	repeatedChecksumFailures = 2
	checksumBackoffFactor    = 10
	maxChecksumBackoff       = 5 * time.Minute
)

// backupAttempts counts the base backups of this process.
type backupAttempts struct {
	begun int
	// failures describes the consecutive failures under assignment.
	failures   backupFailures
	assignment clusterview.Assignment
}

// backupFailures describes consecutive failed base backups.
type backupFailures struct {
	count int
	// checksums is how many of the latest ones have failed on a checksum.
	checksums    int
	lastDuration time.Duration
}

func (f *backupFailures) add(err error, duration time.Duration) {
	f.count++
	f.lastDuration = duration
	if postgresql.SourceFaultOf(err).Checksum {
		f.checksums++
	} else {
		f.checksums = 0
	}
}

// delay returns how long the next base backup waits.
func (f backupFailures) delay() time.Duration {
	usual := mono.Backoff{Min: minBackupBackoff, Max: maxBackupBackoff}.Delay(f.count)
	if f.checksums < repeatedChecksumFailures {
		return usual
	}

	first := checksumBackoffFactor * f.lastDuration
	extended := mono.Backoff{Min: first, Max: max(first, maxChecksumBackoff)}
	return max(usual, extended.Delay(f.checksums-repeatedChecksumFailures+1))
}

// newID returns the ID of the next base backup or restored backup.
func (b *backupAttempts) newID(bootUUID string) string {
	b.begun++
	return fmt.Sprintf("%s-%d", bootUUID, b.begun)
}

// wait delays a base backup after failures. A new assignment, such as another master or a new address
// of it, resets the backoff; it also cancels the step that is waiting.
func (b *backupAttempts) wait(ctx context.Context, assignment clusterview.Assignment, log *zap.Logger) error {
	if b.assignment != assignment {
		b.assignment, b.failures = assignment, backupFailures{}
	}
	delay := b.failures.delay()
	if b.failures.checksums >= repeatedChecksumFailures {
		log.Warn("the source's data is damaged, delaying the next base backup", zap.Duration("delay", delay))
	}
	if delay > 0 && !mono.Sleep(ctx, delay) {
		return ctx.Err()
	}
	return nil
}

// baseBackup replaces the data with a base backup of the source, once that is complete.
func (r *rejoiner) baseBackup(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) error {
	if err := r.backups.wait(ctx, r.reader.View().Assignment(), r.log); err != nil {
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
		duration := r.clock.Since(began)
		r.metrics.RecordResync(step.Method, false)
		// If the source is down, the failure doesn't count: the next attempt follows when it is back.
		if r.sql.CheckReplicationLogin(ctx, from) == nil {
			r.backups.failures.add(err, duration)
			if space.Estimated {
				err = fmt.Errorf("the superuser cannot query the source, which is necessary if it has tablespaces: %w", err)
			}
		}
		return fmt.Errorf("base backup from %s:%s: %w", from.Host, from.Port, err)
	}
	r.backups.failures = backupFailures{}

	source := in.Data.DBs[step.FollowedDB].Spec.KeeperUID
	if !space.Estimated {
		source += ", " + megabytes(space.Needed)
	}
	r.reportResync(step, source, began)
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
	note.Exact = note.Exact && !r.stored.State().Rejoin.KeepOldData
	return note, err
}

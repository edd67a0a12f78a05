package keeper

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
func (p *provisioner) baseBackup(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) error {
	p.opts.Runner.Apply(reconcile.BaseBackupBegun{})
	if err := p.backups.wait(ctx, p.opts.Cluster.View().Assignment()); err != nil {
		return err
	}
	from = p.opts.Credentials.AsReplication(from) // the password may have changed meanwhile
	if err := p.discardRestored(ctx); err != nil {
		return err
	}
	space, err := p.ensureSpace(ctx, in, step, from)
	if err != nil {
		return err
	}
	from.Tablespaces = space.Tablespaces
	meta, err := p.beginBaseBackup(ctx, step)
	if err != nil {
		return err
	}

	defer p.opts.Runner.SetTransferProgress(nil)
	start := p.opts.Transitions.Clock()
	err = p.transfer(ctx, step.DB, from, meta)
	attempt := resyncAttempt{Method: reconcile.BaseBackup, Succeeded: err == nil}
	if !space.Estimated {
		attempt.Size = megabytes(space.Needed)
	}
	p.recordAttempt(in.Data.DBs[step.FollowedDB], start, attempt)

	if err != nil {
		// If the source is down, the failure doesn't count: the next attempt follows when it is back.
		if p.opts.Client.CheckReplicationLogin(ctx, from) == nil {
			p.backups.failures++
		}
		return fmt.Errorf("base backup from %s:%s: %w", from.Host, from.Port, err)
	}
	p.backups.failures = 0
	return p.finishResync(step.Run)
}

// transfer runs pg_basebackup, at no more than maxBaseBackupRate. The rate of a running base backup
// can't be changed, so it begins again without a limit if commits come to wait for this standby.
func (p *provisioner) transfer(
	ctx context.Context, db *cluster.DB, from postgresql.Source, meta postgresql.BackupMetadata,
) error {
	logProgress := func(line string) {
		p.log.Info("pg_basebackup", zap.String("progress", line))
		p.recordTransferProgress(line)
	}
	view := p.opts.Cluster.View()
	limited := from
	limited.MaxRate = view.Settings().MaxBaseBackupRate
	if limited.MaxRate == 0 || commitsWaitFor(view.Data, db) {
		return p.opts.DataDirectory.BaseBackup(ctx, from, meta, logProgress)
	}

	limitedCtx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var commitsWait bool
	watcher.Go(func() {
		commitsWait = p.awaitWaitingCommits(limitedCtx, db)
		cancel()
	})
	err := p.opts.DataDirectory.BaseBackup(limitedCtx, limited, meta, logProgress)
	cancel()
	watcher.Wait()
	if err == nil || !commitsWait {
		return err
	}

	p.log.Warn("commits wait for this standby, restarting its base backup without maxBaseBackupRate")
	return p.opts.DataDirectory.BaseBackup(ctx, from, meta, logProgress)
}

// awaitWaitingCommits returns true once commits have waited for db for failInterval, which outlasts a
// restart of another standby. It returns false when ctx ends.
func (p *provisioner) awaitWaitingCommits(ctx context.Context, db *cluster.DB) bool {
	clock := p.opts.Transitions.Clock
	since := clock()
	for mono.Sleep(ctx, time.Second) {
		view := p.opts.Cluster.View()
		if !commitsWaitFor(view.Data, db) {
			since = clock()
		} else if clock.Since(since) >= view.Settings().FailInterval.Duration {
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
	lacksStandbys := cd.CountSynchronousCandidates() < int(settings.MinSynchronousStandbys)
	return settings.Synchronous() && lacksStandbys && cd.MayBeSynchronous(db)
}

// describeReplaced returns the note for the data that the step replaces.
func (p *provisioner) describeReplaced(ctx context.Context, step reconcile.Resync) (asideNote, error) {
	note, err := p.oldData.describe(ctx, step.DB.UID)
	note.Exact = note.Exact && !p.opts.Saved.State().Rejoin.DiskRolledBack
	return note, err
}

// beginBaseBackup stores the ID of a new base backup, and returns it with a description of the old data.
func (p *provisioner) beginBaseBackup(ctx context.Context, step reconcile.Resync) (postgresql.BackupMetadata, error) {
	note, err := p.describeReplaced(ctx, step)
	if err != nil {
		return postgresql.BackupMetadata{}, err
	}

	rejoin := p.opts.Saved.State().Rejoin
	p.backups.begun++
	rejoin.BackupID = fmt.Sprintf("%s-%d", p.opts.BootUUID, p.backups.begun)
	rejoin.BackupSource = step.FollowedDB
	err = p.opts.Saved.Update(func(s *state.State) { s.Rejoin = rejoin })
	return postgresql.BackupMetadata{ID: rejoin.BackupID, AsideNote: note.encode()}, err
}

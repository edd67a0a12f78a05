package keeper

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	// slotTimeout bounds the wait for a new standby's replication slot. The followed DB may be unable
	// to apply its generation until that standby streams.
	slotTimeout = 5 * time.Second
	// slotPollInterval is how often the cached cluster data is checked meanwhile.
	slotPollInterval = 10 * time.Millisecond
)

// resyncAttempt is one finished attempt to resync with one method.
type resyncAttempt struct {
	Method    reconcile.ResyncMethod
	Succeeded bool
	From      string // keeper of the followed DB
	Duration  time.Duration
	Size      string // of a base backup's databases, if known
}

// Resync makes the data a standby's of the followed DB. It tries the step's methods, the cheapest
// first: following as it is (follow.go), pg_rewind (rewind.go), a backup of the user
// (restore_standby.go), and a base backup (basebackup.go). Only a rewind and a restore in place change
// the old data before the new data is complete.
//
// It may return nil without having finished if the step must be decided again.
func (p *provisioner) Resync(ctx context.Context, in reconcile.Input, step reconcile.Resync) error {
	if len(step.Methods) == 0 {
		return p.finishResync(step.Run)
	}
	if id := p.opts.Saved.State().Rejoin.BackupID; id != "" {
		if installed, err := p.opts.DataDirectory.FinishBaseBackup(id); installed || err != nil {
			return err // the data has changed
		}
	}
	followed := in.Data.DBs[step.FollowedDB]
	if p.waitForSlot(ctx, step.DB.UID, followed) {
		return ctx.Err() // the cluster data may have changed
	}

	p.log.Info("resyncing the database cluster", zap.String("db", step.DB.UID))
	if err := p.beginResync(step); err != nil {
		return err
	}
	try := func(method reconcile.ResyncMethod, attempt func() (bool, error)) (succeeded bool, err error) {
		if !slices.Contains(step.Methods, method) {
			return false, nil
		}
		start := p.opts.Transitions.Clock()
		if succeeded, err = attempt(); err == nil {
			p.recordAttempt(followed, start, resyncAttempt{Method: method, Succeeded: succeeded})
		}
		return succeeded, err
	}

	if done, err := try(reconcile.Follow, func() (bool, error) { return p.follow(ctx, step.Run) }); done || err != nil {
		return err
	}

	from := p.opts.Credentials.AsReplication(postgresql.Source{
		Host: followed.Status.ListenAddress,
		Port: followed.Status.Port,
		Slot: conf.SlotName(step.DB.UID),
		// Not the standby's name: pg_basebackup reports its flush position, and PostgreSQL would take
		// that for a synchronous standby's confirmation.
		ApplicationName: conf.CopyApplicationName(step.DB.UID),
	})
	p.log.Info("syncing from followed db",
		zap.String("followedDB", step.FollowedDB), zap.String("keeper", followed.Spec.KeeperUID))
	done, err := try(reconcile.Rewind, func() (bool, error) { return p.rewind(ctx, step.Run, followed, from) })
	if done || err != nil {
		return err
	}
	if !p.hasRestoreFailed(in, step) {
		done, err := try(reconcile.RestoreBackup, func() (bool, error) { return p.restoreStandby(ctx, in, step, from) })
		if done || err != nil {
			return err
		}
	}
	return p.baseBackup(ctx, in, step, from)
}

// waitForSlot waits until the followed DB has applied the generation that lists dbUID as a follower,
// and so has created its replication slot. A standby that connected earlier would fail, and the master
// would log an error. It waits at most once for each DB, and reports whether it did.
func (p *provisioner) waitForSlot(ctx context.Context, dbUID string, followed *cluster.DB) (waited bool) {
	pending := func(db *cluster.DB) bool {
		return db != nil && db.Status.Healthy && db.Status.CurrentGeneration < followed.Generation
	}
	if p.awaitedSlotFor == dbUID || !pending(followed) {
		return false
	}
	p.awaitedSlotFor = dbUID

	ctx, cancel := context.WithTimeout(ctx, slotTimeout)
	defer cancel()
	for mono.Sleep(ctx, slotPollInterval) {
		if cd := p.opts.Cluster.View().Data; cd == nil || !pending(cd.DBs[followed.UID]) {
			break
		}
	}
	return true
}

// beginResync records that the data directory is to become the step's DB. The keeper then publishes
// that DB's address, which strict access needs.
func (p *provisioner) beginResync(step reconcile.Resync) error {
	return p.Save(func(s *state.State) {
		rejoin := state.Rejoin{DiskRolledBack: step.KeepOldData, Forced: step.Forced}
		if isIntact := !s.DB.Initializing || s.Rejoin.DB == s.DB.UID; isIntact {
			rejoin.DB = step.DB.UID
		}
		s.Rejoin = rejoin
		if s.IsRestoring() {
			s.Restored.DB = step.DB.UID
		}
		s.DB = state.DB{UID: step.DB.UID, Initializing: true}
	})
}

// finishResync records that the data directory is now a standby's data of the DB.
func (p *provisioner) finishResync(run reconcile.Run) error {
	p.oldData.checked = false
	p.opts.Monitor.SetWALEnd(postgresql.WALEnd{})
	err := p.Save(func(s *state.State) {
		s.Promotion = state.Promotion{}
		s.Followed = run.Followed(s.Followed)
		s.DB.Initializing = false
		if source := s.Rejoin.BackupSource; source != "" {
			s.Followed.DB = source // the run's may have been elected after this keeper was killed
		}
	})
	if err != nil {
		return err
	}

	// This comes second: until the data is the DB's, Rejoin is the record that the backup is complete.
	err = p.opts.Saved.Update(func(s *state.State) {
		s.Rejoin = state.Rejoin{}
		s.Restored = state.Restored{}
	})
	if err != nil {
		return err
	}
	p.log.Info("sync succeeded", zap.String("db", run.DB.UID))
	return nil
}

func (p *provisioner) recordAttempt(followed *cluster.DB, start mono.Time, a resyncAttempt) {
	a.From = followed.Spec.KeeperUID
	a.Duration = p.opts.Transitions.Clock.Since(start)
	p.opts.Runner.RecordResync(a)
}

// recordTransferProgress parses a line of output of pg_basebackup or pg_rewind.
func (p *provisioner) recordTransferProgress(line string) {
	if done, total, ok := postgresql.ParseProgress(line); ok {
		p.opts.Runner.RecordProgress()
		p.opts.Runner.SetTransferProgress(&cluster.BaseBackupProgress{Done: done, Total: total})
	}
}

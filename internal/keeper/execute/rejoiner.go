package keeper

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// resync executes reconcile.Resync, which is one attempt with one method. If the method turns out to be unsuitable,
// that is its result, and reconcile.Next chooses another. After an error it is retried.
//
// Only a rewind and a restore in place change the old data before the new data is complete.
func (r *reconciler) resync(ctx context.Context, in reconcile.Input, step reconcile.Resync) error {
	// Each method ends by using the DB's slot, so the master's keeper knows the DB by then (protocol.md L5).
	defer r.grantor.recordAnonymous()

	complete, err := r.resumeBaseBackup(in)
	if err != nil {
		return err
	}
	if complete {
		return r.finishResync(step.Run)
	}
	if err := r.beginResync(ctx, in, step); err != nil {
		return err
	}

	followed := in.Data.DBs[step.FollowedDB]
	from := r.credentials.AsReplication(postgresql.Source{
		Host:  followed.Status.ListenAddress,
		Port:  followed.Status.Port,
		Slot:  conf.SlotName(step.DB.UID),
		Major: in.Data.Keepers[followed.Spec.KeeperUID].Status.PostgresBinaryVersion.Maj,
		// Not the standby's name: pg_basebackup reports its flush position, and PostgreSQL would take
		// that for a synchronous standby's confirmation.
		ApplicationName: conf.CopyApplicationName(step.DB.UID),
	})
	if step.Method != reconcile.Follow {
		r.log.Info("syncing from followed db",
			zap.String("followedDB", step.FollowedDB), zap.String("keeper", followed.Spec.KeeperUID))
	}

	began := r.clock()
	var suitable bool
	switch step.Method {
	case reconcile.Follow:
		suitable, err = r.follow(ctx, step.Run)
	case reconcile.Rewind:
		suitable, err = r.rewind(ctx, step.Run, followed, from)
	case reconcile.RestoreBackup:
		suitable, err = r.restoreStandby(ctx, in, step, from)
	case reconcile.BaseBackup:
		if err = r.baseBackup(ctx, in, step, from); err != nil {
			r.apply(reconcile.RejoinFailed(step))
		}
		return err
	}
	if err != nil {
		return err
	}
	if !suitable {
		r.metrics.recordResync(step.Method, false)
		r.apply(reconcile.RejoinFailed(step))
		return nil
	}

	if err := r.finishResync(step.Run); err != nil {
		return err
	}
	r.reportResync(step.Method, followed.Spec.KeeperUID, began)
	return nil
}

// resumeBaseBackup reports whether the data is the complete base backup of an interrupted resync, after moving that
// into place if necessary.
func (r *reconciler) resumeBaseBackup(in reconcile.Input) (complete bool, err error) {
	if id := in.Stored.Rejoin.BackupID; !in.HasCompleteBackup() && in.Stored.IsCompleteBackup(id) {
		return r.dataDir.FinishBaseBackup(id)
	}
	return in.HasCompleteBackup(), nil
}

// beginResync keeps the unarchived WAL, and records that the data directory is to become the step's DB. The keeper then
// publishes that DB's address, which strict access needs.
func (r *reconciler) beginResync(ctx context.Context, in reconcile.Input, step reconcile.Resync) error {
	if step.Fork != nil {
		if err := r.archiver.Keep(ctx, in.Data, *step.Fork); err != nil {
			return err
		}
	}

	r.log.Info("resyncing the database cluster", zap.String("db", step.DB.UID), zap.String("method", string(step.Method)))
	return r.saveForCluster(func(s *state.State) {
		rejoin := state.Rejoin{DiskRolledBack: step.KeepOldData, Forced: step.Forced}
		if isIntact := !s.DB.Initializing || s.Rejoin.DB == s.DB.UID; isIntact {
			rejoin.DB = step.DB.UID
		}
		if s.IsRewound() {
			rejoin.Rewound = step.DB.UID
		}
		s.Rejoin = rejoin
		if s.IsRestoring() {
			s.Restored.DB = step.DB.UID
		}
		s.DB = state.DB{UID: step.DB.UID, Initializing: true}
	})
}

// finishResync records that the data directory is now a standby's data of the DB.
func (r *reconciler) finishResync(run reconcile.Run) error {
	r.oldData.checked = false
	r.monitor.Record(monitor.DataReplaced{})
	err := r.saveForCluster(func(s *state.State) {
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
	err = r.stored.Update(func(s *state.State) {
		s.Rejoin = state.Rejoin{}
		s.Restored = state.Restored{}
	})
	if err != nil {
		return err
	}
	r.log.Info("sync succeeded", zap.String("db", run.DB.UID))
	return nil
}

// reportResync adds a successful resync to the metrics and the history. source describes the followed DB.
func (r *reconciler) reportResync(method reconcile.ResyncMethod, source string, began mono.Time) {
	r.metrics.recordResync(method, true)

	duration := r.clock.Since(began).Round(10 * time.Millisecond)
	switch method {
	case reconcile.Follow:
		r.closeOutage(false) // the instance is already running
		r.addToHistory(event.StandbyKeptData, "it follows "+source)
	case reconcile.Rewind:
		r.closeOutage(false)
		r.addToHistory(event.StandbyRewound, fmt.Sprintf("it follows %s. That took %s", source, duration))
	case reconcile.RestoreBackup:
		r.addToHistory(event.StandbyRestored, fmt.Sprintf("it follows %s. That took %s", source, duration))
	case reconcile.BaseBackup:
		r.addToHistory(event.StandbyFromBaseBackup, fmt.Sprintf("of %s in %s", source, duration))
	}
}

// recordTransferProgress parses a line of output of pg_basebackup or pg_rewind.
func (r *reconciler) recordTransferProgress(line string) {
	if done, total, ok := postgresql.ParseProgress(line); ok {
		r.conditions.activity.recordProgress()
		r.conditions.activity.setTransfer(&cluster.BaseBackupProgress{Done: done, Total: total})
	}
}

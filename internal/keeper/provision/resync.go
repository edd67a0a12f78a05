package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// InitNew makes a new data directory. What is there already is set aside.
func (m *Provisioner) InitNew(ctx context.Context, run reconcile.Run) error {
	m.Logger.Info("initializing the database cluster", zap.String("db", run.DB.UID))
	if err := m.Save(func(s *state.State) { s.DB = state.DB{UID: run.DB.UID, Initializing: true} }); err != nil {
		return err
	}
	if err := errors.Join(m.opts.Runner.Stop(ctx), m.forgotten()); err != nil {
		return err
	}
	err := m.opts.Saved.Update(func(s *state.State) { s.Promotion, s.Followed = state.Promotion{}, state.Followed{} })
	if err != nil {
		return err
	}
	if err := m.asides.setAside(ctx, run.DB.UID); err != nil {
		return err
	}
	secrets := m.opts.Credentials.Passwords()
	initdb := m.opts.Credentials.InitDB(secrets)
	if c := run.DB.Spec.NewConfig; c != nil {
		initdb.Config = *c
	}
	if err := m.opts.DataDirectory.InitDB(ctx, initdb); err != nil {
		return err
	}
	params, err := m.firstStart(ctx, run, secrets)
	if err != nil {
		return errors.Join(err, m.removeNew(ctx))
	}
	return m.Save(func(s *state.State) { s.DB.Initializing, s.DB.InitPGParameters = false, params })
}

// firstStart starts what initdb has made, gives it its roles and stops it. It
// returns the parameters that the data came with.
func (m *Provisioner) firstStart(ctx context.Context, run reconcile.Run, s credentials.Passwords) (map[string]string, error) {
	if err := m.opts.Postmaster.Start(ctx, run.Config, true); err != nil {
		return nil, fmt.Errorf("first start: %w", err)
	}
	defer m.opts.Runner.ResetInstanceState()
	if err := m.ready(ctx); err != nil {
		return nil, err
	}
	params, err := m.previous(ctx, run)
	if err != nil {
		return nil, err
	}
	if err := m.opts.Client.SetRoles(ctx, m.opts.Credentials.Roles(s)); err != nil {
		return nil, err
	}
	return params, m.opts.Runner.Stop(ctx)
}

// removeNew removes data that InitNew has just made and that was never used: set
// aside at each attempt it would fill the disk.
func (m *Provisioner) removeNew(ctx context.Context) error {
	if err := m.opts.Runner.Stop(ctx); err != nil {
		return err
	}
	name, err := m.opts.DataDirectory.SetAside(ctx, "")
	if err != nil || name == "" {
		return err
	}
	return m.opts.DataDirectory.DropAside(ctx, name)
}

// previous returns the parameters that the data came with, if they are wanted,
// and says which are left.
func (m *Provisioner) previous(ctx context.Context, run reconcile.Run) (map[string]string, error) {
	e, err := m.opts.DataDirectory.ExistingConfig(ctx)
	if err != nil {
		return nil, err
	}
	var taken map[string]string
	var left []conf.Warning
	if run.DB.Spec.IncludePreviousConfig {
		taken, left = conf.Existing(e.Parameters)
		if run.ForeignArchive {
			taken = pgconfig.OmitForeignArchive(run.DB, taken)
		}
	}
	if err := pgconfig.CheckPreparedTransactions(run.DB, e.Prepared, taken); err != nil {
		return nil, err
	}
	if e.SavedIn == "" {
		return taken, nil // it was a keeper's before, or is new
	}
	m.Logger.Info("the data's configuration files are kept; pg_hba.conf is not used any more: pgHBA in the cluster spec says who may connect", zap.String("directory", e.SavedIn))
	m.Logger.Info("parameters taken over from the data", zap.Strings("parameters", cluster.SortedKeys(taken)), zap.Bool("mergePgParameters", run.DB.Spec.IncludePreviousConfig))
	for _, w := range left {
		m.Logger.Info("parameter not taken over from the data", zap.String("parameter", w.Parameter), zap.String("why", w.Reason))
	}
	return taken, nil
}

func (m *Provisioner) ready(ctx context.Context) error {
	ctx, cancel := mono.WithTimeout(ctx, m.opts.Cluster.View().Settings().DBWaitReadyTimeout.Duration)
	defer cancel()
	return m.opts.Postmaster.WaitReady(ctx)
}

// Resync makes the data directory a copy of the followed db's. The old one is
// touched only once the new one is complete, but for a rewind.
func (m *Provisioner) Resync(ctx context.Context, in reconcile.Input, step reconcile.Resync) error {
	if len(step.Methods) == 0 {
		return m.copied(step.Run)
	}
	if note := m.opts.Saved.State().Rejoin.BackupID; note != "" {
		if done, err := m.opts.DataDirectory.FinishBaseBackup(note); done || err != nil {
			return err // decided again: the data is another
		}
	}
	followed := in.Data.DBs[step.FollowedDB]
	if m.awaitSlot(ctx, step.DB.UID, followed) {
		return ctx.Err() // decided again: the cluster data may have changed meanwhile
	}
	began := time.Now()
	m.Logger.Info("resyncing the database cluster", zap.String("db", step.DB.UID))
	if err := m.beginRejoin(step); err != nil {
		return err
	}
	if slices.Contains(step.Methods, reconcile.Follow) {
		done, err := m.follow(ctx, step.Run)
		if err == nil {
			m.noteAttempt(followed, began, Attempt{Method: reconcile.Follow, Succeeded: done})
		}
		if done || err != nil {
			return err
		}
	}
	from := m.opts.Credentials.AsReplication(postgresql.Source{
		Host: followed.Status.ListenAddress, Port: followed.Status.Port,
		// Not the standby's: a copy reports what it has flushed, and PostgreSQL would
		// take that for a synchronous standby's confirmation.
		ApplicationName: "copy_" + conf.ApplicationName(step.DB.UID), Slot: conf.SlotName(step.DB.UID),
	})
	m.Logger.Info("syncing from followed db", zap.String("followedDB", step.FollowedDB), zap.String("keeper", followed.Spec.KeeperUID))
	if slices.Contains(step.Methods, reconcile.Rewind) {
		began = time.Now()
		done, err := m.rewind(ctx, step.Run, from)
		if err == nil {
			m.noteAttempt(followed, began, Attempt{Method: reconcile.Rewind, Succeeded: done})
		}
		if done || err != nil {
			return err
		}
	}
	return m.copyFrom(ctx, in, step, from)
}

// copyFrom replaces the data directory by a copy of the source's, once that is complete.
func (m *Provisioner) copyFrom(ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source) error {
	m.opts.Runner.Apply(reconcile.BaseBackupBegun{})
	if err := m.pauseCopies(ctx); err != nil {
		return err
	}
	from, size, err := m.makeRoom(ctx, in, step, m.opts.Credentials.AsReplication(from))
	if err != nil {
		return err
	}
	old, err := m.asides.describe(ctx, step.DB.UID)
	if err != nil {
		return err
	}
	r := m.opts.Saved.State().Rejoin
	old.Exact = old.Exact && !r.KeepsOldData()
	m.copyNumber++
	r.BackupID, r.BackupSource = fmt.Sprintf("%s-%d", m.opts.BootUUID, m.copyNumber), step.FollowedDB
	if err := m.opts.Saved.Update(func(s *state.State) { s.Rejoin = r }); err != nil {
		return err
	}
	before := m.copies
	m.copies.failed() // until it has succeeded
	defer m.opts.Runner.SetTransferProgress(nil)
	began := time.Now()
	err = m.opts.DataDirectory.BaseBackup(ctx, from, postgresql.BackupMetadata{ID: r.BackupID, AsideNote: old.encode()}, func(line string) {
		m.Logger.Info("pg_basebackup", zap.String("progress", line))
		m.noteProgress(line)
	})
	m.noteAttempt(in.Data.DBs[step.FollowedDB], began, Attempt{Method: reconcile.BaseBackup, Succeeded: err == nil, Size: size})
	if err != nil {
		if m.opts.Client.CheckReplicationLogin(ctx, from) != nil {
			m.copies = before // the source is away, and is copied as soon as it is back
		}
		return fmt.Errorf("base backup from %s:%s: %w", from.Host, from.Port, err)
	}
	m.copies = copies{}
	return m.copied(step.Run)
}

// noteAttempt tells of an attempt that began at that time and has ended.
func (m *Provisioner) noteAttempt(followed *cluster.DB, began time.Time, a Attempt) {
	a.From, a.Duration = followed.Spec.KeeperUID, time.Since(began)
	m.opts.Runner.RecordResync(a)
}

// noteProgress takes in what PostgreSQL's programs tell of their progress.
func (m *Provisioner) noteProgress(line string) {
	if done, total, ok := postgresql.ParseProgress(line); ok {
		m.opts.Runner.RecordProgress()
		m.opts.Runner.SetTransferProgress(&cluster.BaseBackupProgress{Done: done, Total: total})
	}
}

// copied records that the data directory is a complete copy, made for the db.
func (m *Provisioner) copied(run reconcile.Run) error {
	m.asides.done = false
	m.opts.Monitor.SetWALEnd(monitor.WALEnd{}) // it is other data
	err := m.Save(func(s *state.State) {
		s.Promotion, s.Followed, s.DB.Initializing = state.Promotion{}, run.Followed(s.Followed), false
		if of := s.Rejoin.BackupSource; of != "" {
			s.Followed.DB = of // the run's may have been elected since this keeper was killed
		}
	})
	if err == nil {
		// Not before: until the data is the db's, this reports that the copy is complete.
		err = m.opts.Saved.Update(func(s *state.State) { s.Rejoin = state.Rejoin{} })
	}
	if err != nil {
		return err
	}
	m.Logger.Info("sync succeeded", zap.String("db", run.DB.UID))
	return nil
}

// rewind tries to rewind instead of copying. It reports false when a copy is
// needed after all. A source that isn't there now is waited for: a copy would
// need it too.
func (m *Provisioner) rewind(ctx context.Context, run reconcile.Run, from postgresql.Source) (bool, error) {
	from = m.opts.Credentials.AsSuperuser(from)
	if err := m.opts.DataDirectory.PrepareRewind(ctx, from); err != nil {
		if errors.Is(err, postgresql.ErrCannotRewind) {
			m.Logger.Warn("pg_rewind can't be used, copying everything", zap.Error(err))
			return false, ctx.Err()
		}
		return false, err
	}
	if err := m.opts.Saved.Update(func(s *state.State) { s.Rejoin = state.Rejoin{WALStarved: s.Rejoin.WALStarved} }); err != nil {
		return false, err
	}
	e := m.opts.Monitor.Observation().Report.WALEnd
	m.opts.Monitor.InvalidateWALEnd()
	defer m.opts.Runner.SetTransferProgress(nil)
	if err := m.opts.DataDirectory.Rewind(ctx, from, m.noteProgress); err != nil {
		m.Logger.Warn("pg_rewind failed, copying everything", zap.Error(err))
		return false, ctx.Err()
	}
	m.Logger.Warn("what this keeper had written past the fork was undone by pg_rewind", zap.String("db", run.DB.UID),
		zap.Uint64("timeline", e.Timeline), zap.Stringer("lsn", e.Position))
	if err := m.opts.Runner.StartWithConfig(ctx, run); err != nil {
		m.Logger.Warn("postgres does not start after pg_rewind, copying everything", zap.Error(err))
		return false, errors.Join(m.opts.Runner.Stop(ctx), m.forgotten(), ctx.Err())
	}
	// The WAL between the fork and now may be gone from the source.
	if err := m.awaitStreaming(ctx); err != nil {
		m.Logger.Warn("the rewound instance does not stream, copying everything", zap.Error(err))
		return false, errors.Join(m.opts.Runner.Stop(ctx), m.forgotten(), ctx.Err())
	}
	m.Logger.Info("pg_rewind succeeded", zap.String("db", run.DB.UID))
	return true, m.copied(run)
}

func (m *Provisioner) awaitStreaming(ctx context.Context) error {
	ctx, cancel := mono.WithTimeout(ctx, m.opts.Cluster.View().Settings().DBWaitReadyTimeout.Duration)
	defer cancel()
	if err := m.opts.Postmaster.WaitReady(ctx); err != nil {
		return err
	}
	return m.opts.Monitor.Await(ctx, func(r monitor.Report) bool { return r.Sample.ReceiverUp })
}

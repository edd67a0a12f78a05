// Package datadir reads an existing data directory, and prepares it for the server.
//
// Start with Reader, which changes nothing, and then Dir, which does. Packages provision and upgrade create and
// replace the directory, and package pgwal handles its WAL.
//
//   - inspect.go derives the status from the files and the process table. snapshot.go, limits.go and wal.go answer
//     the other questions about the data, and disks.go measures its file systems.
//   - config.go writes the configuration files, and adopt.go preserves those that the data had before.
//   - crash.go finds the end of a crashed primary's WAL, and lets PostgreSQL recover that data.
//   - hints.go decides wal_log_hints for each start, and records since when the data has been written with it.
//   - tablespaces.go detects tablespaces that are shared with another instance, or missing.
//   - slots.go removes replication slots, and permissions.go corrects the modes of files.
package datadir

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// Client is the part of client.Client that a Dir uses.
type Client interface {
	ConfigOutside(ctx context.Context, ownFile string) (postgresql.ExistingConfig, error)
}

// Dir changes the files in the data directory of an instance. Its own methods must be called by one goroutine at a
// time; those of its Reader may be called concurrently with them.
type Dir struct {
	*Reader
	client Client
	log    *zap.Logger
}

// New returns the data directory o.DataDir, which need not exist. It does no I/O.
func New(o proc.Options, tracker *proc.Tracker, programs *proc.Runner, client Client) *Dir {
	return &Dir{
		Reader: NewReader(o, tracker, programs),
		client: client,
		log:    o.WithDefaults().Log,
	}
}

// PrepareStart checks that the stopped data directory can be started with c, cleans up after a
// crashed postmaster, and returns the major version of the data.
//
// It refuses to start a standby's data as a primary, because without a promotion the server would continue the timeline
// of its former primary.
func (d *Dir) PrepareStart(ctx context.Context, c conf.Config, firstStart bool) (major int, err error) {
	status, err := d.ReadFiles()
	if err != nil {
		return 0, err
	}
	if !status.Initialized {
		return 0, fmt.Errorf("%s is not a complete data directory", d.Path())
	}
	// Kubernetes makes the volume group-writable (fsGroup) whenever it mounts the volume. PostgreSQL would then refuse
	// to start, and the keeper would attribute that failure to the data.
	if err := RestrictPermissions(d.layout.Parent(), d.log); err != nil {
		return 0, err
	}
	// An operator may have just copied the data, or completed a restore that was interrupted. PostgreSQL flushes the
	// files itself, but only if it finds no clean shutdown, and later than the marker is removed (StartupXLOG in
	// xlog.c).
	if (firstStart && status.WasShutDown()) || d.layout.IsIncomplete() {
		if err := d.external.Sync(ctx); err != nil {
			return 0, err
		}
	}
	if err := d.layout.MarkComplete(); err != nil {
		return 0, err
	}

	inRecovery := status.State == postgresql.ShutDownInRecovery || status.State == postgresql.InArchiveRecovery
	if c.Recovery == nil && status.StandbySignal && inRecovery {
		return 0, fmt.Errorf("%s belongs to a standby (%s): start it as one and promote it", d.Path(), status.State)
	}
	if firstStart {
		if err := d.external.CheckNotShared(); err != nil {
			return 0, err
		}
	}
	if err := d.checkRequiredTablespaces(); err != nil {
		return 0, err
	}
	if err := d.CleanUpAfterCrash(ctx); err != nil {
		return 0, err
	}
	if c.Recovery == nil || !c.Recovery.Standby {
		return status.MajorVersion, nil
	}

	if c.DropsSyncedSlots {
		if err := d.removeSyncedSlots(ctx); err != nil {
			return 0, err
		}
	}
	d.removeUnreachedSegments(status.CheckpointTimeline, status.Checkpoint)
	if c.Recovery.TargetTimeline == "latest" {
		err = pgwal.RemoveUnusedHistoryFiles(d.pgWAL, status.CheckpointTimeline, d.log)
	}
	return status.MajorVersion, err
}

// removeUnreachedSegments only logs a failure, because recovery may not need the file that can't be read.
func (d *Dir) removeUnreachedSegments(checkpointTimeline uint64, checkpoint wal.LSN) {
	if err := pgwal.RemoveUnreachedSegments(d.pgWAL, checkpointTimeline, checkpoint, d.log); err != nil {
		d.log.Warn("cannot check the WAL segments of later timelines, the standby may be unable to start", zap.Error(err))
	}
}

// CleanUpAfterCrash terminates the children of a dead postmaster, completes an interrupted installation of a fetched
// segment, and removes postmaster.pid if that file would prevent a start. No postmaster may be running.
func (d *Dir) CleanUpAfterCrash(ctx context.Context) error {
	if err := d.tracker.TerminateOrphans(ctx); err != nil {
		return err
	}
	if err := pgwal.OffersIn(d.Path()).CompleteInstallation(); err != nil {
		return err
	}
	return proc.RemoveStaleLockFile(d.layout.Path(proc.PIDFileName), d.log)
}

// RemoveIncompleteRecord calls pgwal.RemoveIncompleteRecord for the data directory. It is an error if a server is
// running.
func (d *Dir) RemoveIncompleteRecord(ctx context.Context, history []wal.HistoryEntry) (wal.LSN, error) {
	if err := d.tracker.RequireStopped("remove an incomplete record"); err != nil {
		return 0, err
	}
	if err := d.CleanUpAfterCrash(ctx); err != nil {
		return 0, err
	}
	control, err := pgcontrol.Read(d.layout.DataDir)
	if err != nil {
		return 0, err
	}
	d.removeUnreachedSegments(control.CheckpointTimeline, control.Checkpoint) // or the fork would seem to be passed
	return pgwal.RemoveIncompleteRecord(d.pgWAL, history, control.Checkpoint)
}

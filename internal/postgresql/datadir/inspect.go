package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

// errDamaged marks a file whose content PostgreSQL can't have written.
var errDamaged = errors.New("damaged")

// Inspect returns the state of the data directory according to its files and the process table. It
// runs no program and no query.
//
// A read from a hung disk, such as an NFS mount whose server is gone, can't be interrupted. Inspect
// then returns an error after Options.RequestTimeout, and leaves at most one goroutine behind.
func (d *Dir) Inspect(ctx context.Context) (postgresql.DataDirStatus, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, d.inspectTimeout, fmt.Errorf("the disk of %s does not respond", d.Path()))
	defer cancel()
	if ctx.Err() != nil {
		return postgresql.DataDirStatus{}, ctx.Err()
	}
	if d.inspecting.Acquire(ctx, 1) != nil {
		return postgresql.DataDirStatus{}, context.Cause(ctx)
	}

	type result struct {
		status postgresql.DataDirStatus
		err    error
	}
	done := make(chan result, 1)
	go func() {
		status, err := d.inspect()
		d.inspecting.Release(1)
		done <- result{status, err}
	}()
	select {
	case r := <-done:
		return r.status, r.err
	case <-ctx.Done():
		return postgresql.DataDirStatus{}, context.Cause(ctx)
	}
}

func (d *Dir) inspect() (postgresql.DataDirStatus, error) {
	status, err := d.ReadFiles()
	if isPermanent := errors.Is(err, errDamaged) || errors.Is(err, unix.EIO); isPermanent {
		status = postgresql.DataDirStatus{Damaged: err.Error()}
	} else if err != nil {
		return postgresql.DataDirStatus{}, err
	}

	asides, err := d.layout.asidesAndRemains()
	status.HasAsides = len(asides) > 0 || err != nil // the error recurs when they are needed
	if old := d.layout.oldVersionDir(); exists(filepath.Join(old, controlFile)) {
		status.KeepsOldVersion = d.programs.Has(majorOf(old))
	}
	status.Incomplete = d.layout.isIncomplete()
	if status.StandbySignal {
		status.LaterHistory = d.layout.wal().laterHistory(status.CheckpointTimeline)
	}

	postmaster, err := d.tracker.Running()
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	file, err := proc.ReadPIDFile(d.Path())
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	if postmaster != nil {
		status.Running, status.PID = true, postmaster.PID
		if file.PID == postmaster.PID {
			status.Address, status.Port = file.Address, file.Port
			status.SharedMemory = file.SharedMemory
		}
		if !d.tracker.IsReady(file) {
			position := postmaster.RecoveryPosition()
			status.RecoverySegment = position.Segment
			status.RecoveryIO = position.IO
			status.RecoveryScan = position.Scan
			status.CheckpointedMiB = postmaster.CheckpointerWrites() >> 20
		}
		if status.StandbySignal || status.State != postgresql.InProduction {
			status.RunsRestoreCommand = postmaster.StartupRunsCommand()
		}
		isBusy := status.RecoverySegment != "" || status.RecoveryScan != "" || status.RunsRestoreCommand
		status.RecoveryWaits = !d.tracker.IsReady(file) && !isBusy && postmaster.RequestedSegment() != ""
		return status, nil
	}

	if status.Initialized {
		// WAL that can't be read fails the start, or the check before a promotion. It must not prevent a resync.
		last, err := d.layout.wal().LastTimeline(status.CheckpointTimeline, status.Checkpoint)
		if err == nil && last > status.CheckpointTimeline {
			status.LaterTimeline = last
		}
	}
	if pid := max(file.PID, -file.PID); proc.IsZombie(pid) {
		status.ZombiePID = pid
	}
	if latest := d.tracker.Latest(); latest != nil {
		status.ExitStatus = latest.ExitStatus()
	}
	return status, nil
}

// ReadFiles returns the part of the status that is stored in the data directory itself. Unlike
// Inspect, it has no timeout and returns an error for damaged data. It selects the programs of the data's version.
func (d *Dir) ReadFiles() (postgresql.DataDirStatus, error) {
	complete, err := isComplete(d.Path())
	if err != nil || !complete {
		return postgresql.DataDirStatus{}, err
	}

	versionFile := d.layout.path("PG_VERSION")
	text, err := os.ReadFile(versionFile)
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	major, _, err := conf.ParseVersion(string(text))
	if err != nil {
		return postgresql.DataDirStatus{}, fmt.Errorf("%s: %w: %w", versionFile, errDamaged, err)
	}
	d.programs.Select(major)
	control, err := readControl(d.layout.path(controlFile))
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	backupID, err := readOptional(d.layout.path(backupIDFile))
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}

	return postgresql.DataDirStatus{
		Initialized:        true,
		BackupID:           backupID,
		Scram:              exists(d.layout.path(scramMarker)),
		MajorVersion:       major,
		SystemID:           control.systemID,
		State:              control.state,
		StateTime:          control.written,
		Checkpoint:         control.checkpoint,
		CheckpointTimeline: control.checkpointTimeline,
		StandbySignal:      exists(d.layout.path(standbySignal)),
		RecoverySignal:     exists(d.layout.path(recoverySignal)),
	}, nil
}

// requiredEntries exist in every complete data directory.
var requiredEntries = []string{
	"PG_VERSION", "base", "global", controlFile, "pg_dynshmem", "pg_logical", "pg_multixact", "pg_notify",
	"pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp", "pg_subtrans", "pg_tblspc", "pg_twophase",
	"pg_wal", "pg_xact",
}

// isComplete reports whether dir is a complete data directory. An entry that can't be examined is an
// error: if it counted as missing, the directory would be replaced.
func isComplete(dir string) (bool, error) {
	for _, name := range requiredEntries {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return false, ignoreNotExist(err)
		}
	}
	return true, nil
}

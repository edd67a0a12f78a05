package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/external"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// Reader reads the data directory of an instance. It changes neither the data nor the server, and its methods may be
// called concurrently.
type Reader struct {
	layout   layout.Layout
	pgWAL    pgwal.Dir
	external external.Dirs
	tracker  *proc.Tracker
	programs *proc.Runner

	inspectTimeout time.Duration
	inspecting     *semaphore.Weighted // held while Inspect reads the files

	// resetAt is the WALResetAt of the data on which the postmaster resetReadFor runs. Both are guarded by inspecting.
	resetAt      wal.LSN
	resetReadFor *proc.Process
}

// NewReader returns a Reader of the data directory o.DataDir, which need not exist. It does no I/O.
func NewReader(o proc.Options, tracker *proc.Tracker, programs *proc.Runner) *Reader {
	return &Reader{
		layout:         layout.Layout{DataDir: o.DataDir},
		pgWAL:          pgwal.Of(o.DataDir),
		external:       external.New(o, programs),
		tracker:        tracker,
		programs:       programs,
		inspectTimeout: o.WithDefaults().RequestTimeout,
		inspecting:     semaphore.NewWeighted(1),
	}
}

// Path returns the absolute path of the data directory.
func (r *Reader) Path() string { return r.layout.DataDir }

// Inspect returns the state of the data directory according to its files and the process table. It
// runs no program and no query.
//
// A read from a hung disk, such as an NFS mount whose server is gone, can't be interrupted. Inspect
// then returns an error after Options.RequestTimeout, and leaves at most one goroutine behind.
func (r *Reader) Inspect(ctx context.Context) (postgresql.DataDirStatus, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, r.inspectTimeout, fmt.Errorf("the disk of %s does not respond", r.Path()))
	defer cancel()
	if ctx.Err() != nil {
		return postgresql.DataDirStatus{}, ctx.Err()
	}
	if r.inspecting.Acquire(ctx, 1) != nil {
		return postgresql.DataDirStatus{}, context.Cause(ctx)
	}

	type result struct {
		status postgresql.DataDirStatus
		err    error
	}
	done := make(chan result, 1)
	go func() {
		status, err := r.inspect()
		r.inspecting.Release(1)
		done <- result{status, err}
	}()
	select {
	case inspected := <-done:
		return inspected.status, inspected.err
	case <-ctx.Done():
		return postgresql.DataDirStatus{}, context.Cause(ctx)
	}
}

func (r *Reader) inspect() (postgresql.DataDirStatus, error) {
	status, err := r.ReadFiles()
	if isPermanent := errors.Is(err, postgresql.ErrDamaged) || errors.Is(err, unix.EIO); isPermanent {
		status = postgresql.DataDirStatus{Damaged: err.Error()}
	} else if err != nil {
		return postgresql.DataDirStatus{}, err
	}

	asides, err := r.layout.AsidesAndRemains()
	// The caller that lists the directories gets the error.
	status.HasAsides = len(asides) > 0 || err != nil
	if old := r.layout.OldVersionDir(); fileutil.Exists(filepath.Join(old, layout.ControlFile)) {
		status.KeepsOldVersion = r.programs.Has(layout.MajorOf(old))
	}
	status.Incomplete = r.layout.IsIncomplete()
	if status.StandbySignal {
		status.LaterHistoryFile, status.LaterHistory = r.pgWAL.LaterHistory(status.CheckpointTimeline)
	}

	postmaster, err := r.tracker.Running()
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	file, err := proc.ReadPIDFile(r.Path())
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	if status.Initialized {
		status.WALResetAt = r.resetPosition(status, postmaster)
	}
	if postmaster != nil {
		r.addServer(&status, postmaster, file)
		return status, nil
	}

	if status.Initialized {
		// An error is ignored, because unreadable WAL must not prevent a resync. A start, or the check before a
		// promotion, fails on such WAL instead.
		last, err := r.pgWAL.LastTimeline(status.CheckpointTimeline, status.Checkpoint)
		if err == nil && last > status.CheckpointTimeline {
			status.LaterTimeline = last
		}
		// Nor must an unreadable tablespace. TablespaceGuard reports that error once the server runs.
		status.SharedTablespace, _ = r.sharedTablespace()
	}
	if pid := max(file.PID, -file.PID); proc.IsZombie(pid) {
		status.ZombiePID = pid
	}
	if latest := r.tracker.Latest(); latest != nil {
		status.ExitStatus = latest.ExitStatus()
	}
	return status, nil
}

// resetPosition returns DataDirStatus.WALResetAt. pg_resetwal refuses to run beside a postmaster, so the WAL is read
// only once for each. An error is ignored, because unreadable WAL must not prevent a resync.
func (r *Reader) resetPosition(status postgresql.DataDirStatus, postmaster *proc.Process) wal.LSN {
	if postmaster == nil || postmaster != r.resetReadFor {
		position, err := r.pgWAL.ResetPosition(status.CheckpointTimeline, status.Checkpoint)
		if err != nil {
			return 0
		}
		r.resetAt, r.resetReadFor = position, postmaster
	}
	return r.resetAt
}

// MajorVersion returns the content of PG_VERSION, or 0 if that file is missing or invalid.
func (r *Reader) MajorVersion() int { return layout.MajorOf(r.Path()) }

// ReadFiles returns the part of the status that is stored in the data directory itself. Unlike
// Inspect, it has no timeout and returns an error for damaged data.
func (r *Reader) ReadFiles() (postgresql.DataDirStatus, error) {
	complete, err := layout.IsComplete(r.Path())
	if err != nil || !complete {
		return postgresql.DataDirStatus{}, err
	}

	versionFile := r.layout.Path("PG_VERSION")
	text, err := os.ReadFile(versionFile)
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	major, _, err := conf.ParseVersion(string(text))
	if err != nil {
		return postgresql.DataDirStatus{}, fmt.Errorf("%s: %w: %w", versionFile, postgresql.ErrDamaged, err)
	}
	control, err := pgcontrol.Read(r.layout.DataDir)
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}
	backupID, err := fileutil.ReadOptional(r.layout.Path(layout.BackupIDFile))
	if err != nil {
		return postgresql.DataDirStatus{}, err
	}

	return postgresql.DataDirStatus{
		Initialized:        true,
		BackupID:           backupID,
		ForeignConfig:      Config{r.layout}.isForeign(),
		Scram:              fileutil.Exists(r.layout.Path(layout.ScramMarker)),
		MajorVersion:       major,
		SystemID:           control.SystemID,
		State:              control.State,
		StateTime:          control.Written,
		Checkpoint:         control.Checkpoint,
		CheckpointTimeline: control.CheckpointTimeline,
		Redo:               control.Redo,
		BackupLabel:        fileutil.Exists(r.layout.Path(layout.BackupLabel)),
		StandbySignal:      fileutil.Exists(r.layout.Path(layout.StandbySignal)),
		RecoverySignal:     fileutil.Exists(r.layout.Path(layout.RecoverySignal)),
	}, nil
}

// addServer adds what the processes of a running server show.
func (r *Reader) addServer(status *postgresql.DataDirStatus, postmaster *proc.Process, file proc.PIDFile) {
	status.Running, status.PID = true, postmaster.PID
	if file.PID == postmaster.PID {
		status.Address, status.Port = file.Address, file.Port
		status.SharedMemory = file.SharedMemory
	}
	if !r.tracker.IsReady(file) {
		position := postmaster.RecoveryPosition()
		status.RecoverySegment = position.Segment
		status.RecoveryScan = position.Scan
		status.Activity = r.tracker.Activity()
	}
	var dir unix.Stat_t
	if file.Status == proc.StatusStopping && status.Activity.ShutdownAwaitsDisk && unix.Stat(r.Path(), &dir) == nil {
		status.DeviceWroteMiB = fileutil.BytesWritten(dir.Dev) >> 20
		status.DeviceIsLimited = fileutil.WriteLimit(dir.Dev) != 0
	}
	if status.StandbySignal || status.State != postgresql.InProduction {
		status.RunsRestoreCommand = postmaster.StartupRunsCommand()
	}
	isBusy := status.RecoverySegment != "" || status.RecoveryScan != "" || status.RunsRestoreCommand
	if !r.tracker.IsReady(file) && !isBusy {
		status.AwaitedSegment = postmaster.AwaitedSegment()
	}
	status.LockedWithoutReceiver = r.tracker.AwaitsLock() && !postmaster.HasWALReceiver()
}

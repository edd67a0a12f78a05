package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// restoredWALDir is the subdirectory of pg_wal in which a restored file is checked.
	restoredWALDir = "stolon-restored"
	// maxRestoredSegments limits how far the restored WAL gets ahead of replay.
	maxRestoredSegments = 64
	// restoreCommandTimeout is after how long a restore_command is killed.
	restoreCommandTimeout = 5 * time.Minute
)

// errNotArchived is an ordinary failure of restore_command.
var errNotArchived = errors.New("the archive doesn't have the file")

// RestoreWAL puts the next segments that a standby lacks into pg_wal, where its recovery finds them, and returns their
// number (doc/protocol.md K21). It ends at the first that the archive doesn't have, which is not an error, or that is
// rejected. The server may be running.
func (d *Dir) RestoreWAL(ctx context.Context, missing postgresql.MissingWAL) (segments int, err error) {
	defer func() { _ = os.RemoveAll(d.layout.wal().Path(restoredWALDir)) }()

	timeline := missing.TargetTimeline
	var historyErr error // a foreign history file doesn't affect the earlier timelines
	if timeline == 0 {
		timeline, historyErr = d.restoreHistoryFiles(ctx, missing)
	}
	segments, err = d.restoreSegments(ctx, missing, timeline)
	return segments, errors.Join(ignoreNotArchived(historyErr), ignoreNotArchived(err))
}

// restoreHistoryFiles restores the history files that follow the standby's, and returns the last timeline that has one.
func (d *Dir) restoreHistoryFiles(ctx context.Context, missing postgresql.MissingWAL) (last uint64, err error) {
	for last = missing.Timeline; ; last++ {
		name := wal.HistoryFileName(last + 1)
		if exists(d.layout.wal().Path(name)) {
			continue
		}
		err := d.restoreFile(ctx, missing.Command, name, func(restored WALDir) error {
			_, err := continuation(restored, last+1, missing)
			return err
		})
		if err != nil {
			return last, err
		}
	}
}

// restoreSegments restores the segments of a timeline's history. It never asks for an earlier timeline's version of
// the segment with a fork, as PostgreSQL would, because that has a former master's WAL past the fork.
func (d *Dir) restoreSegments(ctx context.Context, missing postgresql.MissingWAL, timeline uint64) (int, error) {
	pgWAL, size := d.layout.wal(), wal.LSN(missing.SegmentSize)
	branch, err := continuation(pgWAL, timeline, missing)
	if err != nil {
		return 0, err
	}
	control, err := readControl(d.layout.path(controlFile))
	if err != nil {
		return 0, err
	}

	for n := range maxRestoredSegments {
		start := missing.Position - missing.Position%size + wal.LSN(n)*size
		if missing.Until != 0 && start >= missing.Until {
			return n, nil
		}
		name := wal.SegmentName(branch.TimelineAt(start+size-1), start, missing.SegmentSize)
		err := d.restoreFile(ctx, missing.Command, name, func(restored WALDir) error {
			return pgWAL.CheckRestored(restored, name, missing.SegmentSize, control.systemID)
		})
		if err != nil {
			return n, err
		}
	}
	return maxRestoredSegments, nil
}

// continuation reads the history of a timeline, and returns an error unless that has all of the standby's WAL.
func continuation(dir WALDir, timeline uint64, standby postgresql.MissingWAL) (wal.Branch, error) {
	history, err := dir.History(timeline)
	if err != nil {
		return wal.Branch{}, err
	}
	branch := wal.Branch{Timeline: timeline, History: history}
	if timeline == standby.Timeline {
		return branch, nil
	}

	left, _ := branch.Left(standby.Timeline) // 0 if it was never on that timeline
	if left == 0 || left < standby.Position || history[len(history)-1].TimelineID >= timeline {
		return branch, fmt.Errorf("timeline %d doesn't continue timeline %d at %s",
			timeline, standby.Timeline, standby.Position)
	}
	return branch, nil
}

// restoreFile runs a restore_command, and moves the file into pg_wal if check accepts it.
func (d *Dir) restoreFile(ctx context.Context, command, name string, check func(restored WALDir) error) error {
	pgWAL := d.layout.wal()
	restored := WALDir(pgWAL.Path(restoredWALDir))
	if err := errors.Join(os.MkdirAll(string(restored), 0o700), removeFile(restored.Path(name))); err != nil {
		return err
	}
	if err := d.runRestoreCommand(ctx, command, filepath.Join("pg_wal", restoredWALDir, name)); err != nil {
		return fmt.Errorf("restore_command for %s: %w", name, err)
	}

	if err := atomicfile.SyncDir(restored.Path(name)); err != nil { // that syncs a file too
		return err
	}
	if err := check(restored); err != nil {
		return fmt.Errorf("the archive's file %s is rejected: %w", name, err)
	}
	if err := os.Rename(restored.Path(name), pgWAL.Path(name)); err != nil {
		return err
	}
	return errors.Join(d.layout.markArchived(name), atomicfile.SyncDir(string(pgWAL)))
}

// runRestoreCommand doesn't wait for a killed command, which can't exit while a network file system hangs.
func (d *Dir) runRestoreCommand(ctx context.Context, command, path string) error {
	ctx, cancel := context.WithTimeout(ctx, restoreCommandTimeout)
	defer cancel()
	exited := make(chan error, 1)
	go func() { exited <- runWALCommand(ctx, d.programs, d.Path(), command, path) }()

	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-exited:
		const maxOrdinaryStatus = 125 // the shell uses higher ones for signals and missing programs
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() && exit.ExitCode() <= maxOrdinaryStatus {
			return errNotArchived
		}
		return err
	}
}

func ignoreNotArchived(err error) error {
	if errors.Is(err, errNotArchived) {
		return nil
	}
	return err
}

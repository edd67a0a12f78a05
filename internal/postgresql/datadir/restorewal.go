package datadir

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// restoredWALDir is the subdirectory of pg_wal in which a restored file is checked.
	restoredWALDir = "stolon-restored"
	// maxLaterTimelines ends the search for history files if the command returns a file for any name.
	maxLaterTimelines = 1000
	// restoreCommandTimeout is after how long a restore_command is killed.
	restoreCommandTimeout = 5 * time.Minute
)

var (
	// errNotArchived is an ordinary failure of restore_command.
	errNotArchived = errors.New("the archive doesn't have the file")
	// errForeignHistory marks a history file that the standby can't follow.
	errForeignHistory = errors.New("a history file is ignored")
)

// RestoreWAL puts the next segments that a standby lacks into pg_wal, where its recovery finds them, and returns their
// number, at most postgresql.MaxRestoredSegments (protocol.md K21). It ends at the first that the archive doesn't
// have, which is not an error, or that is rejected. The server may be running.
func (d *Dir) RestoreWAL(ctx context.Context, missing postgresql.MissingWAL) (segments int, err error) {
	defer func() { _ = os.RemoveAll(string(d.restoredWAL())) }()

	timeline := missing.TargetTimeline
	var foreign error // it doesn't affect the earlier timelines
	if timeline == 0 {
		switch timeline, err = d.restoreHistoryFiles(ctx, missing); {
		case err == nil:
		case !errors.Is(err, errForeignHistory):
			return 0, err
		case missing.Final:
			d.log.Warn("the promotion doesn't follow the last timeline of the archive", zap.Error(err))
		default:
			foreign = err
		}
	}
	segments, err = d.restoreSegments(ctx, missing, timeline)
	return segments, errors.Join(foreign, ignoreNotArchived(err))
}

// restoreHistoryFiles returns the last timeline that continues the standby's WAL, and restores the history files up to
// that. The error is errForeignHistory if there is a later one.
func (d *Dir) restoreHistoryFiles(ctx context.Context, missing postgresql.MissingWAL) (last uint64, foreign error) {
	last = missing.Timeline
	var fetched []string
	for timeline := last + 1; timeline <= missing.Timeline+maxLaterTimelines; timeline++ {
		dir, name := d.layout.wal(), wal.HistoryFileName(timeline)
		if !exists(dir.Path(name)) {
			if err := d.fetch(ctx, missing.Command, name); err != nil {
				return last, cmp.Or(ignoreNotArchived(err), foreign)
			}
			dir = d.restoredWAL()
			fetched = append(fetched, name)
		}
		if _, err := continuation(dir, timeline, missing); err != nil {
			foreign = fmt.Errorf("%w: %w", errForeignHistory, err)
			continue
		}

		// PostgreSQL reads the last of the consecutive files. So it needs the foreign ones too, but not first.
		for _, name := range slices.Backward(fetched) {
			if err := d.install(name); err != nil {
				return last, err
			}
		}
		last = timeline
		fetched, foreign = nil, nil
	}
	return last, foreign
}

// restoreSegments restores the segments of a timeline's history. Before a promotion, the last one in the archive may be
// incomplete or outdated, and the standby gets or keeps the version that has more WAL.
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

	// fetchSegment takes an earlier timeline's version of a segment, as PostgreSQL would, only before a promotion. That
	// version has WAL past the fork, after which the standby can't follow the later timeline.
	reached := missing.Timeline
	fetchSegment := func(start wal.LSN) (name string, err error) {
		for timeline := branch.TimelineAt(start + size - 1); ; timeline = branch.Parent(timeline) {
			name = wal.SegmentName(timeline, start, missing.SegmentSize)
			err = d.fetch(ctx, missing.Command, name)
			if !missing.Final || !errors.Is(err, errNotArchived) || timeline <= reached {
				reached = timeline
				return name, err
			}
		}
	}

	for n := range postgresql.MaxRestoredSegments {
		start := missing.Position - missing.Position%size + wal.LSN(n)*size
		if missing.Until != 0 && start >= missing.Until {
			return n, nil
		}
		name, err := fetchSegment(start)
		if err != nil {
			return n, err
		}

		rejection := pgWAL.CheckRestored(d.restoredWAL(), name, missing.SegmentSize, control.systemID)
		isLast := false
		if rejection != nil && missing.Final {
			_, err := fetchSegment(start + size)
			isLast = errors.Is(err, errNotArchived)
		}
		switch {
		case rejection == nil, isLast && errors.Is(rejection, errPartialSegment):
			install := d.install
			if start < missing.Position && !d.hasFetchedContent(name) {
				install = d.replaceCurrentSegment
			}
			if err := install(name); err != nil {
				return n, err
			}
		case isLast && errors.Is(rejection, errLacksLocalWAL):
			return n, nil
		default:
			return n, fmt.Errorf("the archive's file %s is rejected: %w; repair it, or remove it to restore no further",
				name, rejection)
		}
	}
	return postgresql.MaxRestoredSegments, nil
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

// removeUnusedHistoryFiles removes the history files of timelines that are later than all of a stopped standby's WAL.
// PostgreSQL would take the last one as its target, and exit or never stream if that is foreign. The standby fetches
// those of its upstream again (protocol.md K21).
func (d *Dir) removeUnusedHistoryFiles(checkpointTimeline uint64) error {
	pgWAL := d.layout.wal()
	segments, err := pgWAL.Segments(0)
	if err != nil {
		return err
	}
	last := pgWAL.Path(wal.HistoryFileName(max(checkpointTimeline, segments.NewestTimeline())))

	entries, err := os.ReadDir(string(pgWAL))
	for _, e := range entries {
		if path := pgWAL.Path(e.Name()); filepath.Ext(path) == ".history" && path > last {
			d.log.Info("removing the history file of a timeline that has no WAL", zap.String("file", e.Name()))
			err = errors.Join(err, removeFile(path))
		}
	}
	return err
}

func (d *Dir) restoredWAL() WALDir { return WALDir(d.layout.wal().Path(restoredWALDir)) }

// fetch runs a restore_command that writes the file to restoredWAL.
func (d *Dir) fetch(ctx context.Context, command, name string) error {
	restored := d.restoredWAL()
	if err := errors.Join(os.MkdirAll(string(restored), 0o700), removeFile(restored.Path(name))); err != nil {
		return err
	}
	if err := d.runRestoreCommand(ctx, command, filepath.Join("pg_wal", restoredWALDir, name)); err != nil {
		return fmt.Errorf("restore_command for %s: %w", name, err)
	}
	if !exists(restored.Path(name)) {
		return errNotArchived // as for PostgreSQL
	}
	return atomicfile.SyncDir(restored.Path(name)) // that syncs a file too
}

// install moves a fetched file into pg_wal.
func (d *Dir) install(name string) error {
	if err := os.Rename(d.restoredWAL().Path(name), d.layout.wal().Path(name)); err != nil {
		return err
	}
	return d.completeInstall(name)
}

func (d *Dir) completeInstall(name string) error {
	return errors.Join(d.layout.markArchived(name), atomicfile.SyncDir(string(d.layout.wal())))
}

// hasFetchedContent reports whether the file in pg_wal equals the fetched one. A segment is fetched repeatedly while
// the archive lacks the rest of its last record.
func (d *Dir) hasFetchedContent(name string) bool {
	local, localErr := os.ReadFile(d.layout.wal().Path(name))
	fetched, err := os.ReadFile(d.restoredWAL().Path(name))
	return localErr == nil && err == nil && bytes.Equal(local, fetched)
}

// replaceCurrentSegment is install for the segment that is being sent. It terminates the WAL senders: they keep the old
// file open, and would send its zeros as soon as replay advances (protocol.md K21).
func (d *Dir) replaceCurrentSegment(name string) error {
	terminate := func(senders []int) {
		for _, pid := range senders {
			d.tracker.SignalChild(pid, unix.SIGTERM)
		}
	}

	senders := d.tracker.WALSenders() // beforehand, so that the signals follow the rename at once
	if err := os.Rename(d.restoredWAL().Path(name), d.layout.wal().Path(name)); err != nil {
		return err
	}
	terminate(senders)
	terminate(d.tracker.WALSenders()) // those that have connected meanwhile
	if len(senders) > 0 {
		d.log.Info("terminated the WAL senders of a restored segment", zap.String("file", name), zap.Ints("pids", senders))
	}
	return d.completeInstall(name)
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

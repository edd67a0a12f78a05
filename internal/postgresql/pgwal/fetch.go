package pgwal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

const (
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

// Fetcher fetches WAL from the archive for a standby, with the user's restore_command. Its methods must be called by
// one goroutine at a time.
type Fetcher struct {
	dataDir  string
	pgWAL    Dir
	offers   Offers
	programs *proc.Runner
	log      *zap.Logger
}

// NewFetcher returns the Fetcher of the data directory o.DataDir. It does no I/O.
func NewFetcher(o proc.Options, programs *proc.Runner) *Fetcher {
	return &Fetcher{
		dataDir:  o.DataDir,
		pgWAL:    Of(o.DataDir),
		offers:   OffersIn(o.DataDir),
		programs: programs,
		log:      o.WithDefaults().Log,
	}
}

// WithdrawWAL withdraws the offers of FetchWAL; see Offers.Withdraw.
func (f *Fetcher) WithdrawWAL() error { return f.offers.Withdraw() }

// FetchWAL offers a running standby the next segments that it lacks, at most postgresql.MaxFetchedSegments. Its
// recovery installs them with conf.FetchedWALCommand (protocol.md K26). FetchWAL stops at the first segment that is
// rejected, or that the archive doesn't have; a missing segment is not an error. The result is valid despite an error,
// and the caller must call WithdrawWAL in any case.
func (f *Fetcher) FetchWAL(
	ctx context.Context, missing postgresql.MissingWAL,
) (fetched postgresql.FetchedWAL, err error) {
	if err := f.WithdrawWAL(); err != nil {
		return fetched, err
	}

	timeline := missing.TargetTimeline
	var foreign error // reported at the end, because the earlier timelines can still be fetched
	if timeline == 0 {
		switch timeline, err = f.fetchHistoryFiles(ctx, missing); {
		case err == nil:
		case !errors.Is(err, errForeignHistory):
			return fetched, err
		case missing.Final:
			f.log.Warn("the promotion doesn't follow the last timeline of the archive", zap.Error(err))
		default:
			foreign = err
		}
	}

	offered, fetchErr := f.fetchSegments(ctx, missing, timeline)
	fetched.Segments = len(offered)
	fetched.End, err = f.lastOfferedRecordEnd(offered, missing.SegmentSize)
	return fetched, errors.Join(foreign, ignoreNotArchived(fetchErr), err)
}

// fetchHistoryFiles returns the last timeline that continues the standby's WAL, and fetches the history files up to
// that timeline. The error wraps errForeignHistory if the archive also has a later timeline that doesn't continue the
// standby's WAL.
func (f *Fetcher) fetchHistoryFiles(ctx context.Context, missing postgresql.MissingWAL) (last uint64, foreign error) {
	last = missing.Timeline
	var fetched []string
	for timeline := last + 1; timeline <= missing.Timeline+maxLaterTimelines; timeline++ {
		dir, name := f.pgWAL, wal.HistoryFileName(timeline)
		if !fileutil.Exists(dir.Path(name)) {
			if err := f.fetch(ctx, missing.Command, name); err != nil {
				return last, cmp.Or(ignoreNotArchived(err), foreign)
			}
			dir = f.offers.dir
			fetched = append(fetched, name)
		}
		if _, err := continuation(dir, timeline, missing); err != nil {
			foreign = fmt.Errorf("%w: %w", errForeignHistory, err)
			continue
		}

		// PostgreSQL looks for history files with consecutive numbers, and follows the last one that it finds
		// (findNewestTimeLine in timeline.c). So the foreign files in between must exist too. They are added after the
		// valid file, so that none of them is ever the last.
		for _, name := range slices.Backward(fetched) {
			if err := f.addHistoryFile(name); err != nil {
				return last, err
			}
		}
		last = timeline
		fetched, foreign = nil, nil
	}
	return last, foreign
}

// fetchSegments offers the segments of a timeline's history, and returns their names. Before a promotion, the last
// segment in the archive may be incomplete or outdated. The standby then uses the archived or the local version of that
// segment, whichever has more WAL.
func (f *Fetcher) fetchSegments(
	ctx context.Context, missing postgresql.MissingWAL, timeline uint64,
) (offered []string, err error) {
	pgWAL, size := f.pgWAL, wal.LSN(missing.SegmentSize)
	branch, err := continuation(pgWAL, timeline, missing)
	if err != nil {
		return nil, err
	}
	control, err := pgcontrol.Read(f.dataDir)
	if err != nil {
		return nil, err
	}

	// If the archive lacks a segment, PostgreSQL would fall back to an earlier timeline's version of it
	// (XLogFileReadAnyTLI in xlogrecovery.c). fetchSegment does so only before a promotion, because that version has
	// WAL past the fork. A standby that has replayed such WAL can no longer follow the later timeline.
	reached := missing.Timeline
	fetchSegment := func(start wal.LSN) (name string, err error) {
		for timeline := branch.TimelineAt(start + size - 1); ; timeline = branch.Parent(timeline) {
			name = wal.SegmentName(timeline, start, missing.SegmentSize)
			err = f.fetch(ctx, missing.Command, name)
			if !missing.Final || !errors.Is(err, errNotArchived) || timeline <= reached {
				reached = timeline
				return name, err
			}
		}
	}

	// If only a later segment can complete the standby's last record, that segment is fetched first: while the archive
	// lacks it, the earlier segments are useless.
	first := missing.Position - missing.Position%size
	isNeeded := func(start wal.LSN) bool { return missing.Until == 0 || start < missing.Until }
	end := pgWAL.incompleteRecordEnd(branch.TimelineAt(first+size-1), missing.Position, missing.SegmentSize)
	if awaited := end - end%size; awaited > first && isNeeded(awaited) && !missing.Final {
		if _, err := fetchSegment(awaited); err != nil {
			return nil, err
		}
	}

	for start := first; isNeeded(start) && len(offered) < postgresql.MaxFetchedSegments; start += size {
		name, err := fetchSegment(start)
		if err != nil {
			return offered, err
		}
		// The checksum is computed before CheckFetched runs. Any WAL that the standby receives after the check
		// therefore invalidates the offer.
		checksum, err := f.localChecksum(ctx, name)
		if err != nil {
			return offered, err
		}

		rejection := pgWAL.CheckFetched(f.offers.dir, name, missing.SegmentSize, control.SystemID)
		isLast := false
		if rejection != nil && missing.Final {
			_, err := fetchSegment(start + size)
			isLast = errors.Is(err, errNotArchived)
		}
		switch {
		case rejection == nil, isLast && errors.Is(rejection, errPartialSegment):
			if err := f.offers.add(name, checksum); err != nil {
				return offered, err
			}
			offered = append(offered, name)
		case isLast && errors.Is(rejection, errLacksLocalWAL):
			return offered, fileutil.RemoveFile(f.offers.dir.Path(name))
		default:
			err := fmt.Errorf("the archive's file %s is rejected: %w; repair it, or remove it to restore no further",
				name, rejection)
			return offered, errors.Join(err, fileutil.RemoveFile(f.offers.dir.Path(name)))
		}
	}
	return offered, nil
}

// continuation reads the history of a timeline, and returns an error unless that has all of the standby's WAL.
func continuation(dir Dir, timeline uint64, standby postgresql.MissingWAL) (wal.Branch, error) {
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

// RemoveUnusedHistoryFiles removes the history files of timelines that are later than all of a stopped standby's WAL.
// PostgreSQL would take the last of those timelines as its target. If that timeline belongs to another history, the
// server would exit or never stream. The standby fetches its upstream's history files again (protocol.md K26).
func RemoveUnusedHistoryFiles(pgWAL Dir, checkpointTimeline uint64, log *zap.Logger) error {
	segments, err := pgWAL.Segments(0)
	if err != nil {
		return err
	}
	last := pgWAL.Path(wal.HistoryFileName(max(checkpointTimeline, segments.NewestTimeline())))

	entries, err := os.ReadDir(string(pgWAL))
	for _, e := range entries {
		if path := pgWAL.Path(e.Name()); filepath.Ext(path) == ".history" && path > last {
			log.Info("removing the history file of a timeline that has no WAL", zap.String("file", e.Name()))
			err = errors.Join(err, fileutil.RemoveFile(path))
		}
	}
	return err
}

// fetch runs a restore_command that writes the file to the directory of the offers.
func (f *Fetcher) fetch(ctx context.Context, command, name string) error {
	fetched := f.offers.dir
	if err := os.MkdirAll(string(fetched), 0o700); err != nil {
		return err
	}
	if err := fileutil.RemoveFile(fetched.Path(name)); err != nil {
		return err
	}
	if err := f.runRestoreCommand(ctx, command, filepath.Join(conf.FetchedWALDir, name)); err != nil {
		return fmt.Errorf("restore_command for %s: %w", name, err)
	}
	if !fileutil.Exists(fetched.Path(name)) {
		return errNotArchived // as for PostgreSQL
	}
	return atomicfile.Sync(fetched.Path(name))
}

// addHistoryFile links a fetched history file into pg_wal. It fails if the WAL receiver has created that file
// meanwhile.
func (f *Fetcher) addHistoryFile(name string) error {
	if err := os.Link(f.offers.dir.Path(name), f.pgWAL.Path(name)); err != nil {
		return err
	}
	if err := markArchived(f.pgWAL, name); err != nil {
		return err
	}
	return atomicfile.Sync(string(f.pgWAL))
}

// runRestoreCommand runs a restore_command, and returns errNotArchived for an ordinary failure (RestoreArchivedFile in
// xlogarchive.c). It doesn't wait for a command that it has killed, because a process can't exit while a network file
// system hangs.
func (f *Fetcher) runRestoreCommand(ctx context.Context, command, path string) error {
	ctx, cancel := context.WithTimeout(ctx, restoreCommandTimeout)
	defer cancel()
	exited := make(chan error, 1)
	go func() { exited <- runWALCommand(ctx, f.programs, f.dataDir, command, path) }()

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

// localChecksum returns the checksum that conf.FetchedWALCommand would compute for a segment in pg_wal.
func (f *Fetcher) localChecksum(ctx context.Context, name string) (checksum string, err error) {
	c := proc.Shell(strings.ReplaceAll(conf.LocalChecksumCommand, "%f", name))
	c.Dir = f.dataDir
	c.OnLine = func(line string) { checksum = line }
	if err := f.programs.Run(ctx, c); err != nil {
		return "", fmt.Errorf("compute the checksum of pg_wal/%s: %w", name, err)
	}
	return checksum, nil
}

// lastOfferedRecordEnd returns the end of the last complete record that begins in one of the segments, or 0.
func (f *Fetcher) lastOfferedRecordEnd(offered []string, segmentSize uint64) (end wal.LSN, err error) {
	for _, name := range slices.Backward(offered) {
		timeline, start, err := wal.ParseSegmentName(name, segmentSize)
		if err != nil {
			return 0, err
		}
		reader, err := f.pgWAL.newReader(timeline, segmentSize)
		if err != nil {
			return 0, err
		}

		reader.dir = f.offers.dir
		err = reader.scan(start, func(position wal.LSN) bool {
			end = position
			return true
		})
		if end != 0 || err != nil {
			return end, err
		}
	}
	return 0, nil
}

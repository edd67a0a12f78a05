package walrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"stolon/internal/postgresql/wal"
	"stolon/internal/postgresql/waldir"
)

// maxProbes bounds ProbeTimelines, in case the command succeeds for every file.
const maxProbes = 1000

// ProbeTimelines asks the archive for the history files from that of a timeline on, and records the first that it
// lacks. The record never decreases, because most commands report an unreachable archive like a missing file.
func (a Archive) ProbeTimelines(ctx context.Context, first uint64) error {
	// The archive is never asked to remove anything, whatever the command does with %r.
	a.restartPoint = cmp.Or(a.restartPoint, "000000000000000000000000")
	target := filepath.Join("pg_wal", "stolon_restore_probe."+strconv.Itoa(os.Getpid()))

	for timeline := first; timeline < first+maxProbes; timeline++ {
		err := a.run(ctx, wal.HistoryFileName(timeline), target)
		delivered := os.Remove(filepath.Join(a.DataDir, target)) == nil
		if errors.Is(err, errNotArchived) || (err == nil && !delivered) {
			if timeline <= a.FreeTimeline(0) {
				return nil
			}
			return os.WriteFile(a.path(timelineFile), []byte(strconv.FormatUint(timeline, 10)), 0o600)
		}
		if err != nil {
			return err
		}
	}
	return fmt.Errorf("restore_command delivers more than %d history files", maxProbes)
}

// FreeTimeline returns the first timeline after current that is beyond all that probes have found in the archive.
func (a Archive) FreeTimeline(current uint64) uint64 {
	text, _ := os.ReadFile(a.path(timelineFile))           // no probe may have succeeded
	recorded, _ := strconv.ParseUint(string(text), 10, 32) // and then this is 0
	return max(current+1, recorded)
}

// SkipTimelines makes a promotion from the current timeline create next, by creating empty history files for the
// numbers in between. Standbys request those from the new primary, and follow none, because they have no parent.
func (a Archive) SkipTimelines(current, next uint64) error {
	for timeline := current + 1; timeline < next; timeline++ {
		if name := wal.HistoryFileName(timeline); !a.has(name) {
			if err := os.WriteFile(a.path(name), nil, 0o600); err != nil {
				return err
			}
		}
	}
	return nil
}

// excludeSkippedTimelines marks the empty history files of SkipTimelines as archived. With archive_mode = always a WAL
// receiver marks them as ready, and an archive_library would fail forever on the archive's file of the same name. An
// archive_command never gets them (conf.GuardArchiveCommand).
func (a Archive) excludeSkippedTimelines() error {
	dir := waldir.Of(a.DataDir)
	statuses, err := dir.ArchiveStatuses()
	if err != nil {
		return err
	}

	for name, status := range statuses {
		if status != wal.Ready || filepath.Ext(name) != ".history" {
			continue
		}
		if info, err := os.Stat(dir.Path(name)); err != nil || info.Size() > 0 {
			continue
		}
		prefix := filepath.Join(dir.StatusDir(), name) + "."
		err := os.Rename(prefix+string(wal.Ready), prefix+string(wal.Done))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// releaseTimelines undoes a SkipTimelines that no promotion has followed. PostgreSQL would not start if the history of
// the latest timeline were empty.
func (a Archive) releaseTimelines() error {
	entries, err := os.ReadDir(a.path(""))
	if errors.Is(err, os.ErrNotExist) {
		return nil // PostgreSQL reports that
	}
	if err != nil {
		return err
	}

	for _, entry := range slices.Backward(entries) {
		if filepath.Ext(entry.Name()) != ".history" {
			continue
		}
		if info, err := entry.Info(); err != nil || info.Size() > 0 {
			return err
		}
		if err := os.Remove(a.path(entry.Name())); err != nil {
			return err
		}
	}
	return nil
}

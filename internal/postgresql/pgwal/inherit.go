package pgwal

import (
	"cmp"
	"context"
	"os"
	"slices"

	"stolon/internal/atomicfile"
	"stolon/internal/cluster"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/wal"
)

// Inherit copies into the backlog the files of earlier timelines that were complete only after from. With archive_mode
// on, a standby marks each received file as archived, although its primary may have failed before it archived it
// (XLogWalRcvClose in walreceiver.c). own is the history of the instance, which may be running.
func (b *Backlog) Inherit(ctx context.Context, clusterUID string, own wal.Branch, from wal.LSN) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	entries, err := b.pgWAL.Entries()
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Status != wal.Done || !isInherited(e.File, own, from) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := b.inheritFile(clusterUID, e, own); err != nil {
			return err
		}
	}
	return nil
}

func isInherited(f wal.File, own wal.Branch, from wal.LSN) bool {
	i := slices.IndexFunc(own.History, func(h cluster.TimelineHistory) bool { return h.TimelineID == f.Timeline })
	switch {
	case i < 0:
		return false
	case f.Kind == wal.TimelineHistory: // a restore finds no later timeline without it
		return i > 0 && own.History[i-1].SwitchPoint >= from
	default:
		return f.Kind == wal.Segment && f.End > from && own.Contains(f)
	}
}

func (b *Backlog) inheritFile(clusterUID string, e wal.Entry, own wal.Branch) error {
	if e.Kind == wal.Segment && mayLackPadding(e, own) {
		if kept, err := b.keepPadded(clusterUID, e.File); kept || err != nil {
			return err
		}
	}

	content, err := os.ReadFile(b.pgWAL.Path(e.Name))
	if err != nil || (e.Kind == wal.Segment && !hasOwnAddress(b.pgWAL, e.File)) { // it may be recycled during the read
		return fileutil.IgnoreNotExist(err)
	}
	if err := b.add(clusterUID, e.File, content); err != nil {
		return err
	}
	return atomicfile.Sync(string(b.dir(clusterUID)))
}

// FirstUnarchived returns the beginning of the first segment that the backlog or the primary has yet to archive.
func (b *Backlog) FirstUnarchived(clusterUID string, own wal.Branch) (wal.LSN, error) {
	entries, err := b.entries.Get(b.pgWAL, b.pgWAL.Entries)
	if err != nil {
		return 0, err
	}
	names, err := b.List(clusterUID)

	var starts []wal.LSN
	var size uint64
	for _, e := range entries {
		if e.Kind != wal.Segment {
			continue
		}
		size = uint64(e.End - e.Start)
		isIncomplete := e.Status == "" && e.Timeline == own.Timeline && e.End > own.Position
		if isIncomplete || e.Status == wal.Ready {
			starts = append(starts, e.Start)
		}
	}
	if len(starts) == 0 { // PostgreSQL has not created the next segment yet
		starts = append(starts, own.Position)
	}
	for _, name := range names {
		if _, start, parseErr := wal.ParseSegmentName(name, cmp.Or(size, cluster.DefaultSegmentSize)); parseErr == nil {
			starts = append(starts, start)
		}
	}
	return slices.Min(starts), err
}

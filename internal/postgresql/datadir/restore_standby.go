package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/wal"
)

// CheckRestore returns an error if a restore command could overwrite the tablespaces of data that must
// be kept. Unlike pg_basebackup, it can't be given other locations. tablespaces are those of the
// source, and inPlace reports that the current data need not be kept.
func (d *Dir) CheckRestore(tablespaces []string, inPlace bool) error {
	asides, err := d.layout.asides()
	if err != nil {
		return err
	}
	var kept []string
	for _, name := range asides {
		kept = append(kept, d.layout.sibling(name))
	}
	if !inPlace {
		kept = append(kept, d.Path())
	}

	for _, dir := range kept {
		links, err := os.ReadDir(filepath.Join(dir, "pg_tblspc"))
		if ignoreNotExist(err) != nil {
			return err
		}
		if len(links) > 0 {
			return fmt.Errorf("it could overwrite the tablespaces of %s, which must be kept", dir)
		}
	}
	for _, location := range tablespaces {
		other, err := d.external.otherUser(location)
		if err != nil {
			return err
		}
		if other != "" {
			return fmt.Errorf("it could overwrite the tablespace %s of the running server %s", location, other)
		}
	}
	return nil
}

// RestoreStandby runs a restore command like Restore, but over the content of the data directory,
// which is lost. The result is a standby's data with the backup ID id. Until then, and after an error,
// the directory is DataDirStatus.Incomplete. The instance must be stopped.
//
// A command that fails on existing files, or leaves some of them in place, is run again on an empty
// directory.
func (d *Dir) RestoreStandby(ctx context.Context, command, id string, progress func(string)) error {
	if err := d.requireStopped("restore"); err != nil {
		return err
	}
	if err := errors.Join(d.tracker.TerminateOrphans(ctx), d.external.removeInterrupted(ctx)); err != nil {
		return err
	}
	if err := errors.Join(d.layout.markIncomplete(), atomicfile.SyncDir(d.layout.parent())); err != nil {
		return err
	}

	restored := false
	if requireEmpty(d.Path()) != nil {
		err := d.restoreInPlace(ctx, command, progress)
		if ctx.Err() != nil {
			return ctx.Err() // the next attempt reuses what has been restored
		}
		if restored = err == nil; !restored {
			d.log.Warn("the restore over the old data failed, repeating it in an empty directory", zap.Error(err))
		}
	}
	if !restored {
		if err := d.restoreIntoEmpty(ctx, command, progress); err != nil {
			return err
		}
	}

	if err := errors.Join(d.external.checkNotShared(), d.external.moveWAL(ctx)); err != nil {
		return err
	}
	if err := sealStandby(d.Path(), id); err != nil {
		return err
	}
	return d.layout.markComplete()
}

// restoreInPlace fails unless the command removes the files that the backup doesn't have. PostgreSQL
// would read a leftover segment or visibility map as part of its relation.
func (d *Dir) restoreInPlace(ctx context.Context, command string, progress func(string)) error {
	if err := errors.Join(discardSavedWAL(ctx, d.layout), d.external.removeWAL(ctx)); err != nil {
		return err
	}
	if err := writeFile(d.layout.path(staleMarker), ""); err != nil {
		return err
	}
	if err := d.runRestore(ctx, command, progress); err != nil {
		return err
	}
	if exists(d.layout.path(staleMarker)) {
		return errors.New("the command doesn't remove the files that are not in the backup")
	}
	return nil
}

func (d *Dir) restoreIntoEmpty(ctx context.Context, command string, progress func(string)) error {
	if err := d.external.removeDataDir(ctx, d.Path()); err != nil {
		return err
	}
	if err := d.layout.markIncomplete(); err != nil {
		return err
	}
	return d.runRestore(ctx, command, progress)
}

// removeWAL removes pg_wal, and the directory to which it links if the keeper has created that.
func (e externalDirs) removeWAL(ctx context.Context) error {
	link := e.layout.path("pg_wal")
	target, err := os.Readlink(link)
	if err != nil {
		return removeAll(ctx, link)
	}
	if err := os.Remove(link); err != nil {
		return err
	}
	if filepath.Dir(target) != e.walParent || !isManaged(target) {
		return nil
	}
	return e.removeExternal(ctx, target, time.Time{})
}

// moveWAL moves a restored pg_wal below Options.WALDir, if that is set. PostgreSQL syncs the files
// before it recovers.
func (e externalDirs) moveWAL(ctx context.Context) error {
	link := e.layout.path("pg_wal")
	if _, err := os.Readlink(link); err == nil || e.walParent == "" {
		return nil
	}
	dir, err := createManagedDir(e.walParent)
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, os.DirFS(link)); err != nil {
		return errors.Join(err, removeAll(ctx, dir))
	}
	if err := removeAll(ctx, link); err != nil {
		return err
	}
	return os.Symlink(dir, link)
}

// LastWrittenSegment returns the start of the WAL segment that was modified last, or 0 if there is
// none. It shows how far a recovery has fetched WAL, even before the instance accepts connections.
func (d *Dir) LastWrittenSegment() (wal.LSN, error) {
	dir := d.layout.wal()
	segments, err := dir.Segments(0)
	if err != nil {
		return 0, err
	}

	var last os.FileInfo
	for _, name := range slices.Backward(segments.Names) {
		info, err := os.Stat(dir.Path(name))
		if err != nil {
			continue // it has just been recycled
		}
		if last == nil || info.ModTime().After(last.ModTime()) {
			last = info
		}
	}
	if last == nil {
		return 0, nil
	}
	size, err := dir.SegmentSize(last.Name())
	if err != nil || size == 0 {
		return 0, ignoreNotExist(err)
	}
	_, start, err := wal.ParseSegmentName(last.Name(), size)
	return start, err
}

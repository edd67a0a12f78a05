package external

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

// RemoveDataDir removes a data directory together with its external directories. It first renames
// the directory, so that what is left after an interruption is never mistaken for data.
func (e Dirs) RemoveDataDir(ctx context.Context, dir string) error {
	renamed := dir + layout.RemovedSuffix
	if err := e.FinishRemoval(ctx, renamed); err != nil { // left by an interrupted attempt
		return err
	}
	if err := os.Rename(dir, renamed); err != nil {
		return fileutil.IgnoreNotExist(err)
	}
	return e.FinishRemoval(ctx, renamed)
}

// FinishRemoval removes a directory that RemoveDataDir has renamed.
func (e Dirs) FinishRemoval(ctx context.Context, renamed string) error {
	if !fileutil.Exists(renamed) {
		return nil
	}
	// Otherwise a power failure could undo the renaming, but not the removals on other volumes.
	if err := atomicfile.Sync(filepath.Dir(renamed)); err != nil {
		return err
	}
	// The second removal doesn't depend on the first: an external directory that resists must not fail every retry.
	return errors.Join(e.removeLinked(ctx, renamed), fileutil.RemoveAll(ctx, renamed))
}

// RemoveInterrupted removes the remains of an interrupted base backup and of interrupted removals.
func (e Dirs) RemoveInterrupted(ctx context.Context) error {
	if err := e.RemoveDataDir(ctx, e.layout.BackupDir()); err != nil {
		return err
	}
	if err := e.removeListed(ctx); err != nil {
		return err
	}

	entries, err := os.ReadDir(e.layout.Parent())
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name, renamed := strings.CutSuffix(entry.Name(), layout.RemovedSuffix)
		if renamed && (name == filepath.Base(e.layout.DataDir) || e.layout.AsideNumber(name) > 0) {
			err = errors.Join(err, e.FinishRemoval(ctx, e.layout.Sibling(entry.Name())))
		}
	}
	return err
}

// removeListed removes the external directories of an interrupted base backup.
func (e Dirs) removeListed(ctx context.Context) error {
	list, err := os.ReadFile(e.layout.ExternalList())
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}
	for dir := range strings.SplitSeq(string(list), "\n") {
		if err := e.removeExternal(ctx, dir, time.Time{}); err != nil {
			return err
		}
	}
	return fileutil.RemoveFile(e.layout.ExternalList())
}

// removeLinked removes the external directories of a data directory that is being removed.
//
// A pg_wal link that the keeper didn't create is not followed. The links to tablespaces may have been copied with the
// data: in a restored backup, they can lead to the tablespaces of the original server, or to the backup's copies of
// them. A file that is older than the data directory can't have been created for that directory, so it is kept.
func (e Dirs) removeLinked(ctx context.Context, dataDir string) error {
	created, _, err := fileutil.FileTimes(dataDir)
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}
	walTarget, _ := os.Readlink(filepath.Join(dataDir, "pg_wal")) // empty if it is not a link
	linked, err := LinkedDirs(dataDir)
	if err != nil {
		return err
	}

	for _, dir := range linked {
		isOurWALDir := filepath.Dir(dir) == e.walParent && isManaged(dir)
		if dir == walTarget && !isOurWALDir {
			continue
		}
		if err := e.removeExternal(ctx, dir, created); err != nil {
			return fmt.Errorf("remove %s: %w", dir, err)
		}
	}
	return nil
}

// removeExternal removes PostgreSQL's files from an external directory, unless the directory is in use. Files that were
// created before since are kept; if since is zero, no file is kept.
func (e Dirs) removeExternal(ctx context.Context, dir string, since time.Time) error {
	if inUse, err := e.mayBeInUse(dir); inUse || err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	isOld := func(entry fs.DirEntry) bool { return e.mayPredate(filepath.Join(dir, entry.Name()), since) }

	if isManaged(dir) {
		if slices.ContainsFunc(entries, isOld) {
			return nil
		}
		return errors.Join(err, fileutil.RemoveAll(ctx, dir))
	}

	// In a user's tablespace directory, only the subdirectory for this major version belongs to the data. The other
	// subdirectories belong to another cluster, or are what pg_upgrade has left for a rollback.
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "PG_") {
			continue
		}
		major, _, versionErr := e.programs.Version(ctx)
		if versionErr != nil {
			return errors.Join(err, versionErr)
		}
		if strings.HasPrefix(entry.Name(), fmt.Sprintf("PG_%d_", major)) && !isOld(entry) {
			files := filepath.Join(dir, entry.Name())
			err = errors.Join(err, fileutil.RemoveAll(ctx, files), RemoveMarkerIfDropped(Tablespace{Files: files}))
		}
	}
	return err
}

// mayBeInUse reports whether one of this keeper's data directories, or another server, may use dir.
func (e Dirs) mayBeInUse(dir string) (bool, error) {
	asides, err := e.layout.Asides()
	if err != nil {
		return true, err
	}
	dataDirs := []string{e.layout.DataDir, e.layout.BackupDir(), e.layout.OldVersionDir()}
	for _, name := range asides {
		dataDirs = append(dataDirs, e.layout.Sibling(name))
	}

	for _, dataDir := range dataDirs {
		linked, err := LinkedDirs(dataDir)
		if err != nil {
			e.log.Warn("keeping an external directory: cannot read the links of a data directory that may use it",
				zap.String("directory", dir), zap.Error(err))
			return true, nil
		}
		if slices.Contains(linked, dir) {
			return true, nil
		}
	}

	other, err := e.OtherUser(dir)
	if other == "" && err == nil {
		return false, nil
	}
	e.log.Warn("keeping an external directory of old data: another PostgreSQL uses it",
		zap.String("path", dir), zap.String("dataDirectory", other), zap.Error(err))
	return true, err
}

// mayPredate reports whether a file may have been created before since. If the file system has no
// creation times, the time of the last status change is used.
func (e Dirs) mayPredate(path string, since time.Time) bool {
	if since.IsZero() {
		return false
	}
	created, changed, err := fileutil.FileTimes(path)
	if created.IsZero() {
		created = changed
	}
	if err == nil && !created.Before(since) {
		return false
	}
	e.log.Warn("keeping an external directory of old data: it is older than the data, "+
		"so it may belong to another server or a backup", zap.String("path", path), zap.Error(err))
	return true
}

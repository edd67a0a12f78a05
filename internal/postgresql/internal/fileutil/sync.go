package fileutil

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
)

// concurrentSyncs is how many files are flushed at a time. They share the journal commits and the disk's cache flushes.
const concurrentSyncs = 16

// SyncTree makes a directory durable, with its path and with all that is below it. dir may be a symbolic link, but the
// links below it are not followed.
func SyncTree(ctx context.Context, dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return ignoreUnflushable(err)
	}

	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentSyncs)
	walkErr := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return ignoreUnflushable(err)
		}
		if e.IsDir() || e.Type().IsRegular() {
			group.Go(func() error { return ignoreUnflushable(atomicfile.Sync(path)) })
		}
		return groupCtx.Err()
	})
	if err := cmp.Or(group.Wait(), walkErr); err != nil {
		return err
	}
	return SyncParents(dir)
}

// SyncParents makes the path to dir durable, as far as it lies on the file system of dir.
func SyncParents(dir string) error {
	dir, device := Locate(dir)
	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		if _, parentDevice := Locate(parent); parentDevice != device {
			break
		}
		if err := ignoreUnflushable(atomicfile.Sync(parent)); err != nil {
			return err
		}
	}
	return nil
}

// WriteDurably is like WriteFile, but the change is durable when it returns.
func WriteDurably(path, content string) error {
	return atomicfile.Dir(filepath.Dir(path)).Save(filepath.Base(path), []byte(content))
}

// ignoreUnflushable ignores a file that is gone, that belongs to another user, such as lost+found, or whose file system
// has no fsync.
func ignoreUnflushable(err error) error {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EINVAL) {
		return nil
	}
	return IgnoreNotExist(err)
}

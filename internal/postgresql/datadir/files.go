package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
)

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// readOptional returns the content of a file, or "" if it doesn't exist.
func readOptional(path string) (string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// writeFile replaces a file atomically. The change is durable once its directory is synced.
func writeFile(path, content string) error {
	return atomicfile.Replace(filepath.Dir(path), filepath.Base(path), content)
}

// copySmallFile copies a file atomically. The error wraps fs.ErrNotExist if from doesn't exist.
func copySmallFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return writeFile(to, string(text))
}

// ignoreNotExist returns nil instead of an error that wraps fs.ErrNotExist.
func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// removeFile removes a file if it exists.
func removeFile(path string) error { return ignoreNotExist(os.Remove(path)) }

// removeAll is like os.RemoveAll, but stops when ctx ends.
func removeAll(ctx context.Context, dir string) error {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if e.IsDir() {
			return nil
		}
		return os.Remove(path)
	})
	if ignoreNotExist(err) != nil {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	return os.RemoveAll(dir)
}

// requireEmpty returns an error unless a directory is missing or empty.
func requireEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return ignoreNotExist(err)
	}
	if len(entries) > 0 {
		return fmt.Errorf("%s is not empty", dir)
	}
	return nil
}

// requireMovable returns an error if dir is a mount point, which can't be renamed or replaced.
func requireMovable(dir string) error {
	var own, parent unix.Stat_t
	err := unix.Stat(dir, &own)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, unix.Stat(filepath.Dir(dir), &parent)); err != nil {
		return fmt.Errorf("stat %s: %w", dir, err)
	}
	if own.Dev != parent.Dev {
		return fmt.Errorf("%s is a mount point, so it cannot be replaced: "+
			"mount the file system at %s, and move its content to %s", dir, filepath.Dir(dir), dir)
	}
	return nil
}

// directoryID distinguishes a directory from any that replaces it. File systems reuse inode numbers
// quickly, so it includes the creation time, which a few of them (some NFS servers) don't provide.
func directoryID(dir string) (string, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return "", fmt.Errorf("stat %s: %w", dir, err)
	}
	return fmt.Sprintf("%d %d.%09d", st.Ino, st.Btime.Sec, st.Btime.Nsec), nil
}

// fileTimes returns the creation time of a file, which is zero if the file system doesn't provide
// it, and the time of its last status change.
func fileTimes(path string) (created, changed time.Time, err error) {
	var st unix.Statx_t
	err = unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME|unix.STATX_CTIME, &st)
	if err != nil {
		return created, changed, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	if st.Mask&unix.STATX_BTIME != 0 {
		created = time.Unix(st.Btime.Sec, int64(st.Btime.Nsec))
	}
	return created, time.Unix(st.Ctime.Sec, int64(st.Ctime.Nsec)), nil
}

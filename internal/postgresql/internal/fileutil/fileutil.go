// Package fileutil has the file operations that the packages below postgresql share.
package fileutil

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

// Exists reports whether a file or a symbolic link exists, even if the link has no target.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// ReadOptional returns the content of a file, or "" if it doesn't exist.
func ReadOptional(path string) (string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// WriteFile replaces a file atomically. The change is durable once its directory is synced.
func WriteFile(path, content string) error {
	return atomicfile.Replace(filepath.Dir(path), filepath.Base(path), content)
}

// CopySmallFile copies a file atomically and durably. The error wraps fs.ErrNotExist if from doesn't exist.
func CopySmallFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return WriteDurably(to, string(text))
}

// IgnoreNotExist returns nil instead of an error that wraps fs.ErrNotExist.
func IgnoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// RemoveFile removes a file if it exists.
func RemoveFile(path string) error { return IgnoreNotExist(os.Remove(path)) }

// RemoveAll is like os.RemoveAll, but stops when ctx ends.
func RemoveAll(ctx context.Context, dir string) error {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if e.IsDir() {
			return nil
		}
		return os.Remove(path)
	})
	if IgnoreNotExist(err) != nil {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	return os.RemoveAll(dir)
}

// RequireEmpty returns an error unless a directory is missing or empty.
func RequireEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return IgnoreNotExist(err)
	}
	if len(entries) > 0 {
		return fmt.Errorf("%s is not empty", dir)
	}
	return nil
}

// RequireMovable returns an error if dir is a mount point, which can't be renamed or replaced.
func RequireMovable(dir string) error {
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

// DirectoryID returns a value that distinguishes a directory from one that later replaces it. File systems reuse inode
// numbers quickly, so the value includes the creation time. A few file systems, such as some NFS servers, don't provide
// that time.
func DirectoryID(dir string) (string, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return "", fmt.Errorf("stat %s: %w", dir, err)
	}
	return fmt.Sprintf("%d %d.%09d", st.Ino, st.Btime.Sec, st.Btime.Nsec), nil
}

// FileTimes returns the creation time of a file, which is zero if the file system doesn't provide
// it, and the time of its last status change.
func FileTimes(path string) (created, changed time.Time, err error) {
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

// Locate returns the longest part of an absolute path that exists, and its device.
func Locate(path string) (existing string, device uint64) {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil && path != "/" {
		path = filepath.Dir(path)
	}
	return path, st.Dev
}

// DiskUsage returns the bytes allocated to the files below dir, without following symbolic links.
// Unreadable files count as empty: they may be the very reason why the data is being replaced.
func DiskUsage(ctx context.Context, dir string) (uint64, error) {
	const blockSize = 512
	var total uint64
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err == nil && e.Type().IsRegular() && unix.Lstat(path, &st) == nil {
			total += uint64(st.Blocks) * blockSize
		}
		return ctx.Err()
	})
	if err != nil {
		return 0, fmt.Errorf("size of %s: %w", dir, err)
	}
	return total, nil
}

package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/pgwal"
)

// MeasureDisks measures the free space of each file system that the instance uses, and the time that it takes to write
// and fsync a block. The block is written to an unnamed temporary file. begin is called before each call that may wait
// for a disk, with the path that it concerns: before the test write with the counter of the device, and otherwise with
// nil.
//
// A hung disk blocks the call indefinitely, so the caller must run it in a goroutine of its own. The failure of a disk
// is reported in its Disk; the error reports all other failures.
func (r *Reader) MeasureDisks(begin func(path string, written postgresql.WriteCounter)) ([]postgresql.Disk, error) {
	begin(r.Path(), nil)
	var disks []postgresql.Disk
	var errs []error
	seen := map[uint64]int{} // the index in disks, by device
	for _, dir := range storageDirs(r.layout) {
		location := locationOf(dir.path)
		begin(location, nil)
		var file unix.Stat_t
		var usage unix.Statfs_t
		path, err := filepath.EvalSymlinks(dir.path)
		if err == nil {
			err = errors.Join(unix.Stat(path, &file), unix.Statfs(path, &usage))
		}

		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case classifyWriteError(err) == cluster.DiskFailing:
			// XFS fails even these calls once it has shut down, and so does NFS with a stale handle.
			contains := func(d postgresql.Disk) bool { return d.Err != nil && strings.HasPrefix(location, d.Path+"/") }
			if !slices.ContainsFunc(disks, contains) {
				disks = append(disks, postgresql.Disk{
					Path: location, Use: dir.use, WriteFailure: cluster.DiskFailing, Err: err,
				})
			}
			continue
		case err != nil:
			errs = append(errs, fmt.Errorf("free space of %s: %w", dir.path, err))
			continue
		}

		var tablespaces []string
		if dir.use == postgresql.HoldsTablespace {
			tablespaces = []string{filepath.Base(dir.path)}
		}
		holdsWAL := dir.path == string(r.pgWAL)
		if i, isSeen := seen[file.Dev]; isSeen {
			disks[i].HoldsWAL = disks[i].HoldsWAL || holdsWAL
			disks[i].Tablespaces = append(disks[i].Tablespaces, tablespaces...)
			continue
		}
		seen[file.Dev] = len(disks)

		begin(path, func() postgresql.DeviceWrites {
			return postgresql.DeviceWrites{Bytes: fileutil.BytesWritten(file.Dev), Limit: fileutil.WriteLimit(file.Dev)}
		})
		blockSize := uint64(usage.Bsize)
		disk := postgresql.Disk{
			Path: path, Free: usage.Bavail * blockSize, Total: usage.Blocks * blockSize,
			FreeInodes: usage.Ffree, Inodes: usage.Files,
			Use: dir.use,
		}
		disk.Tablespaces = tablespaces
		disk.HoldsWAL = holdsWAL
		disk.Fsync, err = timeFsync(path)
		if disk.WriteFailure = classifyWriteError(err); disk.WriteFailure != "" {
			disk.Err = err
		} else if err != nil {
			errs = append(errs, fmt.Errorf("write to %s: %w", path, err))
		}
		disks = append(disks, disk)
	}
	return disks, errors.Join(errs...)
}

// locationOf returns the target of a link such as those in pg_tblspc, or else the path itself. It doesn't touch the
// disk of the target.
func locationOf(path string) string {
	if target, err := os.Readlink(path); err == nil && filepath.IsAbs(target) {
		return filepath.Clean(target)
	}
	return path
}

// storageDir is a directory to which the server writes.
type storageDir struct {
	path string
	use  postgresql.DiskUse
}

// storageDirs returns the data directory, or its parent if it is missing, pg_wal, the tablespaces and the directory of
// the log, in that order.
func storageDirs(l layout.Layout) []storageDir {
	dirs := []storageDir{{l.DataDir, postgresql.HoldsData}, {string(pgwal.Of(l.DataDir)), postgresql.HoldsData}}
	if _, err := os.Stat(l.DataDir); errors.Is(err, fs.ErrNotExist) {
		dirs[0].path = l.Parent()
	}
	tablespaces, _ := filepath.Glob(l.Path("pg_tblspc/*")) // fails only for a "[" in the path
	for _, path := range tablespaces {
		dirs = append(dirs, storageDir{path, postgresql.HoldsTablespace})
	}

	logs, _ := os.ReadFile(l.Path("current_logfiles")) // it exists only with logging_collector
	line, _, _ := strings.Cut(string(logs), "\n")
	if _, file, found := strings.Cut(line, " "); found {
		if !filepath.IsAbs(file) {
			file = l.Path(file)
		}
		dirs = append(dirs, storageDir{filepath.Dir(file), postgresql.HoldsLog})
	}
	return dirs
}

// timeFsync returns how long it takes to write a new block in dir and fsync it.
func timeFsync(dir string) (time.Duration, error) {
	start := time.Now()
	f, err := createUnnamed(dir)
	if err != nil {
		return 0, err
	}
	_, err = f.Write(make([]byte, 4096))
	err = errors.Join(err, f.Sync())
	elapsed := time.Since(start)
	return elapsed, errors.Join(err, f.Close())
}

// createUnnamed creates a file in dir that has no name, and so disappears when it is closed.
func createUnnamed(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err == nil {
		return os.NewFile(uintptr(fd), dir), nil
	}
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EISDIR) {
		return nil, err
	}

	// NFS, for example, has no O_TMPFILE. pg_basebackup and pg_rewind skip files with this prefix (sendDir in
	// basebackup.c, check_file_excluded in pg_rewind/filemap.c).
	f, err := os.CreateTemp(dir, "pgsql_tmp_stolon_")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// classifyWriteError returns the state of a disk on which a write returned err. It returns "" for nil
// and for errors that have nothing to do with the disk.
func classifyWriteError(err error) cluster.DiskState {
	isAny := func(errnos ...error) bool {
		return slices.ContainsFunc(errnos, func(errno error) bool { return errors.Is(err, errno) })
	}
	switch {
	case isAny(unix.ENOSPC, unix.EDQUOT):
		return cluster.DiskFull
	case isAny(unix.EIO, unix.EROFS, unix.ENXIO, unix.ENODEV, unix.ESTALE, unix.EUCLEAN, unix.EBADMSG, unix.EREMOTEIO):
		return cluster.DiskFailing
	}
	return ""
}

// SpaceAt returns the free space on the file system of path, and how much of that file system the data uses. sizes is
// nil, or the result of client.Client.PeerSizes, from which Space.Needed is computed.
func (r *Reader) SpaceAt(ctx context.Context, path string, sizes map[string]uint64) (postgresql.Space, error) {
	path, device := fileutil.Locate(path)
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return postgresql.Space{}, fmt.Errorf("free space of %s: %w", path, err)
	}
	s := postgresql.Space{Path: path, Free: st.Bavail * uint64(st.Bsize)}

	for location, size := range sizes {
		if _, other := fileutil.Locate(cmp.Or(location, r.layout.Parent())); other == device {
			s.Needed += size
		}
	}
	old, _ := fs.Glob(os.DirFS(r.Path()), "pg_tblspc/*/PG_*") // the pattern is valid
	for _, name := range append(old, ".") {
		if _, other := fileutil.Locate(r.layout.Path(name)); other == device {
			size, err := fileutil.DiskUsage(ctx, r.layout.Path(name))
			if err != nil {
				return s, err
			}
			s.Current += size
		}
	}
	return s, nil
}

// AsideSize returns the bytes that a directory that was set aside takes, without its external directories.
func (r *Reader) AsideSize(ctx context.Context, name string) (uint64, error) {
	return fileutil.DiskUsage(ctx, r.layout.Sibling(name))
}

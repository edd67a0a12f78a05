package postgresql

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
)

// Disk is a file system that holds the instance's data, its WAL or a tablespace, as it was
// measured.
type Disk struct {
	cluster.Volume
	// Refuses is DiskFails or DiskFull when it took no write, with Err; "" when it did.
	WriteFailure cluster.DiskState
	Err          error
}

// MeasureDisks writes a block to each disk of the instance and waits until it is stored.
// begin is told which disk is next. A disk that hangs keeps the caller waiting for as long
// as it does, and nothing ends that, so only a goroutine that is not needed otherwise calls
// this. The error reports which disks could not be measured for a reason of another kind.
func (i *Instance) MeasureDisks(begin func(path string)) ([]Disk, error) {
	begin(i.o.DataDir)
	var out []Disk
	var errs []error
	seen := map[uint64]bool{}
	for _, dir := range i.directories() {
		path, err := filepath.EvalSymlinks(dir)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		var file unix.Stat_t
		var fs unix.Statfs_t
		if err = errors.Join(err, unix.Stat(path, &file), unix.Statfs(path, &fs)); err != nil {
			errs = append(errs, fmt.Errorf("free space of %s: %w", dir, err))
			continue
		}
		if seen[file.Dev] {
			continue
		}
		seen[file.Dev] = true
		begin(path)
		d := Disk{Volume: cluster.Volume{Path: path, Free: fs.Bavail * uint64(fs.Bsize), Total: fs.Blocks * uint64(fs.Bsize)}}
		if d.Fsync, d.Err = storeBlock(path); d.Err != nil {
			if d.WriteFailure = refusal(d.Err); d.WriteFailure == "" {
				errs = append(errs, fmt.Errorf("write to %s: %w", path, d.Err))
				d.Err = nil
			}
		}
		out = append(out, d)
	}
	return out, errors.Join(errs...)
}

// directories are those that hold the instance's data, as far as they are there.
func (i *Instance) directories() []string {
	out := []string{i.o.DataDir, i.walDir()}
	if _, err := os.Stat(i.o.DataDir); err != nil {
		out[0] = filepath.Dir(i.o.DataDir)
	}
	spaces, err := filepath.Glob(filepath.Join(i.o.DataDir, "pg_tblspc", "*"))
	if err != nil { // the pattern is wrong, as with "[" in the path
		return out
	}
	return append(out, spaces...)
}

// storeBlock returns how long it took until a new block was stored in dir.
func storeBlock(dir string) (time.Duration, error) {
	began := time.Now()
	f, err := unnamed(dir)
	if err != nil {
		return 0, err
	}
	_, err = f.Write(make([]byte, 4096))
	err = errors.Join(err, f.Sync())
	took := time.Since(began)
	return took, errors.Join(err, f.Close())
}

// unnamed opens a new file in dir that no program sees and that is gone once it is closed,
// or the process is killed.
func unnamed(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err == nil {
		return os.NewFile(uintptr(fd), dir), nil
	}
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EISDIR) {
		return nil, err
	}
	// Such as NFS. Base backups and pg_rewind leave out files whose names begin so.
	f, err := os.CreateTemp(dir, "pgsql_tmp_stolon_")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// refusal returns what is wrong with a disk that answered a write with err; "" when that has
// nothing to do with the disk.
func refusal(err error) cluster.DiskState {
	for _, e := range []error{unix.ENOSPC, unix.EDQUOT} {
		if errors.Is(err, e) {
			return cluster.DiskFull
		}
	}
	for _, e := range []error{unix.EIO, unix.EROFS, unix.ENXIO, unix.ENODEV, unix.ESTALE, unix.EUCLEAN, unix.EBADMSG, unix.EREMOTEIO} {
		if errors.Is(err, e) {
			return cluster.DiskFailing
		}
	}
	return ""
}

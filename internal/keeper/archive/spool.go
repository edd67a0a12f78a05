package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/internal/keeper/archive/policy"
	"stolon/internal/postgresql/wal"
)

const (
	spoolName       = "wal-spool"
	segmentSizeName = "segment_size"
	statusName      = "archive_status"
)

// spool is the directory with a cluster's WAL files that may be missing from the archive. It is outside of
// PostgreSQL's data directory, so no rewind or base backup affects it:
//
//	<data-dir>/wal-spool/<cluster>/segment_size
//	                              /<source DB>/<file>
//	                              /<source DB>/archive_status/<file>.ready   once the file is due
//	                              /<source DB>/archive_status/<file>.done    until the ledger has it
//
// Each change is one atomic operation, so a crash leaves nothing to repair. The layout below a source is that of
// pg_wal, because pgBackRest's asynchronous mode and WAL-G read the status files beside the file that they get.
type spool struct{ dir string }

func spoolOf(dataDir, clusterUID string) spool {
	return spool{filepath.Join(dataDir, spoolName, dirName(clusterUID))}
}

// dirName returns a UID as one path element that needs no quoting in a shell.
func dirName(uid string) string { return strings.ReplaceAll(url.QueryEscape(uid), ".", "%2E") }

func (s spool) path(f policy.Spooled) string { return filepath.Join(s.dir, dirName(f.Source), f.Name) }

func (s spool) statusPath(f policy.Spooled, status wal.ArchiveStatus) string {
	return filepath.Join(s.dir, dirName(f.Source), statusName, f.Name+"."+string(status))
}

// list returns the spooled files: timeline histories first, as PostgreSQL archives them, then oldest first.
func (s spool) list() ([]policy.Spooled, error) {
	text, err := os.ReadFile(filepath.Join(s.dir, segmentSizeName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	segmentSize, err := strconv.ParseUint(string(text), 10, 32)
	if err != nil || segmentSize == 0 {
		return nil, fmt.Errorf("%s does not hold a size in bytes", filepath.Join(s.dir, segmentSizeName))
	}

	type key struct{ source, name string }
	found := map[key]policy.Spooled{}
	err = fs.WalkDir(os.DirFS(s.dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return ignoreNotExist(err)
		}
		dir, _, _ := strings.Cut(path, "/")
		name, done := strings.CutSuffix(e.Name(), "."+string(wal.Done))
		source, err := url.QueryUnescape(dir)
		file, ok := wal.ParseFile(name, segmentSize)
		if err != nil || !ok || e.IsDir() {
			return nil
		}
		f := policy.Spooled{Entry: wal.Entry{File: file, Status: found[key{source, name}].Status}, Source: source}
		if done {
			f.Status = wal.Done
		}
		found[key{source, name}] = f
		return nil
	})

	spooled := slices.SortedFunc(maps.Values(found), func(a, b policy.Spooled) int {
		return cmp.Or(cmp.Compare(a.End, b.End), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Source, b.Source))
	})
	return spooled, err
}

// add calls put to create the file at the given path, and makes the result durable.
func (s spool) add(f policy.Spooled, segmentSize uint64, put func(path string) error) error {
	source := filepath.Dir(s.path(f))
	_, sourceErr := os.Stat(filepath.Join(source, statusName))
	_, sizeErr := os.Stat(filepath.Join(s.dir, segmentSizeName))
	if sourceErr != nil || sizeErr != nil {
		if err := os.MkdirAll(filepath.Join(source, statusName), 0o700); err != nil {
			return err
		}
		if err := atomicfile.Replace(s.dir, segmentSizeName, strconv.FormatUint(segmentSize, 10)); err != nil {
			return err
		}
		root := filepath.Dir(s.dir)
		for _, dir := range []string{s.dir, root, filepath.Dir(root)} {
			if err := atomicfile.SyncDir(dir); err != nil {
				return err
			}
		}
	}

	if err := put(s.path(f)); err != nil {
		return err
	}
	return atomicfile.SyncDir(source)
}

// setStatus creates a status file. It is durable, so that an archived file isn't offered again.
func (s spool) setStatus(f policy.Spooled, status wal.ArchiveStatus) error {
	path := s.statusPath(f, status)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// remove removes a file. Its status Done goes last, so that an archived file never looks like one that isn't.
func (s spool) remove(f policy.Spooled) error {
	for _, path := range []string{s.statusPath(f, wal.Ready), s.path(f), s.statusPath(f, wal.Done)} {
		if err := ignoreNotExist(os.Remove(path)); err != nil {
			return err
		}
	}
	return nil
}

// freeSpace returns the bytes that are available on the file system of dir.
func freeSpace(dir string) (uint64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("measure free space of %s: %w", dir, err)
	}
	return st.Bavail * uint64(st.Bsize), nil
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

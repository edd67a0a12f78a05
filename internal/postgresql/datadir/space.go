package datadir

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
)

// EstimateSpace compares the size of the source, which it queries as a superuser, with the free space on each file
// system that gets a part of it. It returns one that is too small, preferably even without the old data, or else that
// of the data directory. It first removes the remains of an interrupted base backup. It fails if the data directory
// can't be replaced at all.
func (d *Dir) EstimateSpace(ctx context.Context, from postgresql.Source) (s postgresql.Space, err error) {
	if err := requireMovable(d.Path()); err != nil {
		return s, err
	}
	if err := d.external.removeInterrupted(ctx); err != nil {
		return s, err
	}

	if !exists(d.Path()) {
		d.programs.Select(from.Major) // the options of a connection depend on the version too
	}
	var sizes map[string]uint64
	tablespaces, queryErr := d.client.PeerTablespaces(ctx, from)
	if queryErr == nil {
		sizes, queryErr = d.client.PeerSizes(ctx, from)
	}
	for _, path := range append([]string{d.layout.parent()}, tablespaces...) {
		other, err := d.spaceAt(ctx, path, sizes)
		if err != nil {
			return s, err
		}
		isWorse := s.Needed <= s.Free || other.Needed > other.Free+other.Current
		if s.Path == "" || (other.Needed > other.Free && isWorse) {
			s = other
		}
	}
	s.Tablespaces = tablespaces

	if queryErr != nil {
		// The base backup itself needs no superuser, and the old data is a fair estimate.
		d.log.Warn("cannot query the size of the base backup; assuming the size of the old data", zap.Error(queryErr))
		s.Needed, s.Estimated = s.Current, true
	}
	if s.Needed > s.Free {
		s.Asides, err = asideSizes(ctx, d.layout)
	}
	return s, err
}

// spaceAt returns the space on the file system of path, for a source with the given result of PeerSizes.
func (d *Dir) spaceAt(ctx context.Context, path string, sizes map[string]uint64) (postgresql.Space, error) {
	path, device := locate(path)
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return postgresql.Space{}, fmt.Errorf("free space of %s: %w", path, err)
	}
	s := postgresql.Space{Path: path, Free: st.Bavail * uint64(st.Bsize)}

	for location, size := range sizes {
		if _, other := locate(cmp.Or(location, d.layout.parent())); other == device {
			s.Needed += size
		}
	}
	old, _ := fs.Glob(os.DirFS(d.Path()), "pg_tblspc/*/PG_*") // the pattern is valid
	for _, name := range append(old, ".") {
		if _, other := locate(d.layout.path(name)); other == device {
			size, err := diskUsage(ctx, d.layout.path(name))
			if err != nil {
				return s, err
			}
			s.Current += size
		}
	}
	return s, nil
}

// locate returns the longest part of an absolute path that exists, and its device.
func locate(path string) (existing string, device uint64) {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil && path != "/" {
		path = filepath.Dir(path)
	}
	return path, st.Dev
}

func asideSizes(ctx context.Context, l layout) ([]postgresql.AsideSize, error) {
	names, err := l.asides()
	if err != nil {
		return nil, err
	}
	var sizes []postgresql.AsideSize
	for _, name := range names {
		size, err := diskUsage(ctx, l.sibling(name))
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, postgresql.AsideSize{Name: name, Bytes: size})
	}
	return sizes, nil
}

// diskUsage returns the bytes allocated to the files below dir, without following symbolic links.
// Unreadable files count as empty: they may be the very reason why the data is being replaced.
func diskUsage(ctx context.Context, dir string) (uint64, error) {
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

package datadir

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
)

// EstimateSpace compares the size of the source, which it queries as a superuser, with the free disk
// space. It first removes the remains of an interrupted base backup. It fails if the data directory
// can't be replaced at all.
func (d *Dir) EstimateSpace(ctx context.Context, from postgresql.Source) (postgresql.Space, error) {
	s := postgresql.Space{Path: d.layout.parent()}
	if err := requireMovable(d.Path()); err != nil {
		return s, err
	}
	if err := d.external.removeInterrupted(ctx); err != nil {
		return s, err
	}

	var st unix.Statfs_t
	err := unix.Statfs(s.Path, &st)
	if err != nil {
		return s, fmt.Errorf("free space of %s: %w", s.Path, err)
	}
	s.Free = st.Bavail * uint64(st.Bsize)
	if s.Current, err = diskUsage(ctx, d.Path()); err != nil {
		return s, err
	}

	if s.Tablespaces, err = d.client.PeerTablespaces(ctx, from); err == nil {
		onSameDevice := func(location string) bool { return deviceOf(location) == deviceOf(s.Path) }
		s.Needed, err = d.client.PeerSize(ctx, from, slices.DeleteFunc(slices.Clone(s.Tablespaces), onSameDevice))
	}
	if err != nil {
		// The base backup itself needs no superuser, and the old data is a fair estimate.
		d.log.Warn("cannot query the size of the base backup; assuming the size of the old data", zap.Error(err))
		s.Needed, s.Estimated = s.Current, true
	}
	if s.Needed <= s.Free {
		return s, nil
	}
	s.Asides, err = asideSizes(ctx, d.layout)
	return s, err
}

// deviceOf returns the device on which an absolute path is, or would be created.
func deviceOf(path string) uint64 {
	var st unix.Stat_t
	for unix.Stat(path, &st) != nil && path != "/" {
		path = filepath.Dir(path)
	}
	return st.Dev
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

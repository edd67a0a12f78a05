package provision

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

// EstimateSpace compares the size of the source with the free space on each file system that would get a part of a base
// backup. It queries the source as a superuser. If a file system is too small, the result describes that file system;
// one that is too small even without the old data takes precedence. Otherwise the result describes the file system of
// the data directory. EstimateSpace first removes the remains of an interrupted base backup. It fails if the data
// directory is a mount point.
func (p *Provisioner) EstimateSpace(ctx context.Context, from postgresql.Source) (s postgresql.Space, err error) {
	if err := fileutil.RequireMovable(p.dir.Path()); err != nil {
		return s, err
	}
	if err := p.external.RemoveInterrupted(ctx); err != nil {
		return s, err
	}

	if !fileutil.Exists(p.dir.Path()) {
		// Without local data, the source's version selects the programs and the options of a connection.
		p.programs.Select(from.Major)
	}
	var sizes map[string]uint64
	tablespaces, queryErr := p.client.PeerTablespaces(ctx, from)
	if queryErr == nil {
		sizes, queryErr = p.client.PeerSizes(ctx, from)
	}
	for _, path := range append([]string{p.layout.Parent()}, tablespaces...) {
		other, err := p.dir.SpaceAt(ctx, path, sizes)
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
		p.log.Warn("cannot query the size of the base backup; assuming the size of the old data", zap.Error(queryErr))
		s.Needed, s.Estimated = s.Current, true
	}
	if s.Needed > s.Free {
		s.Asides, err = asideSizes(ctx, p.layout)
	}
	return s, err
}

func asideSizes(ctx context.Context, l layout.Layout) ([]postgresql.AsideSize, error) {
	names, err := l.Asides()
	if err != nil {
		return nil, err
	}
	var sizes []postgresql.AsideSize
	for _, name := range names {
		size, err := fileutil.DiskUsage(ctx, l.Sibling(name))
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, postgresql.AsideSize{Name: name, Bytes: size})
	}
	return sizes, nil
}

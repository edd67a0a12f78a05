package pgtest

import (
	"context"
	"errors"
	"slices"

	"stolon/internal/postgresql/wal"
)

// HasNoTransactions reports whether the flushed WAL between two positions has no row.
func (dir DataDir) HasNoTransactions(ctx context.Context, _ uint64, from, to wal.LSN) (bool, error) {
	i := dir.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if !i.data.isComplete() {
		return false, errors.New("read the WAL: no data directory")
	}
	isRow := func(r record) bool { return r.row != 0 && r.end <= to }
	return !slices.ContainsFunc(i.data.recordsAfter(from), isRow), ctx.Err()
}

// RemoveLeftoverFiles finds none: simulated data has no files.
func (dir DataDir) RemoveLeftoverFiles(ctx context.Context, _ uint64, _ wal.LSN) (bool, error) {
	return false, ctx.Err()
}

// LastLeftoverOID finds none either.
func (dir DataDir) LastLeftoverOID(ctx context.Context) (uint32, error) { return 0, ctx.Err() }

// SkipOIDs fails, because no simulated file needs it.
func (c Client) SkipOIDs(context.Context, uint32) (wal.LSN, error) { return 0, errors.ErrUnsupported }

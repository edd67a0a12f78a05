package datadir

import (
	"context"

	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/wal"
)

// HasWALUpTo reports whether the data directory contains every record that ends at or before position
// (protocol.md K14, K22).
func (r *Reader) HasWALUpTo(_ context.Context, position wal.LSN) (bool, error) {
	control, err := pgcontrol.Read(r.layout.DataDir)
	if err != nil {
		return false, err
	}
	return r.pgWAL.HasWALUpTo(control.Checkpoint, position)
}

// LastRecord returns the last timeline that the data has followed, and the end of its last complete, valid record.
// replayed must be the end of a record. If no record ends after replayed, end is 0. The server may be running.
func (r *Reader) LastRecord(_ context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error) {
	control, err := pgcontrol.Read(r.layout.DataDir)
	if err != nil {
		return 0, 0, err
	}
	if timeline, err = r.pgWAL.LastTimeline(control.CheckpointTimeline, control.Checkpoint); err != nil {
		return 0, 0, err
	}
	end, err = r.pgWAL.LastRecordEnd(timeline, replayed)
	return timeline, end, err
}

// HasNoTransactions calls pgwal.Dir.HasNoTransactions for the pg_wal of the data directory.
func (r *Reader) HasNoTransactions(_ context.Context, timeline uint64, from, to wal.LSN) (bool, error) {
	return r.pgWAL.HasNoTransactions(timeline, from, to)
}

// RecordAt calls pgwal.Dir.RecordAt for the pg_wal of the data directory.
func (r *Reader) RecordAt(timeline uint64, position wal.LSN) (wal.Record, error) {
	return r.pgWAL.RecordAt(timeline, position)
}

// LastWrittenSegment calls pgwal.Dir.LastWrittenSegment for the pg_wal of the data directory.
func (r *Reader) LastWrittenSegment() (wal.LSN, uint64, error) { return r.pgWAL.LastWrittenSegment() }

package datadir

import (
	"context"

	"stolon/internal/postgresql/wal"
)

// HasWALUpTo reports whether the data directory contains every record that ends at or before position
// (protocol.md K14, K22).
func (d *Dir) HasWALUpTo(_ context.Context, position wal.LSN) (bool, error) {
	control, err := readControl(d.layout.path(controlFile))
	if err != nil {
		return false, err
	}
	return d.layout.wal().HasWALUpTo(control.checkpoint, position)
}

// LastRecord returns the last timeline that the data has followed, and the end of its last complete, valid record.
// That end is 0 unless it is beyond replayed, which is the end of a record. The server may be running.
func (d *Dir) LastRecord(_ context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error) {
	control, err := readControl(d.layout.path(controlFile))
	if err != nil {
		return 0, 0, err
	}
	if timeline, err = d.layout.wal().LastTimeline(control.checkpointTimeline, control.checkpoint); err != nil {
		return 0, 0, err
	}
	end, err = d.layout.wal().LastRecordEnd(timeline, replayed)
	return timeline, end, err
}

package pgwal

import (
	"encoding/binary"

	"stolon/internal/postgresql/wal"
)

// ResetPosition returns the position of the checkpoint with which pg_resetwal or initdb has begun the WAL, or 0 if the
// directory has none. It inspects the segment of the latest checkpoint, and the oldest one.
//
// Such a checkpoint is the first record of its segment, and the only record that links to no previous one
// (WriteEmptyXLOG in pg_resetwal.c, BootStrapXLOG in xlog.c).
func (d Dir) ResetPosition(timeline uint64, checkpoint wal.LSN) (wal.LSN, error) {
	segments, err := d.sizedSegments()
	if err != nil || segments.Size == 0 {
		return 0, err
	}

	for _, name := range []string{wal.SegmentName(timeline, checkpoint, segments.Size), segments.Names[0]} {
		if position, err := d.unlinkedCheckpoint(name, segments.Size); position != 0 || err != nil {
			return position, err
		}
	}
	return 0, nil
}

// unlinkedCheckpoint returns the position of a segment's first record if that is such a checkpoint, and otherwise 0.
func (d Dir) unlinkedCheckpoint(name string, segmentSize uint64) (wal.LSN, error) {
	timeline, start, err := wal.ParseSegmentName(name, segmentSize)
	if err != nil {
		return 0, err
	}
	reader, err := d.newReader(timeline, segmentSize)
	if err != nil {
		return 0, err
	}
	defer reader.closeSegment()

	first := start + longPageHeaderSize
	if err := reader.move(start); err != nil || reader.position != first {
		return 0, ignoreEndOfWAL(err)
	}
	link := binary.NativeEndian.Uint64(reader.page[longPageHeaderSize+8:])
	if link != 0 {
		return 0, nil
	}
	if _, err := reader.readRecord(); err != nil || reader.manager != xlogManager {
		return 0, ignoreEndOfWAL(err)
	}
	return first, nil
}

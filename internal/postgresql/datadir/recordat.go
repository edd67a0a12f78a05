package datadir

import "stolon/internal/postgresql/wal"

// RecordAt returns the valid record of a timeline that begins at the position, or the zero value if pg_wal has none.
func (d *Dir) RecordAt(timeline uint64, position wal.LSN) (record wal.Record, err error) {
	pgWAL := d.layout.wal()
	segments, err := pgWAL.sizedSegments()
	if err != nil || segments.Size == 0 || position%recordAlignment != 0 {
		return record, err
	}
	reader, err := pgWAL.newReader(timeline, segments.Size)
	if err != nil {
		return record, err
	}
	err = reader.scan(position, func(end wal.LSN) bool {
		if reader.previous == position {
			record = wal.Record{End: end, Checksum: reader.checksum}
		}
		return false
	})
	return record, err
}

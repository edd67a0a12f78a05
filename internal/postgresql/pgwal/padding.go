package pgwal

import (
	"bytes"
	"cmp"
	"os"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/wal"
)

// completePadding fills the rest of a segment that ends with a WAL switch with zeros, as the primary did (protocol.md
// K18). A standby replays the switch without waiting for the padding, so its file may still have recycled bytes there.
//
// The server may be running. It could recycle the file meanwhile, so the file is replaced instead of overwritten.
func completePadding(pgWAL Dir, segment wal.File) error {
	reader, err := pgWAL.newReader(segment.Timeline, uint64(segment.End-segment.Start))
	if err != nil {
		return err
	}
	end, err := reader.paddingStart(segment.Start)
	if end == 0 || err != nil {
		return ignoreEndOfWAL(err)
	}

	content, err := os.ReadFile(pgWAL.Path(segment.Name))
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}
	padding := content[min(int(end-segment.Start), len(content)):]
	if len(bytes.TrimRight(padding, "\x00")) == 0 {
		return nil
	}

	if hasRoom, err := hasRoomFor(segment, pgWAL); !hasRoom {
		return cmp.Or(err, noRoomError(segment, pgWAL))
	}
	clear(padding)
	if err := writeLargeFile(pgWAL.Path(segment.Name), bytes.NewReader(content)); err != nil {
		return err
	}
	return atomicfile.SyncDir(string(pgWAL))
}

// paddingStart returns the end of the last record of the segment at start, if the next record begins with the next
// segment. Otherwise it returns 0.
func (r *recordReader) paddingStart(start wal.LSN) (wal.LSN, error) {
	defer r.closeSegment()
	if err := r.move(start); err != nil {
		return 0, err
	}
	end := r.position // of a record that began in the previous segment, which may be the switch
	if err := r.seek(start); err != nil {
		return 0, err
	}

	for r.position < start+r.segmentSize {
		if _, err := r.readRecord(); err != nil {
			return 0, err
		}
		end = r.recordEnd
	}
	if r.position != start+r.segmentSize {
		return 0, nil
	}
	return end, nil
}

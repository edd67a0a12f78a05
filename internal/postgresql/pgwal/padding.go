package pgwal

import (
	"bytes"
	"os"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/wal"
)

// mayLackPadding reports whether the WAL receiver may have left a segment unfinished, and so without a status. The same
// goes for a segment that ends at a fork, because its sender may have been such a standby.
func mayLackPadding(e wal.Entry, branch wal.Branch) bool {
	left, known := branch.Left(e.Timeline)
	return e.Kind == wal.Segment && (e.Status == "" || (known && left == e.End))
}

// keepPadded adds a corrected copy of a segment to the backlog if the segment has other bytes than zeros after a WAL
// switch, and reports whether it has (protocol.md K18). A standby replays the switch without waiting for the padding,
// so its file may still have recycled bytes there (XLogDecodeNextRecord in xlogreader.c). The file in pg_wal stays as
// it is, and the server may be running.
func (b *Backlog) keepPadded(clusterUID string, segment wal.File) (kept bool, err error) {
	content, err := paddedContent(b.pgWAL, segment)
	if content == nil {
		return false, err
	}

	if err := b.add(clusterUID, segment, content); err != nil {
		return false, err
	}
	return true, b.takeOver(clusterUID, segment.Name)
}

// paddedContent returns the segment as the primary wrote it, or nil if its padding needs no correction
// (CopyXLogRecordToWAL in xlog.c).
func paddedContent(pgWAL Dir, segment wal.File) ([]byte, error) {
	reader, err := pgWAL.newReader(segment.Timeline, uint64(segment.End-segment.Start))
	if err != nil {
		return nil, err
	}
	end, err := reader.paddingStart(segment.Start)
	if end == 0 || err != nil {
		return nil, ignoreEndOfWAL(err)
	}

	content, err := os.ReadFile(pgWAL.Path(segment.Name))
	if err != nil {
		return nil, fileutil.IgnoreNotExist(err)
	}
	if !fileutil.Exists(pgWAL.Path(segment.Name)) {
		return nil, nil // the server has recycled it during the read
	}
	padding := content[min(int(end-segment.Start), len(content)):]
	if len(bytes.TrimRight(padding, "\x00")) == 0 {
		return nil, nil
	}
	clear(padding)
	return content, nil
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

package pgwal

import (
	"fmt"
	"os"
	"slices"

	"stolon/internal/postgresql/wal"
)

// maxFingerprintBytes is the maximum length of the WAL in a fingerprint.
const maxFingerprintBytes = 16 << 20

// A FileRange is a part of a file in pg_wal.
type FileRange struct {
	Name           string
	Offset, Length int64
}

// Fingerprint returns the bytes that every instance with the standby's history has in common with the standby
// (protocol.md K17): the segment in which its last complete record ends, up to that end. replayed is the end of a
// record, or 0.
//
// The bytes between that record and own.Position may differ between such instances. Replay skips the padding after a
// WAL switch, which may not have arrived in the recycled file, and a primary that has crashed may have overwritten an
// incomplete record. Until a timeline has a complete record, its first segment may be missing or partly received. The
// fingerprint then consists of its history file and the segment of the earlier timeline.
func (d Dir) Fingerprint(own wal.Branch, replayed wal.LSN) ([]FileRange, error) {
	segments, err := d.sizedSegments()
	if err != nil {
		return nil, err
	}
	timeline, end, err := d.lastCompleteRecord(segments, own, replayed)
	if err != nil {
		return nil, err
	}

	inSegment := int64(uint64(end-1)%segments.Size) + 1
	length := min(inSegment, maxFingerprintBytes)
	ranges := []FileRange{{wal.SegmentName(timeline, end-1, segments.Size), inSegment - length, length}}
	if timeline == own.Timeline {
		return ranges, nil
	}

	name := wal.HistoryFileName(own.Timeline)
	info, err := os.Stat(d.Path(name))
	if err != nil {
		return nil, err
	}
	return append(ranges, FileRange{Name: name, Length: info.Size()}), nil
}

// lastCompleteRecord returns the timeline and the end of the branch's last complete record, without the padding of a
// WAL switch. It fails if an invalid record may hide later records.
func (d Dir) lastCompleteRecord(
	segments Segments, own wal.Branch, replayed wal.LSN,
) (timeline uint64, end wal.LSN, err error) {
	for _, name := range slices.Backward(segments.Names) {
		timeline, start, err := wal.ParseSegmentName(name, segments.Size)
		if err != nil {
			continue
		}
		limit := own.Position
		if timeline != own.Timeline {
			left, _ := own.Left(timeline) // 0 for a timeline of another history
			limit = min(limit, left)
		}
		if start >= limit {
			continue
		}

		reader, err := d.newReader(timeline, segments.Size)
		if err != nil {
			return 0, 0, err
		}
		end, err := reader.lastEnd(start, limit, replayed)
		if err != nil {
			return 0, 0, err
		}
		if end == 0 {
			continue
		}
		if complete, err := d.HasWALUpTo(end, limit); err != nil || complete {
			return timeline, end, err
		}
		break
	}
	return 0, 0, fmt.Errorf("the WAL before %s is missing or invalid", own.Position)
}

// lastEnd returns the end of the last record of the reader's timeline that begins in the segment at start, and ends at
// or before limit. The end excludes the padding of a WAL switch, and is 0 if there is no such record. known is 0 or the
// position after a record; the records before known need not be read.
func (r *recordReader) lastEnd(start, limit, known wal.LSN) (end wal.LSN, err error) {
	from, next := max(start, r.switchPoint), start+r.segmentSize
	if from < known && known < next && known <= limit { // if known is next, it may include padding
		from, end = known, known
	}
	if from >= min(next, limit) {
		return end, nil
	}

	err = r.scan(from, func(position wal.LSN) bool {
		if r.recordEnd <= limit {
			end = r.recordEnd
		}
		return position < limit
	})
	return end, err
}

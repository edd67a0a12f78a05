package pgwal

import (
	"errors"
	"fmt"
	"os"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/wal"
)

// RemoveIncompleteRecord overwrites with zeros an incomplete record that begins exactly where the history left a
// timeline, if that record is the end of the timeline in pg_wal (protocol.md K25). It returns the record's position, or
// 0 if there is no such record. The server must be stopped.
//
// The segment then differs from the one that the primary wrote, so it is not archived (K18).
func RemoveIncompleteRecord(pgWAL Dir, history []wal.HistoryEntry, checkpoint wal.LSN) (wal.LSN, error) {
	segments, err := pgWAL.sizedSegments()
	if err != nil || segments.Size == 0 {
		return 0, err
	}
	fork := segments.nextFork(history, checkpoint)
	if fork.SwitchPoint == 0 {
		return 0, nil
	}
	segment, offset, length, err := pgWAL.incompleteRecordAt(segments, fork.TimelineID, fork.SwitchPoint)
	if err != nil {
		return 0, fmt.Errorf("read the WAL at %s: %w", fork.SwitchPoint, err)
	}
	if length == 0 {
		return 0, nil
	}

	if err := markArchived(pgWAL, segment); err != nil {
		return 0, err
	}
	if err := atomicfile.Sync(pgWAL.StatusDir()); err != nil {
		return 0, err
	}
	return fork.SwitchPoint, writeZeros(pgWAL.Path(segment), offset, length)
}

// nextFork returns the first fork after the checkpoint at which no later timeline has a segment, or the zero value if
// there is none. Where a later timeline has a segment, recovery reads that segment, so an incomplete record on the
// earlier timeline is harmless (XLogFileReadAnyTLI in xlogrecovery.c).
func (s Segments) nextFork(history []wal.HistoryEntry, checkpoint wal.LSN) wal.HistoryEntry {
	for _, fork := range history {
		timelines := s.TimelinesAt(fork.SwitchPoint)
		isPassed := len(timelines) > 0 && timelines[0] > fork.TimelineID
		if fork.SwitchPoint > checkpoint && !isPassed {
			return fork
		}
	}
	return wal.HistoryEntry{}
}

// incompleteRecordAt returns the bytes that an incomplete record has in its first segment. length is 0 unless such a
// record begins at the position, and the timeline has no complete record after it.
func (d Dir) incompleteRecordAt(
	segments Segments, timeline uint64, position wal.LSN,
) (segment string, offset, length int64, err error) {
	if position%recordAlignment != 0 {
		return "", 0, 0, nil
	}
	reader, err := d.newReader(timeline, segments.Size)
	if err != nil {
		return "", 0, 0, err
	}
	defer reader.closeSegment()

	// Only the preceding record shows that a record begins at the position, except at the start of a segment. There the
	// page header shows it, and the padding of a WAL switch may hide the preceding record.
	if err := reader.seek(position); err != nil || (reader.previous == 0 && position%reader.segmentSize != 0) {
		return "", 0, 0, ignoreEndOfWAL(err)
	}
	start := reader.position // after the header of a page that begins at the position
	if start != position && wal.RecordEnd(start, segments.Size) != position {
		return "", 0, 0, nil
	}
	if _, err := reader.readRecord(); !lacksPage(err) || reader.position <= start {
		return "", 0, 0, ignoreEndOfWAL(err)
	}
	if later, err := d.scanNewest(segments, timeline, position, false); later != 0 || err != nil {
		return "", 0, 0, err
	}

	segmentStart := position - position%reader.segmentSize
	end := min(reader.position, segmentStart+reader.segmentSize)
	return wal.SegmentName(timeline, position, segments.Size), int64(position - segmentStart), int64(end - position), nil
}

// writeZeros overwrites a range of an existing file, and flushes it.
func writeZeros(path string, offset, length int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(make([]byte, length), offset)
	return errors.Join(err, file.Sync(), file.Close())
}

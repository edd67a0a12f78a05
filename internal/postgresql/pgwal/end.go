package pgwal

import (
	"errors"
	"io/fs"
	"slices"

	"stolon/internal/postgresql/wal"
)

// LastTimeline returns the last timeline that the data has followed since a checkpoint on the given timeline: the
// highest that has the checkpoint in its history, and a valid record of its own in the directory.
//
// A history file alone is no proof, because a standby fetches the file before it knows whether it can follow that
// timeline (WalRcvFetchTimeLineHistoryFiles in walreceiver.c). A segment is no proof either, because a standby receives
// a timeline's first segment from the beginning, and may not have reached the switch point yet (RequestXLogStreaming in
// walreceiverfuncs.c).
func (d Dir) LastTimeline(timeline uint64, checkpoint wal.LSN) (uint64, error) {
	segments, err := d.sizedSegments()
	if err != nil {
		return 0, err
	}

	for _, later := range slices.Backward(segments.timelines()) {
		if later <= timeline {
			break
		}
		history, err := d.History(later)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the server doesn't know this timeline
		} else if err != nil {
			return 0, err
		}
		if left, _ := (wal.Branch{Timeline: later, History: history}).Left(timeline); left <= checkpoint {
			continue
		}

		end, err := d.scanNewest(segments, later, 0, false)
		if end != 0 || err != nil {
			return later, err
		}
	}
	return timeline, nil
}

// LastRecordEnd returns the end of the last complete, valid record of a timeline, or 0 if there is none after the
// given position, which is 0 or the end of a record.
//
// The search in a segment ends at an invalid record, because a crash may have interrupted the writes to that segment.
// The records of later segments count, although recovery can't reach them: PostgreSQL flushes a segment before it
// writes the next one (XLogWrite in xlog.c).
func (d Dir) LastRecordEnd(timeline uint64, after wal.LSN) (wal.LSN, error) {
	segments, err := d.sizedSegments()
	if err != nil {
		return 0, err
	}
	return d.scanNewest(segments, timeline, after, true)
}

// HasNoTransactions reports whether a timeline has all records between two ends of records, and none of them commits,
// prepares or aborts a transaction.
func (d Dir) HasNoTransactions(timeline uint64, from, to wal.LSN) (bool, error) {
	segments, err := d.sizedSegments()
	if err != nil || segments.Size == 0 {
		return false, err
	}
	reader, err := d.newReader(timeline, segments.Size)
	if err != nil {
		return false, err
	}
	defer reader.closeSegment()

	err = reader.seek(from)
	for err == nil && reader.position < to && reader.manager != transactionManager {
		_, err = reader.readRecord()
	}
	return err == nil && reader.manager != transactionManager, ignoreEndOfWAL(err)
}

// HasWALUpTo reports whether a timeline has every record that ends at or before position, which may be inside a record.
// It reads only the last segments, and none before the checkpoint.
func (d Dir) HasWALUpTo(checkpoint, position wal.LSN) (bool, error) {
	if checkpoint >= position {
		return true, nil
	}
	segments, err := d.sizedSegments()
	if err != nil || segments.Size == 0 {
		return false, err
	}

	for _, timeline := range segments.TimelinesAt(position - 1) {
		reader, err := d.newReader(timeline, segments.Size)
		if err != nil {
			return false, err
		}
		if complete, err := reader.reaches(checkpoint, position); complete || err != nil {
			return complete, err
		}
	}
	return false, nil
}

func (d Dir) newReader(timeline, segmentSize uint64) (*recordReader, error) {
	history, err := d.History(timeline)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	reader := &recordReader{dir: d, timeline: timeline, segmentSize: wal.LSN(segmentSize)}
	if n := len(history); n > 0 {
		reader.switchPoint = history[n-1].SwitchPoint
	}
	return reader, nil
}

// scanNewest finds the newest segment of a timeline in which one of its records begins after the given position. It
// returns the end of the first such record in that segment, or of the last such record if last is set. It returns 0 if
// there is no such segment.
func (d Dir) scanNewest(segments Segments, timeline uint64, after wal.LSN, last bool) (end wal.LSN, err error) {
	reader, err := d.newReader(timeline, segments.Size)
	if err != nil {
		return 0, err
	}
	after = max(after, reader.switchPoint)

	for _, name := range slices.Backward(segments.Names) {
		own, start, err := wal.ParseSegmentName(name, segments.Size)
		if err != nil || own != timeline || start+reader.segmentSize <= after {
			continue
		}
		err = reader.scan(max(start, after), func(position wal.LSN) bool {
			end = position
			return last
		})
		if end != 0 || err != nil {
			return end, err
		}
	}
	return 0, nil
}

// sizedSegments lists the segments with their size. The listing is empty if no segment is intact.
func (d Dir) sizedSegments() (Segments, error) {
	segments, err := d.Segments(0)
	if err != nil {
		return Segments{}, err
	}
	for _, name := range segments.Names {
		segments.Size, err = d.SegmentSize(name)
		if segments.Size != 0 {
			return segments, nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a running server recycles segments
			return Segments{}, err
		}
	}
	return Segments{}, nil
}

// timelines returns the timelines that have a segment, oldest first.
func (s Segments) timelines() []uint64 {
	var timelines []uint64
	for _, name := range s.Names {
		if timeline, err := timelineOf(name); err == nil {
			timelines = append(timelines, timeline)
		}
	}
	return slices.Compact(timelines)
}

// RecordAt returns the valid record of a timeline that begins at the position, or the zero value if pg_wal has none.
func (d Dir) RecordAt(timeline uint64, position wal.LSN) (record wal.Record, err error) {
	segments, err := d.sizedSegments()
	if err != nil || segments.Size == 0 || position%recordAlignment != 0 {
		return record, err
	}
	reader, err := d.newReader(timeline, segments.Size)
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

package pgwal

import (
	"errors"

	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/wal"
)

// MissingSegment returns the name of a segment that a running primary has flushed and would need to recover from a
// crash, but that is gone. It returns "" if there is none, or if that can't be determined. flushed is the primary's
// position on the timeline, and size that of a segment in bytes.
//
// PostgreSQL doesn't notice if its current segment is deleted. The processes that have it open keep writing to the
// deleted file, and any other one creates a new file of zeros and continues there (XLogFileInit in xlog.c). So a
// segment also counts as gone if it lacks its first page.
func MissingSegment(dataDir string, timeline uint64, flushed wal.LSN, size uint64) string {
	control, err := pgcontrol.Read(dataDir)
	if err != nil {
		return ""
	}
	start, isMissing := Of(dataDir).lastMissing(timeline, control.Redo, flushed, wal.LSN(size))
	if !isMissing {
		return ""
	}

	// A checkpoint may have recycled the segment meanwhile. It writes pg_control before it does so.
	if control, err = pgcontrol.Read(dataDir); err != nil || control.Redo >= start+wal.LSN(size) {
		return ""
	}
	return wal.SegmentName(timeline, start, size)
}

// lastMissing returns the start of the last segment that lacks its first page, among those that have WAL of the
// timeline between from and to. Earlier timelines are ignored, because a promotion renames their last segment.
func (d Dir) lastMissing(timeline uint64, from, to, size wal.LSN) (start wal.LSN, isMissing bool) {
	history, err := d.History(timeline)
	if err != nil {
		return 0, false
	}
	r := recordReader{dir: d, timeline: timeline, segmentSize: size}
	defer r.closeSegment()
	if n := len(history); n > 0 {
		r.switchPoint = history[n-1].SwitchPoint
	}

	for end := to; end > max(from, r.switchPoint); end = start {
		start = (end - 1) / size * size
		if _, _, err := r.loadPage(start); errors.Is(err, errEndOfWAL) {
			return start, true
		}
	}
	return 0, false
}

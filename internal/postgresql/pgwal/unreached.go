package pgwal

import (
	"os"

	"go.uber.org/zap"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/wal"
)

// RemoveUnreachedSegments removes the segments of timelines after a stopped standby's last one (see Dir.LastTimeline),
// if they only repeat parts of that timeline's segment (protocol.md K28).
//
// A standby receives a timeline's first segment from the beginning. If that ends before the fork, recovery still
// prefers the file to the complete one of the parent timeline, and so misses WAL that it has already replayed
// (XLogFileReadAnyTLI in xlogrecovery.c).
func RemoveUnreachedSegments(pgWAL Dir, checkpointTimeline uint64, checkpoint wal.LSN, log *zap.Logger) error {
	last, err := pgWAL.LastTimeline(checkpointTimeline, checkpoint)
	if err != nil {
		return err
	}
	segments, err := pgWAL.sizedSegments()
	if err != nil {
		return err
	}

	for _, name := range segments.Names {
		timeline, start, err := wal.ParseSegmentName(name, segments.Size)
		if err != nil || timeline <= last {
			continue
		}
		repeats, err := pgWAL.repeats(name, wal.SegmentName(last, start, segments.Size))
		if err != nil {
			return err
		}
		if !repeats {
			continue
		}
		log.Info("removing a segment that ends before its timeline begins", zap.String("file", name))
		if err := fileutil.RemoveFile(pgWAL.Path(name)); err != nil {
			return err
		}
	}
	return nil
}

// repeats reports whether a segment has only zeros and bytes of the original, which may be missing. The zeros may be
// anywhere after a power failure, because the WAL receiver flushes nothing before the fork (XLogWalRcvFlush in
// walreceiver.c).
func (d Dir) repeats(name, original string) (bool, error) {
	content, err := os.ReadFile(d.Path(name))
	if err != nil {
		return false, err
	}
	originalContent, err := os.ReadFile(d.Path(original))
	if err := fileutil.IgnoreNotExist(err); err != nil {
		return false, err
	}

	for i, b := range content {
		if b != 0 && (i >= len(originalContent) || b != originalContent[i]) {
			return false, nil
		}
	}
	return true, nil
}

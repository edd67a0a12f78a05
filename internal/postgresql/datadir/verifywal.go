package datadir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/postgresql/program"
	"stolon/internal/postgresql/wal"
)

// Messages of pg_waldump that mean that WAL is missing. Its other failures say nothing about the WAL.
const (
	waldumpGap      = "error in WAL record at "
	waldumpNoRecord = "could not find a valid record after " // no record begins in the first segment
)

// HasWALUpTo reports whether the stopped data directory contains every record that ends at or before
// position (doc/protocol.md K14).
func (d *Dir) HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error) {
	control, err := readControl(d.layout.path(controlFile))
	if err != nil {
		return false, err
	}
	if control.checkpoint >= position {
		return true, nil
	}

	segments, err := d.layout.wal().Segments(0)
	if err != nil || len(segments.Names) == 0 {
		return false, err
	}
	if segments.Size, err = d.layout.wal().SegmentSize(segments.Names...); err != nil || segments.Size == 0 {
		return false, err
	}
	for _, timeline := range segments.TimelinesAt(position - 1) {
		complete, err := d.verifyTimeline(ctx, timeline, segments.Size, control.checkpoint, position)
		if complete || err != nil {
			return complete, err
		}
	}
	return false, nil
}

// verifyTimeline reports whether pg_waldump reads the WAL of a timeline up to end without a gap. A
// record that extends beyond end is not a gap. It starts at the last segment in which a record
// begins, but not before the segment of the checkpoint.
func (d *Dir) verifyTimeline(ctx context.Context, timeline, segmentSize uint64, checkpoint, end wal.LSN) (bool, error) {
	size := wal.LSN(segmentSize)
	last := d.layout.wal().Path(wal.SegmentName(timeline, end-1, segmentSize))
	for number := (end - 1) / size; number >= checkpoint/size; number-- {
		first := d.layout.wal().Path(wal.SegmentName(timeline, number*size, segmentSize))
		if written, err := isWritten(first); !written || err != nil {
			return false, err
		}

		err := d.programs.Run(ctx, program.Command{
			Name: "pg_waldump",
			Args: []string{"--quiet", "--end", end.String(), first, last},
			Env:  []string{"LC_ALL=C"},
		})
		if err == nil {
			return true, nil
		}
		reported := func(message string) bool {
			return program.HasExitCode(err, 1) && strings.Contains(err.Error(), message)
		}
		if reported(waldumpGap) {
			d.log.Debug("WAL is missing", zap.String("from", first), zap.Stringer("to", end), zap.Error(err))
			return false, nil
		}
		if !reported(waldumpNoRecord) {
			return false, fmt.Errorf("read the WAL up to %s: %w", end, err)
		}
		if number == 0 {
			break
		}
	}
	return false, nil
}

// isWritten reports whether a segment exists and begins with a WAL page. PostgreSQL preallocates
// segments that contain only zeros.
func isWritten(path string) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, ignoreNotExist(err)
	}
	defer f.Close()

	var magic [2]byte
	if _, err := io.ReadFull(f, magic[:]); errors.Is(err, io.EOF) {
		return false, nil // it was truncated
	} else if err != nil {
		return false, fmt.Errorf("read %s: %w", path, err)
	}
	return magic != [2]byte{}, nil
}

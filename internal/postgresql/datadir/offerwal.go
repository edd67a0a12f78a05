package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// recoveryXLog is the file in pg_wal to which restore_command writes a segment.
const recoveryXLog = "RECOVERYXLOG"

// localChecksum returns the checksum that conf.FetchedWALCommand would compute for a segment in pg_wal.
func (d *Dir) localChecksum(ctx context.Context, name string) (checksum string, err error) {
	c := proc.Shell(strings.ReplaceAll(conf.LocalChecksumCommand, "%f", name))
	c.Dir = d.Path()
	c.OnLine = func(line string) { checksum = line }
	if err := d.programs.Run(ctx, c); err != nil {
		return "", fmt.Errorf("compute the checksum of pg_wal/%s: %w", name, err)
	}
	return checksum, nil
}

// offer lets conf.FetchedWALCommand take a fetched segment once, if the file in pg_wal still has the checksum.
func (d *Dir) offer(name, checksum string) error {
	return os.Link(d.restoredWAL().Path(name), d.restoredWAL().Path(name+"."+checksum))
}

// lastOfferedRecordEnd returns the end of the last complete record that begins in one of the segments, or 0.
func (d *Dir) lastOfferedRecordEnd(offered []string, segmentSize uint64) (end wal.LSN, err error) {
	for _, name := range slices.Backward(offered) {
		timeline, start, err := wal.ParseSegmentName(name, segmentSize)
		if err != nil {
			return 0, err
		}
		reader, err := d.layout.wal().newReader(timeline, segmentSize)
		if err != nil {
			return 0, err
		}

		reader.dir = d.restoredWAL()
		err = reader.scan(start, func(position wal.LSN) bool {
			end = position
			return true
		})
		if end != 0 || err != nil {
			return end, err
		}
	}
	return 0, nil
}

// WithdrawWAL removes the files of FetchWAL, so that the standby installs no more of them. The server may be running.
// A segment that it is installing remains for completeInstallation.
func (d *Dir) WithdrawWAL() error {
	restored := d.restoredWAL()
	entries, err := os.ReadDir(string(restored))
	if err != nil {
		return ignoreNotExist(err)
	}

	isEmpty := true
	for _, e := range slices.Backward(entries) { // each offer before its segment
		if d.isBeingInstalled(e.Name()) {
			isEmpty = false
		} else {
			err = errors.Join(err, os.RemoveAll(restored.Path(e.Name())))
		}
	}
	if isEmpty {
		_ = os.Remove(string(restored)) // a killed command may still write to it, but can't make an offer
	}
	return err
}

// isBeingInstalled reports whether PostgreSQL has taken a fetched segment, but has not given it its name yet.
func (d *Dir) isBeingInstalled(name string) bool {
	taken, takenErr := os.Stat(d.layout.wal().Path(recoveryXLog))
	fetched, err := os.Stat(d.restoredWAL().Path(name))
	return wal.IsSegmentName(name) && takenErr == nil && err == nil && os.SameFile(taken, fetched)
}

// completeInstallation withdraws the fetched segments of a stopped server. PostgreSQL removes a segment before it
// renames the replacement. If it has crashed in between, the replacement gets the name now, because the WAL would have
// a gap (protocol.md K26).
func (d *Dir) completeInstallation() error {
	entries, err := os.ReadDir(string(d.restoredWAL()))
	if err != nil {
		return ignoreNotExist(err)
	}

	pgWAL := d.layout.wal()
	for _, e := range entries {
		if d.isBeingInstalled(e.Name()) && !exists(pgWAL.Path(e.Name())) {
			if err := os.Rename(pgWAL.Path(recoveryXLog), pgWAL.Path(e.Name())); err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(string(d.restoredWAL()))
}

package pgtest

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"stolon/internal/postgresql/wal"
)

// latestTimeline is the target of a standby that follows every timeline switch.
const latestTimeline = math.MaxUint64

// control is the part of pg_control that says how the data is recovered.
type control struct {
	// checkpoint is the record at which recovery begins. On a standby it is that of the last restartpoint.
	checkpoint record
	// minRecovery is the record up to which a standby replays before it accepts connections. The timeline of that
	// record is the recovery target "current". Replay alone doesn't advance minRecovery, so after a crash the record
	// may be on an earlier timeline than the WAL.
	minRecovery record
}

// appendCheckpoint performs a checkpoint on a primary.
func (d *data) appendCheckpoint(serial int64, snapshot snapshot) {
	n := d.addRecord(serial, 0)
	d.wal[n].isCheckpoint = true
	d.wal[n].snapshot = snapshot
	d.flush(n)
	d.control = control{checkpoint: d.wal[n], minRecovery: d.wal[n]}
}

// makeRestartpoint performs a checkpoint on a standby that has replayed up to that position. Recovery can begin only
// at a checkpoint record of the primary.
func (d *data) makeRestartpoint(replayed wal.LSN) {
	for _, r := range d.recordsAfter(d.checkpoint.end) {
		if r.end > replayed {
			break
		}
		if r.isCheckpoint {
			d.checkpoint = r
		}
		if r.end > d.minRecovery.end {
			d.minRecovery = r
		}
	}
}

// hasCompleteSnapshot reports whether recovery finds out which transactions are running. Until then a standby accepts
// no connections, although it receives WAL and can be promoted.
func (d *data) hasCompleteSnapshot() bool {
	isComplete := func(r record) bool { return r.snapshot == completeSnapshot }
	return isComplete(d.checkpoint) || slices.ContainsFunc(d.recordsAfter(d.checkpoint.end), isComplete)
}

// beginRecovery limits the data to the WAL that a start with this recovery_target_timeline replays, and returns the
// target. If PostgreSQL would exit or never become consistent, it returns an error.
func (d *data) beginRecovery(setting string) (target uint64, err error) {
	d.discardUnflushed()
	d.wal = append(d.wal, d.unreplayed...)
	d.endAt(len(d.wal))
	if setting == "latest" {
		d.newest = d.timeline // datadir removes the history files of timelines without WAL
	}

	history, err := d.findTarget(setting)
	if err != nil {
		return 0, err
	}
	if !history.contains(d.minRecovery) {
		return 0, fmt.Errorf("requested timeline %d does not contain the minimum recovery point", history.id)
	}
	if n := slices.IndexFunc(d.wal, func(r record) bool { return !history.contains(r) }); n >= 0 {
		d.endAt(n)
	}

	if setting == "latest" {
		return latestTimeline, nil
	}
	return history.id, nil
}

// findTarget returns the timeline that a value of recovery_target_timeline stands for.
func (d *data) findTarget(setting string) (*timeline, error) {
	switch setting {
	case "latest":
		return d.newest, nil
	case "current":
		return d.minRecovery.timeline, nil
	}

	for _, t := range []*timeline{d.timeline, d.newest} {
		for ; t != nil; t = t.parent {
			if strconv.FormatUint(t.id, 10) == setting {
				return t, nil
			}
		}
	}
	return nil, fmt.Errorf("recovery target timeline %s does not exist", setting)
}

// lastOnDisk returns the last flushed record, whether or not recovery reaches it.
func (d *data) lastOnDisk() record {
	if n := len(d.unreplayed); n > 0 {
		return d.unreplayed[n-1]
	}
	return d.wal[d.flushed-1]
}

// endAt makes the first n records the data's WAL, and leaves the others unreplayed.
func (d *data) endAt(n int) {
	d.unreplayed = slices.Clone(d.wal[n:])
	d.wal = d.wal[:n:n]
	d.flushed = n
	d.timeline = d.wal[n-1].timeline
}

// appendReceived appends WAL from an upstream or the archive, and that many bytes of the next record.
func (d *data) appendReceived(records []record, partial int) {
	if len(records) > 0 {
		d.wal = append(d.wal, records...)
		d.flushed = len(d.wal)
		d.timeline = records[len(records)-1].timeline
		d.unreplayed = nil // the unreplayed WAL doesn't continue the new records
	}
	d.partial = partial
	d.addHistoryFile(d.timeline)
}

// countUpTo returns how many of the records are on the target timeline or an earlier one.
func countUpTo(records []record, target uint64) int {
	n := len(records)
	for n > 0 && records[n-1].timeline.id > target {
		n--
	}
	return n
}

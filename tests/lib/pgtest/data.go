package pgtest

import (
	"cmp"
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// A timeline is one history of WAL. Two timelines with the same number are the same timeline only if they are the same
// pointer; PostgreSQL sees only the number (protocol.md K7).
type timeline struct {
	id          uint64
	creator     string
	parent      *timeline
	switchPoint wal.LSN // where it branched off from its parent
}

// A record is a WAL record. Serials are unique, so equal serials at an index imply equal WAL up to
// there.
type record struct {
	end      wal.LSN
	serial   int64
	timeline *timeline
	row      int64 // the row that a client inserted; 0 for an internal record

	isCheckpoint bool
	snapshot     snapshot
}

// A snapshot is what a record says about the running transactions.
type snapshot int

const (
	noSnapshot snapshot = iota
	completeSnapshot
	overflowedSnapshot // a transaction has more than 64 subtransactions, which are not listed
)

const (
	firstLSN    = wal.LSN(0x1000000)
	recordSize  = 0x90
	bulkSize    = 0x1800 // the size of a large record
	segmentSize = 16 << 20
)

// data is a data directory.
type data struct {
	complete bool
	systemID string
	wal      []record
	flushed  int     // records that survive a crash
	partial  int     // flushed bytes of the next record, which recovery discards
	written  wal.LSN // the highest position that was flushed before the last start
	timeline *timeline
	newest   *timeline // the history file with the highest number, which the WAL may not follow
	// unreplayed continues wal beyond the target timeline of the last start. A promotion discards it.
	unreplayed []record
	archived   int // records that precede the next file to archive

	state postgresql.ControlState
	control

	backupLabel   bool
	standbySignal bool
	config        conf.Config // as in the configuration files
	initParams    map[string]string
	slots         map[string]bool
	bulk          bool // rows have bulkSize
	backupID      string
}

// asideData is a data directory that was set aside.
type asideData struct {
	postgresql.Aside
	*data
}

// isComplete reports whether d exists and is a complete data directory.
func (d *data) isComplete() bool { return d != nil && d.complete }

// received returns the end of the flushed WAL, which may be inside a record.
func (d *data) received() wal.LSN { return d.end() + wal.LSN(d.partial) }

// end returns the end of the last flushed record.
func (d *data) end() wal.LSN {
	if d.flushed == 0 {
		return firstLSN
	}
	return d.wal[d.flushed-1].end
}

// recordsAfter returns the flushed records that end after a position.
func (d *data) recordsAfter(position wal.LSN) []record {
	flushed := d.wal[:d.flushed]
	n, _ := slices.BinarySearchFunc(flushed, position+1, func(r record, lsn wal.LSN) int {
		return cmp.Compare(r.end, lsn)
	})
	return flushed[n:]
}

// halfway returns a position between the minimum recovery point and the end.
func (d *data) halfway() wal.LSN {
	rest := d.recordsAfter(d.minRecovery.end)
	if len(rest) == 0 {
		return d.end()
	}
	return rest[(len(rest)-1)/2].end
}

// addRecord appends a record without flushing it, and returns its index.
func (d *data) addRecord(serial, row int64) int {
	last := firstLSN
	if n := len(d.wal); n > 0 {
		last = d.wal[n-1].end
	}
	size := wal.LSN(recordSize)
	if d.bulk && row != 0 {
		size = bulkSize
	}
	d.wal = append(d.wal, record{end: last + size, serial: serial, timeline: d.timeline, row: row})
	return len(d.wal) - 1
}

// appendInternal appends and flushes a record that is not a row.
func (d *data) appendInternal(serial int64) {
	d.flush(d.addRecord(serial, 0))
}

// flush flushes the WAL up to and including record n.
func (d *data) flush(n int) {
	if n >= d.flushed {
		d.flushed, d.partial = n+1, 0
	}
}

// flushPart flushes the first half of record n, if that is the next one.
func (d *data) flushPart(n int) bool {
	if n != d.flushed || d.partial > 0 {
		return false
	}
	d.partial = int(d.wal[n].end-d.end()) / 2
	return true
}

// discardUnflushed discards what a crash would lose.
func (d *data) discardUnflushed() {
	d.written = max(d.written, d.received())
	d.wal, d.partial = d.wal[:d.flushed], 0
}

// baseBackupOf returns a base backup of d.
func baseBackupOf(d *data) *data {
	return &data{
		complete: true, systemID: d.systemID, wal: d.wal[:d.flushed:d.flushed], flushed: d.flushed,
		timeline: d.timeline, newest: d.timeline, state: postgresql.InProduction, backupLabel: true,
		control: control{checkpoint: d.checkpoint, minRecovery: d.wal[d.flushed-1]},
		config:  d.config, initParams: maps.Clone(d.initParams), slots: map[string]bool{}, bulk: d.bulk,
	}
}

// hasFlushed reports whether the record is flushed here.
func (d *data) hasFlushed(index int, serial int64) bool {
	if !d.isComplete() {
		return false
	}
	if n := index - d.flushed; n >= 0 {
		return n < len(d.unreplayed) && d.unreplayed[n].serial == serial
	}
	return d.wal[index].serial == serial
}

// ancestor returns the position at which t's history left the timeline with this number, if it contains
// that timeline.
func (t *timeline) ancestor(id uint64) (left wal.LSN, ok bool) {
	for ; t.parent != nil; t = t.parent {
		if t.parent.id == id {
			return t.switchPoint, true
		}
	}
	return 0, false
}

// contains reports whether a record is part of t's history, judging only by timeline numbers and positions.
func (t *timeline) contains(r record) bool {
	left, isAncestor := t.ancestor(r.timeline.id)
	return r.timeline.id == t.id || (isAncestor && r.end <= left)
}

// addHistoryFile records that pg_wal has the history file of a timeline.
func (d *data) addHistoryFile(t *timeline) {
	if t.id >= d.newest.id {
		d.newest = t
	}
}

// history returns the content of the timeline's history file.
func (t *timeline) history() []cluster.TimelineHistory {
	var out []cluster.TimelineHistory
	for ; t.parent != nil; t = t.parent {
		out = append([]cluster.TimelineHistory{{TimelineID: t.parent.id, SwitchPoint: t.switchPoint,
			Reason: "no recovery target specified"}}, out...)
	}
	return out
}

// isWALPrefix reports whether the flushed WAL of d is a prefix of the source's.
func isWALPrefix(d, source *data) bool {
	n := d.flushed
	return n == 0 || (n <= source.flushed && source.wal[n-1].serial == d.wal[n-1].serial)
}

const divergedEarlier = "its timeline forked off before the own position"

// canStream reports whether PostgreSQL lets a standby with d stream from source, judging only by
// timeline numbers and positions. why is for the trace.
func canStream(d, source *data) (ok bool, why string) {
	own, theirs := d.timeline, source.timeline
	switch {
	case d.systemID != source.systemID:
		return false, "another system identifier"
	case theirs.id < own.id:
		return false, "its timeline is behind"
	case theirs.id == own.id:
		if d.end() > source.end() {
			return false, "ahead of it"
		}
		return true, ""
	}
	left, known := theirs.ancestor(own.id)
	if !known {
		return false, "own timeline is not in its history"
	}
	if left < d.end() {
		return false, divergedEarlier
	}
	return true, ""
}

// isInRecovery reports whether pg_control shows the state of a standby.
func (d *data) isInRecovery() bool {
	return d.state == postgresql.ShutDownInRecovery || d.state == postgresql.InArchiveRecovery
}

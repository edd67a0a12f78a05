package pgtest

import (
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// A timeline is one history of WAL. Two with the same number are the same only
// if they are the same value: PostgreSQL sees the number (doc/protocol.md K7).
type timeline struct {
	id      uint64
	creator string
	parent  *timeline
	left    wal.LSN // where the parent was left
}

// A record is one piece of WAL. Serials are never used twice, so equal serials
// at one index mean equal WAL up to there.
type record struct {
	end      wal.LSN
	serial   int64
	timeline *timeline
	row      int64 // what a client inserted; 0: something else
}

const (
	firstLSN    = wal.LSN(0x1000000)
	recordSize  = 0x90
	bulkSize    = 0x1800 // of a record with much in it
	segmentSize = 16 << 20
)

// data is a data directory.
type data struct {
	complete bool
	systemID string
	wal      []record
	flushed  int     // records that survive a crash
	partial  int     // bytes of the record behind them, which no crash keeps
	written  wal.LSN // up to where bytes were flushed before the last start
	timeline *timeline
	newest   uint64 // highest timeline number heard of
	// pg_control.
	state              postgresql.ControlState
	checkpoint         wal.LSN
	checkpointTimeline *timeline

	standbySignal bool
	config        conf.Config // the files
	initParams    map[string]string
	slots         map[string]bool
	bulk          bool // rows are long
	copyNote      string
}

// keptData is a data directory that was set aside.
type keptData struct {
	postgresql.Aside
	*data
}

// received is the position behind all that is flushed, be it a part of a record.
func (d *data) received() wal.LSN { return d.end() + wal.LSN(d.partial) }

// end is the position behind the last flushed record.
func (d *data) end() wal.LSN {
	if d.flushed == 0 {
		return firstLSN
	}
	return d.wal[d.flushed-1].end
}

// halfway is a position between the last checkpoint and the end.
func (d *data) halfway() wal.LSN {
	n := slices.IndexFunc(d.wal[:d.flushed], func(r record) bool { return r.end > d.checkpoint })
	if n < 0 {
		return d.end()
	}
	return d.wal[(n+d.flushed-1)/2].end
}

// addRecord writes a record behind all others; it is not flushed.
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

// note writes and flushes a record that is no row.
func (d *data) note(serial int64) {
	d.flush(d.addRecord(serial, 0))
}

// flush flushes all up to a record.
func (d *data) flush(n int) {
	if n >= d.flushed {
		d.flushed, d.partial = n+1, 0
	}
}

// flushPart flushes WAL up to the middle of the record, if it is the next.
func (d *data) flushPart(n int) bool {
	if n != d.flushed || d.partial > 0 {
		return false
	}
	d.partial = int(d.wal[n].end-d.end()) / 2
	return true
}

// lose drops what was not flushed.
func (d *data) lose() {
	d.written = max(d.written, d.received())
	d.wal, d.partial = d.wal[:d.flushed], 0
}

// makeCheckpoint records where a recovery would begin.
func (d *data) makeCheckpoint() {
	d.checkpoint, d.checkpointTimeline = d.end(), d.timeline
}

// copyOf is what a base backup makes of d.
func copyOf(d *data) *data {
	return &data{
		complete: true, systemID: d.systemID, wal: d.wal[:d.flushed:d.flushed], flushed: d.flushed,
		timeline: d.timeline, newest: d.newest, state: postgresql.InProduction,
		checkpoint: d.checkpoint, checkpointTimeline: d.checkpointTimeline,
		config: d.config, initParams: maps.Clone(d.initParams), slots: map[string]bool{}, bulk: d.bulk,
	}
}

// hasFlushed reports whether the record is flushed here.
func (d *data) hasFlushed(index int, serial int64) bool {
	return d != nil && d.complete && index < d.flushed && d.wal[index].serial == serial
}

// ancestor returns the timeline with the number in t's history, and where it
// was left; ok is false when there is none.
func (t *timeline) ancestor(id uint64) (left wal.LSN, ok bool) {
	for ; t.parent != nil; t = t.parent {
		if t.parent.id == id {
			return t.left, true
		}
	}
	return 0, false
}

// history is what the history file says.
func (t *timeline) history() []cluster.TimelineHistory {
	var out []cluster.TimelineHistory
	for ; t.parent != nil; t = t.parent {
		out = append([]cluster.TimelineHistory{{TimelineID: t.parent.id, SwitchPoint: t.left, Reason: "no recovery target specified"}}, out...)
	}
	return out
}

// sameWAL reports whether what d has is the beginning of what source has.
func sameWAL(d, source *data) bool {
	n := d.flushed
	return n == 0 || n <= source.flushed && source.wal[n-1].serial == d.wal[n-1].serial
}

const forkedOffBefore = "its timeline forked off before the own position"

// streams reports whether PostgreSQL lets a standby with d stream from source,
// by the numbers that it knows. Why is for the trace.
func streams(d, source *data) (ok bool, why string) {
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
		return false, forkedOffBefore
	}
	return true, ""
}

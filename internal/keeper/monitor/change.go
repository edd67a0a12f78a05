package monitor

import (
	"stolon/internal/postgresql"
)

// A Change is something that the keeper has done to the instance, or is about to do. The next sample would show its
// effect too late or not at all, so the keeper passes it to Monitor.Record. This file has all types of Change, each
// with the conclusion that the monitor draws from it.
type Change interface {
	// apply updates the monitor's state. The caller holds Monitor.mu.
	apply(m *Monitor)
}

// Record applies a change to the latest observation. Apart from the samples and probes, it is the only input of the
// Monitor's state.
func (m *Monitor) Record(change Change) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change.apply(m)
}

// Starting precedes a start of the instance. The instance may then write or receive WAL, so the end of its WAL is no
// longer exact. It no longer acts on an earlier request for a promotion either.
type Starting struct{}

func (Starting) apply(m *Monitor) {
	m.latest.WALEnd.Exact = false
	m.expectedTimeline = 0
}

// Promoting precedes the request for a promotion, which will create Timeline (protocol.md K7).
type Promoting struct{ Timeline uint64 }

func (c Promoting) apply(m *Monitor) {
	m.latest.WALEnd.Exact = false
	m.expectedTimeline = c.Timeline
}

// Following precedes a reload that gives a standby an upstream, from which the standby may receive WAL.
type Following struct{}

func (Following) apply(m *Monitor) { m.latest.WALEnd.Exact = false }

// WALEndKnown gives the end of a stopped instance's WAL, beyond which the data has no transactions of its own. Any
// later WAL is that of crash recovery, or was received from the cluster in a failed attempt to follow.
type WALEndKnown struct{ End postgresql.WALEnd }

func (c WALEndKnown) apply(m *Monitor) { m.latest.WALEnd = c.End }

// Stopped follows a shutdown of the instance, after which its last sample must not be published.
type Stopped struct{}

func (Stopped) apply(m *Monitor) {
	m.latest.Queried = false
	m.latest.Sample = postgresql.Sample{}
	m.latest.Followers = postgresql.Followers{Unverified: m.latest.Unverified}
	m.latest.LimitsTooLow = false
	m.latest.Stages = nil
}

// Unreadable reports that the instance is down and its data directory can't be read, so that every Refresh fails.
type Unreadable struct{}

func (Unreadable) apply(m *Monitor) {
	Stopped{}.apply(m)
	m.latest.Running = false
}

// Rewriting precedes pg_rewind, or the restore of a backup over the data. The recovery of the result begins at an
// earlier position, so it must count as progress even at positions that the previous data had passed.
type Rewriting struct{}

func (Rewriting) apply(m *Monitor) {
	m.latest.WALEnd.Exact = false
	m.progress.forgetPositions()
}

// DataReplaced reports that the data directory has other data, of whose WAL nothing is known yet.
type DataReplaced struct{}

func (DataReplaced) apply(m *Monitor) { m.latest.WALEnd = postgresql.WALEnd{} }

// SlotDropped follows the removal of a replication slot. A later slot with the same name counts as new.
type SlotDropped struct{ Name string }

func (c SlotDropped) apply(m *Monitor) { m.followers.forgetSlot(c.Name) }

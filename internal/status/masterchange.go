package status

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// MasterChange groups the history entries of one failover or switchover. Entries that are not in the
// history are nil; Elected never is.
type MasterChange struct {
	// Planned is true for a switchover that did not turn into a failover.
	Planned bool

	// Requested is the operator's request to fail the old master.
	Requested *cluster.HistoryEntry
	// SwitchoverStarted has the reason for a switchover.
	SwitchoverStarted *cluster.HistoryEntry
	// SwitchoverFailed says why a switchover in progress failed.
	SwitchoverFailed *cluster.HistoryEntry
	// Failed says what was wrong with the old master.
	Failed *cluster.HistoryEntry
	// UncleanShutdown says why a master that an operator failed did not shut down cleanly.
	UncleanShutdown *cluster.HistoryEntry
	// Unreplicated lists the replication slots and unlogged tables that a switchover lost.
	Unreplicated *cluster.HistoryEntry

	// Fenced is when the route was removed. It is the start of the outage.
	Fenced *cluster.HistoryEntry
	// Elected is the election of the new master.
	Elected *cluster.HistoryEntry
	// Fetched says which WAL the new master fetched from another standby before its promotion.
	Fetched *cluster.HistoryEntry
	// Routed is when the route to the new master was written.
	Routed *cluster.HistoryEntry
	// Writable is the end of the outage. It is Routed, unless commits had to wait for a synchronous
	// standby.
	Writable *cluster.HistoryEntry
}

// MasterChanges returns the changes of master in a history, the latest first. An outage after which
// clients got the same master again is not a change.
func MasterChanges(h cluster.History) []MasterChange {
	var changes []MasterChange
	var pending MasterChange // the entries that precede the next election

	for i := range h {
		e := &h[i]
		last := &MasterChange{}
		if len(changes) > 0 {
			last = &changes[len(changes)-1]
		}

		switch e.What {
		case event.MasterElected:
			changes = append(changes, pending.withElection(e, last))
			pending = MasterChange{}
		case event.FetchedWAL:
			if last.Elected != nil && last.Elected.DB == e.DB {
				last.Fetched = e
			}
		case event.ProxiesRouted:
			if last.Routed == nil && pending.Fenced == nil {
				last.Routed = e
			}
			pending = MasterChange{}
		default:
			pending = pending.with(e)
		}

		if EndsOutage(e) {
			for n := len(changes) - 1; n >= 0 && changes[n].Writable == nil; n-- {
				changes[n].Writable = e
			}
		}
	}

	slices.Reverse(changes)
	return changes
}

// with returns the change with an entry that precedes the election.
func (c MasterChange) with(e *cluster.HistoryEntry) MasterChange {
	if e.What.Fences() && c.Fenced == nil {
		c.Fenced = e
		c.Planned = e.What == event.SwitchoverFenced
	}

	switch e.What {
	case event.MasterFailed:
		c.Failed = e
		c.Planned = false
	case event.SwitchoverFailed:
		c.SwitchoverFailed = e
		c.Planned = false // the target may still be elected, but in a failover
	case event.SwitchoverStarted:
		c.SwitchoverStarted = e
	case event.FailkeeperRequested:
		c.Requested = e
	case event.UnreplicatedDataLost:
		c.Unreplicated = e
	case event.UncleanMasterShutdown:
		c.UncleanShutdown = e
	}
	return c
}

// withElection returns the change that ends with the election.
func (c MasterChange) withElection(election *cluster.HistoryEntry, previous *MasterChange) MasterChange {
	c.Elected = election
	if c.Fenced == nil && previous.Routed == nil {
		c.Fenced = previous.Fenced // the previous master failed before clients were routed to it
	}
	if c.Requested != nil && c.Requested.Keeper != c.From() {
		c.Requested = nil
	}
	return c
}

// EndsOutage reports whether commits could be acknowledged from this entry on.
func EndsOutage(e *cluster.HistoryEntry) bool {
	if e.What == event.ProxiesRouted {
		return !e.Evidence.CommitsStillWait()
	}
	return e.What == event.CommitsAcknowledged
}

// CommitsWaited reports whether commits waited for a synchronous standby after clients were routed to
// the new master, or still do.
func (c MasterChange) CommitsWaited() bool {
	return c.Routed != nil && c.Routed.Evidence.CommitsStillWait()
}

// From returns the keeper of the old master, or "" if it is unknown.
func (c MasterChange) From() string {
	switch {
	case c.Failed != nil:
		return c.Failed.Keeper
	case c.Fenced != nil:
		return c.Fenced.Keeper
	}
	return ""
}

// Why returns what was wrong with the old master, or "" if it was healthy.
func (c MasterChange) Why() string {
	if c.Failed == nil {
		return ""
	}
	return c.Failed.Why
}

// Includes reports whether the decision that was made at that time is part of the change.
func (c MasterChange) Includes(at time.Time) bool {
	decisions := []*cluster.HistoryEntry{c.Fenced, c.Failed, c.Elected}
	return slices.ContainsFunc(decisions, func(e *cluster.HistoryEntry) bool { return e != nil && e.Time.Equal(at) })
}

// Election returns the time from Fenced to Elected. See Elapsed.
func (c MasterChange) Election() (time.Duration, bool) { return Elapsed(c.Fenced, c.Elected) }

// Promotion returns the time from Elected to Routed. See Elapsed.
func (c MasterChange) Promotion() (time.Duration, bool) { return Elapsed(c.Elected, c.Routed) }

// Synchronization returns the time from Routed to Writable. See Elapsed.
func (c MasterChange) Synchronization() (time.Duration, bool) { return Elapsed(c.Routed, c.Writable) }

// Outage returns the time from Fenced to Writable. See Elapsed.
func (c MasterChange) Outage() (time.Duration, bool) { return Elapsed(c.Fenced, c.Writable) }

// Elapsed returns the time between two entries. It returns false if one of them is nil, or if different
// processes wrote them, because their clocks may differ.
func Elapsed(from, to *cluster.HistoryEntry) (time.Duration, bool) {
	if from == nil || to == nil || from.By != to.By {
		return 0, false
	}
	return to.Time.Sub(from.Time), true
}

package report

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// MasterChange is one change of master as recorded in the history. Missing entries are nil.
type MasterChange struct {
	// At Cut the proxies were told to disconnect all clients, at Elected the new master was
	// elected, and at Routed the proxies were told to forward clients to it.
	Cut, Elected, Routed *cluster.HistoryEntry
	// Writable is the end of the outage: from then on commits could be acknowledged. It is Routed,
	// unless commits had to wait for a synchronous standby.
	Writable *cluster.HistoryEntry
	// Fetched says which WAL the new master fetched from another standby before its promotion.
	Fetched *cluster.HistoryEntry
	// Begun says why the master was to move, if this is or was a switchover.
	Begun *cluster.HistoryEntry
	// Asked is the operator's request to fail the old master; nil if there was none.
	Asked *cluster.HistoryEntry
	// Failed says what was wrong with the old master; nil if it was healthy.
	Failed *cluster.HistoryEntry
	// NotShutDown says why a master that an operator failed did not shut down normally; nil
	// if it did, or if it was not told to.
	NotShutDown *cluster.HistoryEntry
	// Unreplicated lists the replication slots and unlogged tables that a switchover lost; nil for none.
	Unreplicated *cluster.HistoryEntry
	// GivenUp says why a switchover failed that was under way; nil if there was none.
	GivenUp *cluster.HistoryEntry
	Planned bool // a switchover, not a failover
}

// MasterChanges returns the changes of master in a history, the last one first. If clients
// got the same master again, that is no change.
func MasterChanges(h cluster.History) []MasterChange {
	var out []MasterChange
	var now MasterChange
	for i := range h {
		switch e := &h[i]; {
		case e.What.Fences():
			if now.Cut == nil {
				now.Cut, now.Planned = e, e.What == event.SwitchoverFenced
			}
			if e.What == event.MasterFailed {
				now.Failed, now.Planned = e, false
			}
		case e.What == event.SwitchoverStarted:
			now.Begun = e
		case e.What == event.FailkeeperRequested:
			now.Asked = e
		case e.What == event.UnreplicatedDataLost:
			now.Unreplicated = e
		case e.What == event.UncleanMasterShutdown:
			now.NotShutDown = e
		case e.What == event.SwitchoverFailed:
			now.Planned, now.GivenUp = false, e // the target may still be elected, but then in a failover
		case e.What == event.MasterElected:
			if n := len(out); n > 0 && now.Cut == nil && out[n-1].Routed == nil {
				now.Cut = out[n-1].Cut // the previous one failed before clients were forwarded to it
			}
			now.Elected = e
			if now.Asked != nil && now.Asked.Keeper != now.From() {
				now.Asked = nil
			}
			out = append(out, now)
			now = MasterChange{}
		case e.What == event.FetchedWAL:
			if n := len(out); n > 0 && out[n-1].Elected.DB == e.DB {
				out[n-1].Fetched = e
			}
		case e.What == event.ProxiesRouted:
			if n := len(out); n > 0 && out[n-1].Routed == nil && now.Cut == nil {
				out[n-1].Routed = e
			}
			now = MasterChange{}
		}
		if endsOutage(&h[i]) {
			for n := len(out) - 1; n >= 0 && out[n].Writable == nil; n-- {
				out[n].Writable = &h[i]
			}
		}
	}
	slices.Reverse(out)
	return out
}

// endsOutage reports whether commits could be acknowledged from this entry on.
func endsOutage(e *cluster.HistoryEntry) bool {
	return e.What == event.CommitsAcknowledged || e.What == event.ProxiesRouted && !e.Evidence.CommitsStillWait()
}

// CommitsWaited reports whether commits waited for a synchronous standby after clients were routed
// to the new master, or still do.
func (c MasterChange) CommitsWaited() bool {
	return c.Routed != nil && c.Routed.Evidence.CommitsStillWait()
}

// From returns the keeper of the replaced master, "" if it is unknown.
func (c MasterChange) From() string {
	switch {
	case c.Failed != nil:
		return c.Failed.Keeper
	case c.Cut != nil:
		return c.Cut.Keeper
	}
	return ""
}

// Includes reports whether a decision made at that time is part of the change.
func (c MasterChange) Includes(at time.Time) bool {
	return slices.ContainsFunc([]*cluster.HistoryEntry{c.Cut, c.Failed, c.Elected}, func(e *cluster.HistoryEntry) bool { return e != nil && e.Time.Equal(at) })
}

// Why returns what was wrong with the old master, such as "the master is dead"; "" if it was
// healthy.
func (c MasterChange) Why() string {
	if c.Failed == nil {
		return ""
	}
	return c.Failed.Why
}

// between returns the time between two entries. It reports false if one of them is missing, or
// if they are of two sentinels, whose clocks may differ.
func between(from, to *cluster.HistoryEntry) (time.Duration, bool) {
	if from == nil || to == nil || from.By != to.By {
		return 0, false
	}
	return to.Time.Sub(from.Time), true
}

// Election returns the time from Cut to Elected, Promotion that from Elected to Routed,
// Synchronization that from Routed to Writable, and Outage their sum. Each reports false if the
// time is unknown.
func (c MasterChange) Election() (time.Duration, bool)        { return between(c.Cut, c.Elected) }
func (c MasterChange) Promotion() (time.Duration, bool)       { return between(c.Elected, c.Routed) }
func (c MasterChange) Synchronization() (time.Duration, bool) { return between(c.Routed, c.Writable) }
func (c MasterChange) Outage() (time.Duration, bool)          { return between(c.Cut, c.Writable) }

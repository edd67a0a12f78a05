package cluster

import (
	"slices"
	"time"

	"stolon/internal/event"
)

// MasterChange is the leader's record of one failover, switchover or upgrade. It is stored in the history entry with
// which the change began. "stolonctl history --explain", the status page and the metrics are all derived from it.
type MasterChange struct {
	// From and To are keeper UIDs. To is "" until the election, and stays so if clients get the same master again.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Planned is true for a switchover that did not turn into a failover.
	Planned bool   `json:"planned,omitempty"`
	Why     string `json:"reason,omitempty"`
	By      string `json:"by,omitempty"` // the sentinel that elected To

	// The ends of the phases, by the wall clock of the sentinel that led then. Each is zero until it has happened.
	// Writable is Routed, unless commits had to wait for a synchronous standby.
	Fenced   time.Time `json:"fenced"`
	Elected  time.Time `json:"elected,omitzero"`
	Routed   time.Time `json:"routed,omitzero"`
	Writable time.Time `json:"writable,omitzero"`

	Failure  event.Evidence `json:"failure,omitzero"`
	Election event.Evidence `json:"election,omitzero"`

	// Entries is the history from this change until the next. Only MasterChanges sets it.
	Entries History `json:"-"`
}

// DetectionTime returns the time from the failure of the old master to the fence, or 0 if the old master was alive or
// nothing is known. If certain is false, the time is counted from when the master was last known to be healthy, and is
// an upper bound.
func (c MasterChange) DetectionTime() (d time.Duration, certain bool) {
	since := func(t time.Time) time.Duration { return max(0, c.Fenced.Sub(t)) }
	switch failure := c.Failure; {
	case failure.Stopped:
		return since(failure.LastHealthy), true
	case c.Election.Complete && !c.Planned: // the master was alive until an operator failed it
	case !failure.Lost.IsZero():
		return since(failure.Lost), true
	case !failure.LastHealthy.IsZero() && !failure.LastHealthy.After(c.Fenced):
		return since(failure.LastHealthy), false
	}
	return 0, true
}

// ElectionTime returns the time from the fence to the election.
func (c MasterChange) ElectionTime() time.Duration { return max(0, c.Elected.Sub(c.Fenced)) }

// PromotionTime returns the time from the election to the route, or 0 until then.
func (c MasterChange) PromotionTime() time.Duration { return max(0, c.Routed.Sub(c.Elected)) }

// SynchronizationTime returns how long commits waited after the route, or 0 until they no longer do.
func (c MasterChange) SynchronizationTime() time.Duration { return max(0, c.Writable.Sub(c.Routed)) }

// Outage returns the time from the fence until commits were acknowledged again, or 0 until then. For clients it began
// DetectionTime earlier.
func (c MasterChange) Outage() time.Duration { return max(0, c.Writable.Sub(c.Fenced)) }

// DescribeOutage returns for how long clients could not commit, such as "1.2s" or "1.2s to 6s".
func (c MasterChange) DescribeOutage(precision time.Duration) string {
	undetected, certain := c.DetectionTime()
	total := (undetected + c.Outage()).Round(precision).String()
	if !certain {
		return c.Outage().Round(precision).String() + " to " + total
	}
	return total
}

// Effect returns what the outage meant for clients, as the predicate of a sentence.
func (c MasterChange) Effect() string {
	if c.Writable.Equal(c.Routed) {
		return "had no master"
	}
	return "could not commit"
}

// Record returns the history followed by an entry of the leader, and advances the MasterChange to which the entry
// belongs. evidence is that of the entry's event, or nil. Record doesn't modify h.
func (h History) Record(e HistoryEntry, evidence *event.Evidence) History {
	if evidence == nil {
		evidence = &event.Evidence{}
	}
	h = append(slices.Clone(h), e)
	c, index := h.LastChange()
	fenced := index >= 0 && c.Routed.IsZero()
	awaitsElection := fenced && c.To == ""

	switch begins := e.What.Fences() || e.What == event.MasterElected; {
	case begins && awaitsElection:
	case e.What == event.MasterElected && fenced: // the elected master has failed too
		c, index = MasterChange{From: c.To, Fenced: c.Fenced}, len(h)-1
	case e.What == event.MasterElected: // a sentinel of 0.17 has fenced the proxies
		c, index = MasterChange{Fenced: e.Time}, len(h)-1
	case begins:
		c, index = MasterChange{From: e.Keeper, Fenced: e.Time}, len(h)-1
	case index < 0, !c.Writable.IsZero():
		return h.With()
	}

	switch e.What {
	case event.SwitchoverFenced:
		c.Planned, c.Why, c.Failure = true, h.Last(event.SwitchoverStarted).Why, *evidence
	case event.DemotionFenced:
		c.Planned, c.Why = true, e.Why
	case event.DemotionFailed:
		if awaitsElection {
			c.Planned, c.Why = false, "a demotion was in progress, and failed: "+e.Why
		}
	case event.UpgradeFenced:
		c.Why = "it failed during an upgrade" // otherwise no master is elected
	case event.SwitchoverFailed:
		if awaitsElection {
			c.Planned, c.Why = false, "a switchover was in progress, and failed: "+e.Why
		}
	case event.MasterFailed:
		c.Planned, c.Why, c.Failure = false, e.Why, *evidence
		if request := h[:len(h)-1].sinceLastChange().Last(event.FailkeeperRequested); request.Keeper == c.From {
			c.Why += " (" + request.By + ")"
		}
	case event.MasterElected:
		c.To, c.By, c.Elected, c.Election = e.Keeper, e.By, e.Time, *evidence
	case event.ProxiesRouted:
		c.Routed = e.Time
		if !evidence.CommitsWait {
			c.Writable = e.Time
		}
	case event.CommitsAcknowledged:
		c.Writable = e.Time
	}

	h[index].Change = &c
	return h.With()
}

// LastChange returns the latest record, even if it has no election, and the index of its entry, which is -1 if there
// is none.
func (h History) LastChange() (c MasterChange, index int) {
	for i, e := range slices.Backward(h) {
		if e.Change != nil {
			return *e.Change, i
		}
	}
	return MasterChange{}, -1
}

func (h History) sinceLastChange() History {
	_, index := h.LastChange()
	return h[index+1:]
}

// Last returns the latest entry with that code, or the zero value.
func (h History) Last(what event.Code) HistoryEntry {
	for _, e := range slices.Backward(h) {
		if e.What == what {
			return e
		}
	}
	return HistoryEntry{}
}

// MasterChanges returns the changes in which a master was elected, the latest first.
func (h History) MasterChanges() []MasterChange {
	var changes []MasterChange
	for c, index := h.LastChange(); index >= 0; c, index = h.LastChange() {
		h, c.Entries = h[:index], h[index:]
		if c.To != "" {
			changes = append(changes, c)
		}
	}
	return changes
}

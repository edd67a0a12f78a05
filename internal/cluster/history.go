package cluster

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"stolon/internal/event"
)

// ExtHistory is the name below ext/ of the cluster's History. What sentinels and stolonctl do is
// written together with the cluster data, so that it holds what was done and nothing else. What
// keepers report is added later (KeeperInfo.Events).
const ExtHistory = "history"

// maxHistory and maxHistorySize bound a History: every sentinel reads it in each
// sleepInterval.
const maxHistory, maxHistorySize = 200, 32 << 10

// HistoryEntry is something that was done to the cluster, or that a decision went by.
type HistoryEntry struct {
	Time   time.Time  `json:"time"` // by the clock of the process that wrote it
	What   event.Code `json:"what"`
	Keeper string     `json:"keeper,omitempty"`
	DB     string     `json:"db,omitempty"`
	Why    string     `json:"why,omitempty"`
	By     string     `json:"by"` // "sentinel UID", "keeper UID", or who ran stolonctl and where
	// Evidence is what a change of master was decided on; nil for anything else.
	Evidence *event.Evidence `json:"account,omitempty"`
}

// IsByOperator reports whether an operator caused the entry, rather than a daemon.
func (e HistoryEntry) IsByOperator() bool {
	daemon, uid, _ := strings.Cut(e.By, " ")
	if daemon == "keeper" {
		return uid != e.Keeper
	}
	return daemon != "sentinel" && daemon != "proxy"
}

// entryFields is HistoryEntry without its methods.
type entryFields HistoryEntry

// MarshalJSON writes the entry with the stored name of its code.
func (e HistoryEntry) MarshalJSON() ([]byte, error) {
	e.What = event.Code(e.What.StoredName())
	return json.Marshal(entryFields(e))
}

// UnmarshalJSON is the inverse of MarshalJSON.
func (e *HistoryEntry) UnmarshalJSON(data []byte) error {
	if err := json.Unmarshal(data, (*entryFields)(e)); err != nil {
		return err
	}
	e.What = event.ParseStoredName(string(e.What))
	return nil
}

// MostEvents is how many events a keeper publishes.
const MostEvents = 3

// mostOfKeeper is how many events of one keeper a History holds.
const mostOfKeeper = 20

func (e HistoryEntry) size() int {
	n := len(e.What.StoredName()) + len(e.Keeper) + len(e.DB) + len(e.Why) + len(e.By) + 120 // for names and the time
	if e.Evidence != nil {
		n += 100
		for _, f := range e.Evidence.Facts {
			n += len(f) + 3
		}
	}
	return n
}

// ExtDecisions is the name below ext/ of the cluster's RecordedDecisions.
const ExtDecisions = "decisions"

// maxDecisions bounds the RecordedDecisions, in bytes before their encoding.
const maxDecisions = 24 << 10

// RecordedDecisions are what the last decisions on who is master went by, the oldest first.
type RecordedDecisions []RecordedDecision

// RecordedDecision is what one decision went by.
type RecordedDecision struct {
	Time      time.Time `json:"time"`      // that of its HistoryEntry
	Recording []byte    `json:"recording"` // see package sentinel
}

// ParseRecordedDecisions reads stored RecordedDecisions. What can't be read is an empty list.
func ParseRecordedDecisions(value []byte) RecordedDecisions {
	var r RecordedDecisions
	if json.Unmarshal(value, &r) != nil {
		return nil
	}
	return r
}

// With returns the recordings with more, and without the oldest ones where there is too much.
func (r RecordedDecisions) With(more ...RecordedDecision) RecordedDecisions {
	all := append(append(RecordedDecisions{}, r...), more...)
	first, size := len(all), 0
	for first > 0 {
		if size += len(all[first-1].Recording); size > maxDecisions {
			break
		}
		first--
	}
	return all[first:]
}

// History is what was done to the cluster, the oldest first.
type History []HistoryEntry

// ParseHistory reads a stored History. What can't be read is an empty one: it decides
// nothing, and a new one can begin.
func ParseHistory(value []byte) History {
	var h History
	if json.Unmarshal(value, &h) != nil {
		return nil
	}
	return h
}

// With returns the history with the entries added, and without the oldest ones where
// there are too many. It doesn't change h.
func (h History) With(entries ...HistoryEntry) History {
	all := append(append(History{}, h...), entries...)
	first, size := len(all), 0
	for first > 0 && len(all)-first < maxHistory {
		if size += all[first-1].size(); size > maxHistorySize {
			break
		}
		first--
	}
	return all[first:]
}

// eventID tells events of keepers apart.
type eventID struct {
	keeper string
	what   event.Code
	time   int64
}

func (e HistoryEntry) id() eventID { return eventID{e.Keeper, e.What, e.Time.UnixNano()} }

// Merge returns the history with the events that it lacks, each behind what happened before it,
// and reports whether there are any. It leaves out those that are too old to be kept, and those
// that would take the place of other published events. So each merge has more of the events than the one
// before, and there is always a last one. It doesn't change h.
func (h History) Merge(events []HistoryEntry) (merged History, more bool) {
	published := map[eventID]bool{}
	for _, e := range events {
		published[e.id()] = true
	}
	there := h.count(published)
	for _, e := range events {
		if slices.ContainsFunc(h, func(old HistoryEntry) bool { return old.id() == e.id() }) {
			continue
		}
		at := len(h)
		for at > 0 && h[at-1].Time.After(e.Time) {
			at--
		}
		next := slices.Insert(slices.Clone(h), at, e).withFewerBy(e.By).With()
		if n := next.count(published); n > there {
			h, there, more = next, n, true
		}
	}
	return h, more
}

// withFewerBy removes the oldest event of a keeper that has too many. One whose PostgreSQL ends
// again and again would replace everything else.
func (h History) withFewerBy(keeper string) History {
	n := 0
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].By == keeper {
			n++
		}
		if n > mostOfKeeper {
			return slices.Delete(h, i, i+1)
		}
	}
	return h
}

func (h History) count(events map[eventID]bool) (n int) {
	for _, e := range h {
		if events[e.id()] {
			n++
		}
	}
	return n
}

package cluster

import (
	"slices"
	"strings"
	"time"

	"stolon/internal/event"
)

// Limits of a History. Every sentinel reads it once per sleepInterval, so it must stay small.
const (
	maxHistoryEntries = 200
	maxHistorySize    = 32 << 10 // in bytes of JSON

	// maxEntriesPerKeeper prevents a crash loop from evicting all other entries.
	maxEntriesPerKeeper = 20
)

// MaxPublishedEvents is how many of its latest events a keeper publishes in its info.
const MaxPublishedEvents = 3

// History lists the changes to the cluster, the oldest first.
//
// Sentinels and stolonctl write their entries in the same transaction as the cluster data, so an entry
// exists if and only if its change was made. The leading sentinel merges the events of keepers and
// proxies later.
type History []HistoryEntry

// HistoryEntry is a change to the cluster, or an observation that led to one.
type HistoryEntry struct {
	Time   time.Time  `json:"time"` // by the clock of the process that wrote it
	What   event.Code `json:"code"`
	Keeper string     `json:"keeper,omitempty"`
	DB     string     `json:"db,omitempty"`
	Why    string     `json:"reason,omitempty"`
	By     string     `json:"by"` // "sentinel UID", "keeper UID", "proxy UID", or the operator's user@host
	// Change is set in the entry with which a change of master began.
	Change *MasterChange `json:"change,omitempty"`
}

// IsByOperator reports whether an operator caused the entry, rather than a daemon.
func (e HistoryEntry) IsByOperator() bool {
	daemon, uid, _ := strings.Cut(e.By, " ")
	if daemon == "keeper" {
		return uid != e.Keeper
	}
	return daemon != "sentinel" && daemon != "proxy"
}

// size estimates the length of the entry's JSON.
func (e HistoryEntry) size() int {
	// The overheads cover the field names, the punctuation and the times.
	const (
		entryOverhead  = 120
		changeOverhead = 450
		factOverhead   = 3
	)

	size := entryOverhead + len(e.What) + len(e.Keeper) + len(e.DB) + len(e.Why) + len(e.By)
	if c := e.Change; c != nil {
		size += changeOverhead + len(c.From) + len(c.To) + len(c.Why) + len(c.By)
		for _, fact := range slices.Concat(c.Failure.Facts, c.Election.Facts) {
			size += factOverhead + len(fact)
		}
	}
	return size
}

// ParseHistory decodes a stored History. It returns nil if that is invalid: no decision depends on the
// history, so a new one can start.
func ParseHistory(value []byte) History {
	var h History
	if Unmarshal(value, &h) != nil {
		return nil
	}
	return h
}

// With returns the history followed by the entries, without the oldest ones that exceed the limits.
// It doesn't modify h.
func (h History) With(entries ...HistoryEntry) History {
	all := append(append(History{}, h...), entries...)
	all = all[max(0, len(all)-maxHistoryEntries):]
	return all.withinSizeLimit()
}

// entryID identifies a published event.
type entryID struct {
	keeper string
	what   event.Code
	time   int64
}

func (e HistoryEntry) id() entryID { return entryID{e.Keeper, e.What, e.Time.UnixNano()} }

// Merge inserts the published events that the history lacks, in the order of their times, and reports
// whether it inserted any. It doesn't modify h.
//
// It skips an event that is too old to be kept, or that would evict another published event. So each
// merge increases the number of published events in the history, and repeated merges terminate.
func (h History) Merge(events []HistoryEntry) (merged History, changed bool) {
	published := map[entryID]bool{}
	for _, e := range events {
		published[e.id()] = true
	}

	included := h.count(published)
	for _, e := range events {
		if slices.ContainsFunc(h, func(old HistoryEntry) bool { return old.id() == e.id() }) {
			continue
		}
		next := h.withInserted(e)
		if n := next.count(published); n > included {
			h = next
			included = n
			changed = true
		}
	}
	return h, changed
}

// withInserted returns a copy of the history with e at the position of its time, within all limits.
func (h History) withInserted(e HistoryEntry) History {
	at := len(h)
	for at > 0 && h[at-1].Time.After(e.Time) {
		at--
	}
	h = slices.Insert(slices.Clone(h), at, e)

	byAuthor := 0
	for i, other := range slices.Backward(h) {
		if other.By == e.By {
			byAuthor++
		}
		if byAuthor > maxEntriesPerKeeper {
			return slices.Delete(h, i, i+1).With()
		}
	}
	return h.With()
}

func (h History) count(ids map[entryID]bool) int {
	n := 0
	for _, e := range h {
		if ids[e.id()] {
			n++
		}
	}
	return n
}

// withinSizeLimit returns the longest suffix of the history that is within maxHistorySize.
func (h History) withinSizeLimit() History {
	total := 0
	for i, e := range slices.Backward(h) {
		if total += e.size(); total > maxHistorySize {
			return h[i+1:]
		}
	}
	return h
}

package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"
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
	Time   time.Time `json:"time"` // by the clock of the process that wrote it
	What   string    `json:"what"`
	Keeper string    `json:"keeper,omitempty"`
	DB     string    `json:"db,omitempty"`
	Why    string    `json:"why,omitempty"`
	By     string    `json:"by"` // "sentinel UID", "keeper UID", or who ran stolonctl and where
	// Account is what a change of master was decided on; nil for anything else.
	Account *Account `json:"account,omitempty"`
}

// What the events of keepers say. Programs read it in the history, so it never changes.
const (
	// StoreUnreached is that a proxy has disconnected its clients because it did not reach the
	// store; the proxy publishes it once it does again.
	StoreUnreached = "clients disconnected"
	// PostgresStartedAgain is that PostgreSQL had ended, and was started by the same keeper
	// process.
	PostgresStartedAgain = "PostgreSQL started again"
	// PostgresStarted is that a new keeper process has started PostgreSQL, as after a reboot.
	PostgresStarted = "PostgreSQL started by a new keeper process"
	// PostgresRestarted is that the keeper has restarted PostgreSQL.
	PostgresRestarted = "PostgreSQL restarted"
	// FetchedWAL is that an elected standby has fetched WAL from a standby that was ahead of it.
	FetchedWAL = "fetched WAL before its promotion"
	// How a standby got its data.
	StandbyKeptData = "became a standby with the data it had"
	StandbyRewound  = "became a standby after pg_rewind"
	StandbyCopied   = "became a standby by a copy"
)

// MostEvents is how many events a keeper publishes.
const MostEvents = 3

// mostOfKeeper is how many events of one keeper a History holds.
const mostOfKeeper = 20

func (e HistoryEntry) size() int {
	n := len(e.What) + len(e.Keeper) + len(e.DB) + len(e.Why) + len(e.By) + 120 // for names and the time
	if e.Account != nil {
		n += 100
		for _, f := range e.Account.Facts {
			n += len(f) + 3
		}
	}
	return n
}

// Account is what was seen when a master failed, or who was compared when one was
// elected. It is for people to read.
type Account struct {
	// Facts are sentences without a full stop, about the master or the candidates.
	Facts []string `json:"facts"`
	// Heard is when the failed master was last known to be well: when its keeper gave its last
	// sign of life, or first said that PostgreSQL isn't well. It is by the sentinel's wall clock.
	Heard time.Time `json:"heard,omitzero"`
	// Stopped reports that the failed master's keeper had been stopped in the normal way: Heard
	// is when it said so for the last time.
	Stopped bool `json:"stopped,omitempty"`
	// Lost is when another process first said that the failed master had broken off and refuses
	// connections, by the same clock; zero when none did.
	Lost time.Time `json:"lost,omitzero"`
	// Synchronous reports that commits had waited for the elected one, and Behind how much of the
	// old master's WAL it lacked by the last reports, in bytes.
	Synchronous bool   `json:"synchronous,omitempty"`
	Behind      uint64 `json:"behind,omitempty"`
	// Complete reports that the old master had been shut down, and the elected one had all that
	// was written there.
	Complete bool `json:"complete,omitempty"`
	// CommitsWait reports that clients were routed to a master that could not acknowledge commits
	// yet. A later entry records the end of the outage.
	CommitsWait bool `json:"commitsWait,omitempty"`
}

// CommitsStillWait returns CommitsWait, or false for a nil Account.
func (a *Account) CommitsStillWait() bool { return a != nil && a.CommitsWait }

// mostFacts bounds an Account.
const mostFacts = 12

// Bounded returns the account without the facts that are too many.
func (a *Account) Bounded() *Account {
	if more := len(a.Facts) - mostFacts; more > 0 {
		a.Facts = append(a.Facts[:mostFacts:mostFacts], fmt.Sprintf("%d more", more))
	}
	return a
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
	keeper, what string
	time         int64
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

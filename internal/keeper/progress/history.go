package progress

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
)

// History has the latest events of the instance. The leading sentinel adds them to the cluster's history.
type History struct {
	snapshots snapshot.Source
	changed   mono.Signal
	entries   snapshot.Latest[[]cluster.HistoryEntry]
	adding    sync.Mutex
	failovers atomic.Int64
}

// FailedOver reports that the instance has been promoted without a switchover, which would have recorded its losses.
func (h *History) FailedOver() { h.failovers.Add(1) }

// Failovers counts the calls of FailedOver.
func (h *History) Failovers() int64 { return h.failovers.Load() }

// Latest returns the events, the oldest first.
func (h *History) Latest() []cluster.HistoryEntry { return h.entries.Get() }

// Add publishes an event.
func (h *History) Add(code event.Code, why string) {
	keeperUID := h.snapshots.Cluster().KeeperUID
	entry := cluster.HistoryEntry{
		Time:   cluster.Published(time.Now()),
		What:   code,
		Keeper: keeperUID,
		DB:     h.snapshots.Stored().DB.UID,
		Why:    why,
		By:     "keeper " + keeperUID,
	}

	h.adding.Lock()
	defer h.adding.Unlock()
	entries := append(slices.Clone(h.entries.Get()), entry)
	h.entries.Set(entries[max(0, len(entries)-cluster.MaxPublishedEvents):])
	h.changed.Notify()
}

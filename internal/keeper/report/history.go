package report

import (
	"slices"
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
}

// Add publishes an event. Only the goroutine that executes the steps may call it.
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

	entries := append(slices.Clone(h.entries.Get()), entry)
	h.entries.Set(entries[max(0, len(entries)-cluster.MaxPublishedEvents):])
	h.changed.Notify()
}

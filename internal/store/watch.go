package store

import (
	"context"
	"iter"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// A Watcher maintains a copy of the cluster's State. The copy may lag behind the store, so it can be a reason to read,
// but never to act (protocol.md C6). It changes only in Apply and Drain. Use it from one goroutine.
type Watcher struct {
	client  *Client
	changes <-chan kv.Change
	mirror  kv.Mirror
	resets  int
}

// NewWatcher watches the cluster until ctx ends. While the store is unreachable the watch keeps reconnecting.
func (c *Client) NewWatcher(ctx context.Context) *Watcher {
	return &Watcher{client: c, changes: c.backend.Watch(ctx, c.keys.Base())}
}

// Changes returns a channel for use in a select. Pass each value to Apply. The channel is closed when the watch ends.
func (w *Watcher) Changes() <-chan kv.Change { return w.changes }

// Apply updates the copy with a value from Changes.
func (w *Watcher) Apply(change kv.Change) {
	if change.Reset {
		w.resets++
	}
	w.mirror.Apply(change)
}

// Drain applies the pending changes without blocking, and reports whether there were any.
func (w *Watcher) Drain() (changed bool) {
	for {
		select {
		case change, ok := <-w.changes:
			if !ok {
				return changed
			}
			w.Apply(change)
			changed = true
		default:
			return changed
		}
	}
}

// Resets returns how often the copy was loaded in full: once at the start, and after each interruption of the watch.
// Revisions can't be compared across a reset, because the store may have been restored.
func (w *Watcher) Resets() int { return w.resets }

// State returns the copy, or nil if it has not been loaded yet.
func (w *Watcher) State() *State {
	if !w.mirror.Synced() {
		return nil
	}
	return w.client.decode(w.mirror.Snapshot())
}

// Data returns the cluster data of the copy, or nil if it is absent or unusable. It is cheaper than State.
func (w *Watcher) Data() *cluster.ClusterData {
	record := w.client.DataRecord()
	pair, ok := w.mirror.Get(record.key)
	if !ok {
		return nil
	}
	return record.versioned(pair).Value
}

// SentinelRevision returns the revision of a sentinel's info in the copy; 0 if it is absent.
func (w *Watcher) SentinelRevision(uid string) int64 {
	pair, _ := w.mirror.Get(w.client.keys.SentinelKey(uid))
	return pair.Revision
}

// WatchKeepers yields the infos of all keepers by UID, at first and after each change, until ctx ends.
func (c *Client) WatchKeepers(ctx context.Context) iter.Seq[map[string]cluster.KeeperInfo] {
	changes := c.backend.Watch(ctx, c.keys.KeeperKey(""))
	return func(yield func(map[string]cluster.KeeperInfo) bool) {
		var mirror kv.Mirror
		for change := range changes {
			mirror.Apply(change)
			if !yield(c.decode(mirror.Snapshot()).Keepers) {
				return
			}
		}
	}
}

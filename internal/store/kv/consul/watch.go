package consul

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

const (
	// maxQueryWait is how long a query waits for a change.
	maxQueryWait = 30 * time.Second
	// retryWatch lies between two watches, when one broke.
	retryWatch = 200 * time.Millisecond
)

// Watch implements kv.Backend by blocking queries. Each answers with
// everything below the prefix, so only the index can hide a change: whenever
// it goes back (Consul was restored, or has forgotten a deletion) and after
// each failure the watch begins again.
func (b *Backend) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	return b.work.Watch(ctx, retryWatch, func(ctx context.Context, out chan kv.Change) { _ = b.watchOnce(ctx, prefix, out) })
}

// watchOnce watches until ctx ends or something breaks.
func (b *Backend) watchOnce(ctx context.Context, prefix string, out chan kv.Change) error {
	snap, err := b.List(ctx, prefix)
	if err != nil {
		return err
	}
	for reset := true; ; {
		known := map[string]int64{}
		for _, pair := range snap.KVs {
			known[pair.Key] = pair.Revision
		}
		if reset {
			kv.SendMerged(out, kv.Change{Reset: true, Puts: snap.KVs, Revision: snap.Revision})
		}
		var next kv.Snapshot
		err := b.waitForChange(ctx, max(snap.Revision, 1), func(q *api.QueryOptions) (err error) {
			next, err = b.listReadable(prefix, q)
			return err
		})
		if err != nil {
			return err
		}
		reset = next.Revision < snap.Revision
		snap = next
		if ch := changeSince(known, snap); !reset && len(ch.Puts)+len(ch.Deletes) > 0 {
			kv.SendMerged(out, ch)
		}
	}
}

// changeSince returns the change from known, the revisions by key, to snap.
func changeSince(known map[string]int64, snap kv.Snapshot) kv.Change {
	ch := kv.Change{Revision: snap.Revision}
	for _, pair := range snap.KVs {
		if known[pair.Key] != pair.Revision {
			ch.Puts = append(ch.Puts, pair)
		}
		delete(known, pair.Key)
	}
	ch.Deletes = slices.Sorted(maps.Keys(known))
	return ch
}

// waitForChange runs a blocking query, which returns when the index has passed revision
// or after maxQueryWait; with revision 0 it returns at once. It is cancelled when
// another request finds that Consul doesn't answer: a query on a dead connection would
// wait for nothing.
func (b *Backend) waitForChange(ctx context.Context, revision int64, query func(*api.QueryOptions) error) error {
	// Consul adds up to a sixteenth.
	ctx, cancel := context.WithTimeout(ctx, maxQueryWait+maxQueryWait/16+b.timeout)
	defer cancel()
	b.mu.Lock()
	calm := b.connected
	b.mu.Unlock()
	defer context.AfterFunc(calm, cancel)()
	q := consistent(ctx)
	q.WaitIndex, q.WaitTime = uint64(revision), maxQueryWait
	return query(q)
}

// interruptWaiting cancels the blocking queries that are under way.
func (b *Backend) interruptWaiting() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.interrupt()
	b.connected, b.interrupt = context.WithCancel(context.Background())
}

package consul

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

// blockingQueryTimeout is how long a query waits for a change. The timeout is short because only the end of a query
// shows that the query was not forwarded to a server that has fallen silent.
const blockingQueryTimeout = 2 * time.Second

// Watch implements kv.Backend by blocking queries. Each returns everything below the prefix, so only the index can hide
// a change. The watch is reset after each failure, and whenever the index decreases because Consul was restored or has
// discarded a tombstone.
func (b *Backend) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	watch := func(ctx context.Context, out chan kv.Change) { _ = b.watchOnce(ctx, prefix, out) }
	return b.work.Watch(ctx, kv.WatchRetryInterval, watch)
}

// watchOnce watches until ctx ends or the watch fails.
func (b *Backend) watchOnce(ctx context.Context, prefix string, out chan kv.Change) error {
	snap, err := b.List(ctx, prefix)
	if err != nil {
		return err
	}

	for reset := true; ; {
		known := map[string]int64{}
		for _, pair := range snap.Pairs {
			known[pair.Key] = pair.Revision
		}
		if reset {
			kv.SendMerged(out, kv.Change{Reset: true, Puts: snap.Pairs, Revision: snap.Revision})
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
	for _, pair := range snap.Pairs {
		if known[pair.Key] != pair.Revision {
			ch.Puts = append(ch.Puts, pair)
		}
		delete(known, pair.Key)
	}
	ch.Deletes = slices.Sorted(maps.Keys(known))
	return ch
}

// waitForChange runs a blocking query, which returns when the index exceeds revision or after blockingQueryTimeout;
// with revision 0 it returns at once. It is cancelled when another request gets no response, because its connection is
// probably dead too.
func (b *Backend) waitForChange(ctx context.Context, revision int64, query func(*api.QueryOptions) error) error {
	// Consul adds a jitter of up to a sixteenth.
	ctx, cancel := context.WithTimeout(ctx, blockingQueryTimeout+blockingQueryTimeout/16+b.timeout/4)
	defer cancel()
	defer b.blockingQueries.Register(cancel)()

	q := consistent(ctx)
	q.WaitIndex, q.WaitTime = uint64(revision), blockingQueryTimeout
	return query(q)
}

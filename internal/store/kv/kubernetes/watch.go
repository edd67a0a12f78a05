package kubernetes

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

const (
	// backgroundRetryInterval is the time between two attempts of background work.
	backgroundRetryInterval = 250 * time.Millisecond
	// streamIdleTimeout is the time without an event after which the stream is opened again. A
	// leading sentinel renews its session at least every 2 s, so the connection is probably dead.
	streamIdleTimeout = 5 * time.Second
)

// Watch implements kv.Backend. All watches of a process compare snapshots of the cache, so
// an interrupted stream loses nothing, and only another epoch causes a Reset.
func (b *Backend) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	b.startStream()
	if b.needsPods(prefix) {
		b.pollingPods.Do(func() { b.work.Go(context.Background(), b.pods.poll) })
	}
	var refusal log.Condition
	return b.work.Watch(ctx, backgroundRetryInterval, func(ctx context.Context, out chan kv.Change) {
		last, err := b.readPrefix(ctx, prefix)
		if err != nil {
			if hasStatus(err, http.StatusForbidden) && refusal.Due(err.Error(), b.cache.clock()) {
				b.log.Error("cannot read the store, retrying", zap.Error(err))
			}
			return
		}
		known := last.keysBelow(b.root, prefix)
		kv.SendMerged(out, kv.Change{Reset: true, Puts: known, Revision: last.revision})

		for {
			s, changed := b.cache.latest()
			kvs := s.keysBelow(b.root, prefix)
			change := difference(known, kvs)
			if s.epoch != last.epoch {
				change = kv.Change{Reset: true, Puts: kvs}
			}
			if change.Reset || len(change.Puts)+len(change.Deletes) > 0 {
				change.Revision = s.revision
				kv.SendMerged(out, change)
			}
			last = s
			known = kvs

			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	})
}

// difference returns the change from one sorted list of keys to another, without a revision.
func difference(from, to []kv.Pair) kv.Change {
	gone := map[string]kv.Pair{}
	for _, pair := range from {
		gone[pair.Key] = pair
	}
	var change kv.Change
	for _, pair := range to {
		if old := gone[pair.Key]; old.Revision != pair.Revision || !bytes.Equal(old.Value, pair.Value) {
			change.Puts = append(change.Puts, pair)
		}
		delete(gone, pair.Key)
	}
	change.Deletes = slices.Sorted(maps.Keys(gone))
	return change
}

// startStream keeps the cache up to date until Close, by the one watch request of this process. If the Role doesn't
// allow that request, the reads between the attempts update the cache.
func (b *Backend) startStream() {
	b.streaming.Do(func() {
		b.work.Go(context.Background(), func(ctx context.Context) {
			var refusal log.Condition
			for ctx.Err() == nil {
				pause := backgroundRetryInterval
				if err := b.stream(ctx); err != nil {
					pause = time.Second
					if refusal.Due(err.Error(), b.cache.clock()) {
						b.log.Error("cannot watch the store, polling instead", zap.Error(err))
					}
				}
				mono.Sleep(ctx, pause)
			}
		})
	})
}

// stream feeds the cache until the watch request or the epoch ends. It returns an error only if
// the API server refuses that request. The request names no resourceVersion, so it begins with
// the current state, and it doesn't matter which versions have been compacted.
func (b *Backend) stream(ctx context.Context) error {
	before, err := b.read(ctx)
	if err != nil {
		return nil // the owner's own requests report it
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer b.api.streams.Register(cancel)()
	silence := time.AfterFunc(streamIdleTimeout, cancel)
	defer silence.Stop()

	query := url.Values{"watch": {"true"}, "fieldSelector": {"metadata.name=" + b.name}}
	r := request{verb: "watch", resource: "configmaps", query: query}
	body, err := b.api.send(ctx, r)
	if err != nil {
		if isTransient(err) {
			return nil
		}
		return b.api.explain(r, err)
	}
	defer body.Close()

	for events := json.NewDecoder(body); ; {
		var event struct {
			Type   string
			Object object
		}
		if err := events.Decode(&event); err != nil || event.Type == "ERROR" {
			return nil
		}
		silence.Reset(streamIdleTimeout)
		if event.Type != "DELETED" && b.cache.advance(&event.Object, before) {
			continue
		}
		if s, err := b.read(ctx); err != nil || s.epoch != before.epoch {
			return nil
		}
	}
}

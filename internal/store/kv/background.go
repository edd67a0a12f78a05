package kv

import (
	"context"
	"sync"
	"time"

	"stolon/internal/mono"
)

// Background runs the long-lived goroutines of a backend, such as watches and candidacies. The zero value is ready for
// use.
type Background struct {
	mu      sync.Mutex
	closed  bool
	cancels map[int]context.CancelFunc
	nextID  int
	wg      sync.WaitGroup
}

// Go runs f in a goroutine; Close ends its context and waits for it. Go reports false,
// and doesn't run f, after Close.
func (b *Background) Go(ctx context.Context, f func(context.Context)) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	if b.cancels == nil {
		b.cancels = map[int]context.CancelFunc{}
	}
	id := b.nextID
	b.nextID++
	b.cancels[id] = cancel
	b.wg.Go(func() {
		f(ctx)
		cancel()
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.cancels, id)
	})
	return true
}

// Watch implements Backend.Watch. It calls watch, which sends changes until it fails, again after each retryInterval
// until ctx ends.
func (b *Background) Watch(
	ctx context.Context,
	retryInterval time.Duration,
	watch func(ctx context.Context, out chan Change),
) <-chan Change {
	out := make(chan Change, 1)
	started := b.Go(ctx, func(ctx context.Context) {
		defer close(out)
		for ctx.Err() == nil {
			watch(ctx, out)
			mono.Sleep(ctx, retryInterval)
		}
	})
	if !started {
		close(out)
	}
	return out
}

// Close ends everything that runs and waits for it. Nothing can be started afterwards.
func (b *Background) Close() {
	b.mu.Lock()
	b.closed = true
	for _, cancel := range b.cancels {
		cancel()
	}
	b.mu.Unlock()
	b.wg.Wait()
}

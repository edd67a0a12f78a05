package store

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"stolon/internal/store/kv"
)

// Retrier repeats calls to the store that hang. A call on a member that has died, or on
// a dead connection, must not keep a process from publishing its
// heartbeat in time. When a call is abandoned the backend turns to another member or
// makes a new connection.
//
// An abandoned call may still be carried out, even after the call that followed it
// (doc/protocol.md C7). So use Do only for what may happen twice; otherwise use DoOnce,
// and read before going on.
type Retrier struct {
	// Timeout bounds a call together with its repetitions.
	Timeout time.Duration
	// minTimeout is twice what the last call took, so that a slow store isn't asked twice
	// each time.
	minTimeout atomic.Int64
}

// Do calls f until one call returns in time, with or without an error, or until Timeout
// has passed. The first call may take half of interval, so that a second one still fits
// into it; each further one may take twice as long as the one before.
func (r *Retrier) Do(ctx context.Context, interval time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	for {
		hung, err := r.attempt(ctx, interval, f)
		if !hung || ctx.Err() != nil {
			return err
		}
	}
}

// DoOnce calls f once, for no longer than the first call of Do.
func (r *Retrier) DoOnce(ctx context.Context, interval time.Duration, f func(context.Context) error) error {
	_, err := r.attempt(ctx, interval, f)
	return err
}

func (r *Retrier) attempt(
	ctx context.Context,
	interval time.Duration,
	do func(context.Context) error,
) (hung bool, err error) {
	limit := r.nextTimeout(interval)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	start := time.Now()
	err = do(ctx)
	hung = ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded)
	if hung {
		r.minTimeout.Store(int64(2 * limit))
	} else {
		r.minTimeout.Store(int64(2 * time.Since(start)))
	}
	return hung, err
}

// nextTimeout returns how long the next call may take. A store may always take a tenth
// of Timeout, whatever the interval is.
func (r *Retrier) nextTimeout(interval time.Duration) time.Duration {
	timeout := max(min(interval, r.Timeout)/2, r.Timeout/10, time.Duration(r.minTimeout.Load()))
	return min(timeout, r.Timeout)
}

// WithReadRetries returns a client whose reads are repeated by a Retrier with the given timeout. interval returns the
// argument for Retrier.Do.
func (c *Client) WithReadRetries(timeout time.Duration, interval func() time.Duration) *Client {
	return c.With(&retryingReader{Backend: c.backend, retrier: Retrier{Timeout: timeout}, interval: interval})
}

type retryingReader struct {
	kv.Backend
	retrier  Retrier
	interval func() time.Duration
}

func (r *retryingReader) Get(ctx context.Context, key string) (pair *kv.Pair, err error) {
	err = r.retrier.Do(ctx, r.interval(), func(ctx context.Context) (err error) {
		pair, err = r.Backend.Get(ctx, key)
		return err
	})
	return pair, err
}

func (r *retryingReader) List(ctx context.Context, prefix string) (snapshot kv.Snapshot, err error) {
	err = r.retrier.Do(ctx, r.interval(), func(ctx context.Context) (err error) {
		snapshot, err = r.Backend.List(ctx, prefix)
		return err
	})
	return snapshot, err
}

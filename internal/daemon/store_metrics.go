package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"stolon/internal/store/kv"
)

// instrumentedBackend is a store whose requests are measured, except those of a candidate in the leader election.
type instrumentedBackend struct {
	kv.Backend
	seconds       *prometheus.HistogramVec
	errors        *prometheus.CounterVec
	watchRestarts prometheus.Counter
}

// instrument returns b with metrics, which it registers with r.
func instrument(b kv.Backend, r prometheus.Registerer) kv.Backend {
	factory := promauto.With(r)
	m := instrumentedBackend{
		Backend: b,
		seconds: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "stolon_store_request_seconds",
			Help:    "Response time of the store, by kind of request.",
			Buckets: []float64{.001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5},
		}, []string{"request"}),
		errors: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "stolon_store_request_errors_total",
			Help: "Requests to the store that failed or got no answer in time, by kind.",
		}, []string{"request"}),
		watchRestarts: factory.NewCounter(prometheus.CounterOpts{
			Name: "stolon_store_watch_restarts_total",
			Help: "How often a watch of the store was interrupted and started again.",
		}),
	}

	// The counters exist from the start, so that their first increase is visible.
	for _, request := range []string{"get", "list", "commit", "grant", "renew", "leader"} {
		m.errors.WithLabelValues(request)
	}
	return m
}

// measure records a request that was sent at start. A conflict, a lost lease or a cancellation is not a failure of the
// store.
func (b instrumentedBackend) measure(ctx context.Context, request string, start time.Time, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	if err != nil && !errors.Is(err, kv.ErrConflict) && !errors.Is(err, kv.ErrLeaseLost) {
		b.errors.WithLabelValues(request).Inc()
		return
	}
	b.seconds.WithLabelValues(request).Observe(time.Since(start).Seconds())
}

func (b instrumentedBackend) Get(ctx context.Context, key string) (*kv.Pair, error) {
	start := time.Now()
	pair, err := b.Backend.Get(ctx, key)
	b.measure(ctx, "get", start, err)
	return pair, err
}

func (b instrumentedBackend) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	start := time.Now()
	all, err := b.Backend.List(ctx, prefix)
	b.measure(ctx, "list", start, err)
	return all, err
}

func (b instrumentedBackend) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	start := time.Now()
	revision, err := b.Backend.Commit(ctx, conds, ops)
	b.measure(ctx, "commit", start, err)
	return revision, err
}

func (b instrumentedBackend) Grant(ctx context.Context, ttl time.Duration) (kv.Lease, error) {
	start := time.Now()
	granted, err := b.Backend.Grant(ctx, ttl)
	b.measure(ctx, "grant", start, err)
	if err != nil {
		return nil, err
	}
	return &instrumentedLease{granted, b}, nil
}

// instrumentedLease measures renewals. While the store is unreachable, renewals are the only requests
// of keepers and proxies.
type instrumentedLease struct {
	kv.Lease
	b instrumentedBackend
}

func (l *instrumentedLease) Renew(ctx context.Context) error {
	start := time.Now()
	err := l.Lease.Renew(ctx)
	l.b.measure(ctx, "renew", start, err)
	return err
}

// Unwrap returns the lease that the store granted.
func (l *instrumentedLease) Unwrap() kv.Lease { return l.Lease }

func (b instrumentedBackend) Leader(ctx context.Context, prefix string) (string, error) {
	start := time.Now()
	uid, err := b.Backend.Leader(ctx, prefix)
	b.measure(ctx, "leader", start, err)
	return uid, err
}

// Members implements kv.MemberLister. It returns none if the measured store can't list them.
func (b instrumentedBackend) Members(ctx context.Context, withAlarms bool) ([]kv.Member, error) {
	lister, ok := b.Backend.(kv.MemberLister)
	if !ok {
		return nil, nil
	}
	return lister.Members(ctx, withAlarms)
}

// RecordEvent implements kv.EventRecorder. It does nothing if the measured store has no events.
func (b instrumentedBackend) RecordEvent(reason, message string) {
	if recorder, ok := b.Backend.(kv.EventRecorder); ok {
		recorder.RecordEvent(reason, message)
	}
}

// Watch counts the resets of the watch, except the one with which every watch begins.
func (b instrumentedBackend) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	changes, out := b.Backend.Watch(ctx, prefix), make(chan kv.Change, 1)
	go func() {
		defer close(out)
		for started := false; ; started = true {
			ch, ok := <-changes
			if !ok {
				return
			}
			if ch.Reset && started {
				b.watchRestarts.Inc()
			}
			kv.SendMerged(out, ch)
		}
	}()
	return out
}

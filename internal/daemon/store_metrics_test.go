package daemon

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// failingBackend fails every list.
type failingBackend struct{ kv.Backend }

func (failingBackend) List(ctx context.Context, _ string) (kv.Snapshot, error) {
	return kv.Snapshot{}, errors.Join(errors.New("no quorum"), ctx.Err())
}

// Grant returns a lease that can't be renewed.
func (r failingBackend) Grant(ctx context.Context, ttl time.Duration) (kv.Lease, error) {
	lease, err := r.Backend.Grant(ctx, ttl)
	return failingLease{lease}, err
}

type failingLease struct{ kv.Lease }

func (failingLease) Renew(context.Context) error { return errors.New("no quorum") }
func (r failingLease) Unwrap() kv.Lease          { return r.Lease }

func TestRequestsAreMeasured(t *testing.T) {
	r := prometheus.NewRegistry()
	b := instrument(failingBackend{memory.New().Client("c", nil)}, r)
	lease, err := b.Grant(t.Context(), 1e10)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Commit(t.Context(), nil, []kv.Op{{Key: "a", Value: []byte("1"), Lease: lease}}); err != nil {
		t.Fatalf("a key under the lease: %v", err)
	}
	if _, err := b.Commit(
		t.Context(),
		[]kv.Condition{{Key: "a", Revision: 99}},
		[]kv.Op{{Key: "a"}},
	); !errors.Is(
		err,
		kv.ErrConflict,
	) {
		t.Fatalf("a conflict: %v", err)
	}
	if _, err := b.List(t.Context(), ""); err == nil {
		t.Fatal("no error")
	}
	if err := lease.Renew(t.Context()); err == nil {
		t.Fatal("no error")
	}
	given, up := context.WithCancel(t.Context())
	up()
	_, _ = b.List(given, "")
	m := b.(instrumentedBackend)
	if n := testutil.CollectAndCount(m.seconds); n != 2 { // grant and commit
		t.Errorf("%d kinds of requests were measured, want 2", n)
	}
	for request, want := range map[string]float64{"list": 1, "renew": 1, "commit": 0} {
		if n := testutil.ToFloat64(m.errors.WithLabelValues(request)); n != want {
			t.Errorf("%s: %v errors, want %v", request, n, want)
		}
	}
}

// watchStub is a backend whose watches deliver these changes.
type watchStub struct {
	kv.Backend
	changes chan kv.Change
}

func (w watchStub) Watch(context.Context, string) <-chan kv.Change { return w.changes }

func TestWatchRestartsAreCounted(t *testing.T) {
	changes := make(chan kv.Change)
	b := instrument(watchStub{changes: changes}, prometheus.NewRegistry())
	out := b.Watch(t.Context(), "")
	for i, ch := range []kv.Change{{Reset: true, Revision: 1}, {Revision: 2}, {Reset: true, Revision: 3}} {
		changes <- ch
		if got := <-out; got.Reset != ch.Reset || got.Revision != ch.Revision {
			t.Errorf("got %+v, want %+v", got, ch)
		}
		if n, want := testutil.ToFloat64(b.(instrumentedBackend).watchRestarts), []float64{0, 0, 1}[i]; n != want {
			t.Errorf("%v restarts were counted after change %d, want %v", n, i+1, want)
		}
	}
	close(changes)
	if _, open := <-out; open {
		t.Error("the watch has not ended")
	}
}

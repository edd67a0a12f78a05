package kvtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"stolon/internal/store/kv"
)

func watchReset(t *testing.T, b kv.Backend) {
	Put(t, b, "t/w/b", "1")
	Put(t, b, "t/w/a", "2")
	ch := next(t, b.Watch(t.Context(), "t/w/"))
	if !ch.Reset || len(ch.Deletes) != 0 {
		t.Errorf("first change = %+v, want a reset", ch)
	}
	wantKeys(t, kv.Snapshot{Pairs: ch.Puts}, "t/w/a=2", "t/w/b=1")
	if snap := listKeys(t, b, "t/w/"); snap.Revision < ch.Revision || ch.Revision == 0 {
		t.Errorf("reset has revision %d, a later list %d", ch.Revision, snap.Revision)
	}
}

func watchEmpty(t *testing.T, b kv.Backend) {
	w := b.Watch(t.Context(), "t/w/")
	if ch := next(t, w); !ch.Reset || len(ch.Puts)+len(ch.Deletes) != 0 || ch.Revision == 0 {
		t.Errorf("first change = %+v, want an empty reset", ch)
	}
	rev := Put(t, b, "t/w/k", "1")
	ch := next(t, w)
	hasPut := len(ch.Puts) == 1 && ch.Puts[0].Revision == rev
	if ch.Reset || !hasPut || ch.Revision != rev {
		t.Errorf("second change = %+v, want the put at %d", ch, rev)
	}
}

func watchOrder(t *testing.T, b kv.Backend) {
	w := b.Watch(t.Context(), "t/w/")
	next(t, w)
	var got []string
	// A backend repeats a slow request, and only a condition keeps it from being applied twice (protocol.md C7).
	unchanged := kv.Condition{Key: "t/w/a"}
	for _, op := range []kv.Op{{Value: []byte("1")}, {Value: []byte("2")}, {Delete: true}, {Value: []byte("3")}} {
		op.Key = unchanged.Key
		_, err := b.Commit(t.Context(), []kv.Condition{unchanged}, []kv.Op{op})
		if err != nil && !errors.Is(err, kv.ErrOutcomeUnknown) {
			t.Fatal(err)
		}
		ch := next(t, w)
		for _, k := range ch.Deletes {
			got = append(got, "-"+k)
			unchanged.Revision = 0
		}
		for _, pair := range ch.Puts {
			got = append(got, pair.Key+"="+string(pair.Value))
			unchanged.Revision = pair.Revision
		}
	}
	want := []string{"t/w/a=1", "t/w/a=2", "-t/w/a", "t/w/a=3"}
	if !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

func watchAtomic(t *testing.T, b kv.Backend) {
	Put(t, b, "t/w/old", "1")
	w := b.Watch(t.Context(), "t/w/")
	next(t, w)
	rev, err := b.Commit(t.Context(), nil, []kv.Op{
		{Key: "t/w/c", Value: []byte("1")}, {Key: "t/w/old", Delete: true}, {Key: "t/w/a", Value: []byte("1")},
	})
	if err != nil {
		t.Fatal(err)
	}
	ch := next(t, w)
	wantKeys(t, kv.Snapshot{Pairs: ch.Puts}, "t/w/a=1", "t/w/c=1")
	if ch.Reset || ch.Revision != rev || !slices.Equal(ch.Deletes, []string{"t/w/old"}) {
		t.Errorf("change = %+v, want t/w/old deleted at %d", ch, rev)
	}
}

func watchLease(t *testing.T, b kv.Backend) {
	revoked, expires := grant(t, b), grant(t, b)
	putWithLease(t, b, revoked, "t/w/a", "1")
	putWithLease(t, b, expires, "t/w/b", "1")
	w := b.Watch(t.Context(), "t/w/")
	next(t, w)
	if err := revoked.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"t/w/a", "t/w/b"} {
		if ch := next(t, w); !slices.Equal(ch.Deletes, []string{want}) {
			t.Errorf("change = %+v, want %s deleted", ch, want)
		}
	}
}

func watchSiblings(t *testing.T, b kv.Backend) {
	w := b.Watch(t.Context(), "t/w/")
	next(t, w)
	Put(t, b, "t/w", "1")
	Put(t, b, "t/wx", "1")
	Put(t, b, "t/w0/k", "1")
	Put(t, b, "t/w/k", "1")
	ch := next(t, w)
	wantKeys(t, kv.Snapshot{Pairs: ch.Puts}, "t/w/k=1")
}

// watchSlow checks that a slow reader causes no reset. A busy store can cause one, because a backend restarts its
// watches when a repeated request overtakes the first attempt (kv.Hedger). So one of several trials must have none.
func watchSlow(t *testing.T, b kv.Backend) {
	const maxTrials = 5
	for range maxTrials {
		if wasReset := readSlowly(t, b); !wasReset {
			return
		}
	}
	t.Errorf("the watch was reset in each of %d trials", maxTrials)
}

// readSlowly reads a watch only after many writes, checks its changes, and reports whether one of them was a reset.
func readSlowly(t *testing.T, b kv.Backend) (wasReset bool) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	Put(t, b, "t/w/gone", "1")
	w := b.Watch(ctx, "t/w/")
	next(t, w)
	const n = 300
	for i := range n {
		Put(t, b, fmt.Sprintf("t/w/k%d", i%3), fmt.Sprint(i))
	}
	del(t, b, "t/w/gone")
	end := Put(t, b, "t/w/z", "end")
	// Let the changes arrive before the first read.
	var m kv.Mirror
	time.Sleep(200 * time.Millisecond)
	seen, last := 0, int64(0)
	var gone bool
	for last < end {
		ch := next(t, w)
		seen++
		wasReset = wasReset || ch.Reset
		if ch.Revision < last {
			t.Errorf("revision %d after %d", ch.Revision, last)
		}
		last = ch.Revision
		gone = gone || slices.Contains(ch.Deletes, "t/w/gone")
		m.Apply(ch)
	}
	if seen > n/2 {
		t.Errorf("%d changes for %d writes, want them merged", seen, n)
	}
	if !gone && !wasReset {
		t.Error("the delete was lost")
	}
	wantKeys(t, m.Snapshot(), "t/w/k0=297", "t/w/k1=298", "t/w/k2=299", "t/w/z=end")
	return wasReset
}

func watchEnds(t *testing.T, b kv.Backend) {
	ctx, cancel := context.WithCancel(t.Context())
	w := b.Watch(ctx, "t/w/")
	next(t, w)
	cancel()
	for deadline := time.After(waitTimeout); ; {
		select {
		case _, ok := <-w:
			if !ok {
				return
			}
		case <-deadline:
			t.Fatal("the channel is still open")
		}
	}
}

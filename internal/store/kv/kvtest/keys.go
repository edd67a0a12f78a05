package kvtest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"stolon/internal/store/kv"
)

func missing(t *testing.T, b kv.Backend) {
	if pair := Get(t, b, "t/none"); pair != nil {
		t.Errorf("Get(t/none) = %+v, want nil", pair)
	}
	if snap := listKeys(t, b, "t/none/"); len(snap.Pairs) != 0 {
		t.Errorf("List(t/none/) = %+v, want nothing", snap)
	}
}

func roundTrip(t *testing.T, b kv.Backend) {
	for _, value := range []string{"", "x", "null", "\x00\xff\n", strings.Repeat("long ", 60_000)} {
		rev := Put(t, b, "t/k", value)
		pair := Get(t, b, "t/k")
		if pair == nil {
			t.Fatalf("Get after put of %.20q = nil", value)
		}
		if string(pair.Value) != value || pair.Revision != rev || pair.Key != "t/k" {
			t.Errorf("Get after put of %.20q at %d = %.60v", value, rev, pair)
		}
	}
}

func revisions(t *testing.T, b kv.Backend) {
	last := int64(0)
	for i := range 5 {
		rev := Put(t, b, "t/k", "same")
		if rev <= last {
			t.Errorf("put %d has revision %d after %d", i, rev, last)
		}
		last = rev
	}
	if snap := listKeys(t, b, "t/"); snap.Revision < last {
		t.Errorf("List has revision %d, its key %d", snap.Revision, last)
	}
	del(t, b, "t/k")
	if rev := Put(t, b, "t/k", "again"); rev <= last {
		t.Errorf("a key that was created again has revision %d, before %d", rev, last)
	}
}

func create(t *testing.T, b kv.Backend) {
	absent := []kv.Condition{{Key: "t/k"}}
	if _, err := b.Commit(t.Context(), absent, []kv.Op{{Key: "t/k", Value: []byte("1")}}); err != nil {
		t.Fatalf("first create: %v", err)
	}
	_, err := b.Commit(t.Context(), absent, []kv.Op{{Key: "t/k", Value: []byte("2")}})
	WantErr(t, "second create", err, kv.ErrConflict)
	WantValue(t, b, "t/k", "1")
	del(t, b, "t/k")
	if _, err := b.Commit(t.Context(), absent, []kv.Op{{Key: "t/k", Value: []byte("3")}}); err != nil {
		t.Fatalf("create after delete: %v", err)
	}
}

func compareAndSwap(t *testing.T, b kv.Backend) {
	old := Put(t, b, "t/k", "1")
	at := func(rev int64) []kv.Condition { return []kv.Condition{{Key: "t/k", Revision: rev}} }
	rev, err := b.Commit(t.Context(), at(old), []kv.Op{{Key: "t/k", Value: []byte("2")}})
	if err != nil {
		t.Fatalf("swap: %v", err)
	}
	_, err = b.Commit(t.Context(), at(old), []kv.Op{{Key: "t/k", Value: []byte("3")}})
	WantErr(t, "swap with the old revision", err, kv.ErrConflict)
	_, err = b.Commit(t.Context(), at(old), []kv.Op{{Key: "t/k", Delete: true}})
	WantErr(t, "delete with the old revision", err, kv.ErrConflict)
	WantValue(t, b, "t/k", "2")
	if _, err := b.Commit(t.Context(), at(rev), []kv.Op{{Key: "t/k", Delete: true}}); err != nil {
		t.Errorf("delete: %v", err)
	}
	WantValue(t, b, "t/k", "")
	_, err = b.Commit(t.Context(), at(rev), []kv.Op{{Key: "t/k", Value: []byte("4")}})
	WantErr(t, "swap of a deleted key", err, kv.ErrConflict)
}

func atomic(t *testing.T, b kv.Backend) {
	a, c := Put(t, b, "t/a", "1"), Put(t, b, "t/c", "1")
	_, err := b.Commit(t.Context(),
		[]kv.Condition{{Key: "t/a", Revision: a}, {Key: "t/c", Revision: c - 1}},
		[]kv.Op{{Key: "t/a", Value: []byte("2")}, {Key: "t/b", Value: []byte("2")}, {Key: "t/c", Delete: true}})
	WantErr(t, "commit", err, kv.ErrConflict)
	wantKeys(t, listKeys(t, b, "t/"), "t/a=1", "t/c=1")
	if pair := Get(t, b, "t/a"); pair.Revision != a {
		t.Errorf("t/a has revision %d, want %d as before", pair.Revision, a)
	}
}

func mixedCommit(t *testing.T, b kv.Backend) {
	Put(t, b, "t/old", "x")
	rev, err := b.Commit(t.Context(), []kv.Condition{{Key: "t/new"}}, []kv.Op{
		{Key: "t/old", Delete: true}, {Key: "t/never", Delete: true},
		{Key: "t/new", Value: []byte("1")}, {Key: "t/other", Value: []byte("2")},
	})
	if err != nil {
		t.Fatal(err)
	}
	snap := listKeys(t, b, "t/")
	wantKeys(t, snap, "t/new=1", "t/other=2")
	for _, pair := range snap.Pairs {
		if pair.Revision != rev {
			t.Errorf("%s has revision %d, want the commit's %d", pair.Key, pair.Revision, rev)
		}
	}
}

func compareOnly(t *testing.T, b kv.Backend) {
	rev := Put(t, b, "t/k", "1")
	if _, err := b.Commit(t.Context(), []kv.Condition{{Key: "t/k", Revision: rev}}, nil); err != nil {
		t.Errorf("true condition: %v", err)
	}
	_, err := b.Commit(t.Context(), []kv.Condition{{Key: "t/k", Revision: rev + 1}}, nil)
	WantErr(t, "false condition", err, kv.ErrConflict)
}

func duplicate(t *testing.T, b kv.Backend) {
	for _, second := range []kv.Op{{Key: "t/k", Value: []byte("2")}, {Key: "t/k", Delete: true}} {
		ops := []kv.Op{{Key: "t/k", Value: []byte("1")}, second}
		if _, err := b.Commit(t.Context(), nil, ops); err == nil || errors.Is(err, kv.ErrConflict) {
			t.Errorf("Commit of a key twice = %v, want an error other than ErrConflict", err)
		}
	}
	WantValue(t, b, "t/k", "")
}

func list(t *testing.T, b kv.Backend) {
	for _, k := range []string{"t/b/2", "t/a", "t/b/10", "t/b", "t/bc", "t/b/1/x", "t/b/\xc3\xa4"} {
		Put(t, b, k, "v")
	}
	wantKeys(t, listKeys(t, b, "t/b/"), "t/b/1/x=v", "t/b/10=v", "t/b/2=v", "t/b/\xc3\xa4=v")
	wantKeys(t, listKeys(t, b, "t/b"), "t/b=v", "t/b/1/x=v", "t/b/10=v", "t/b/2=v", "t/b/\xc3\xa4=v", "t/bc=v")
}

func race(t *testing.T, b kv.Backend) {
	const writers = 8
	rev := Put(t, b, "t/k", "0")
	errs := make(chan error, writers)
	for i := range writers {
		go func() {
			ops := []kv.Op{{Key: "t/k", Value: fmt.Append(nil, i)}}
			_, err := b.Commit(t.Context(), []kv.Condition{{Key: "t/k", Revision: rev}}, ops)
			errs <- err
		}()
	}
	won := 0
	for range writers {
		switch err := <-errs; {
		case err == nil:
			won++
		case !errors.Is(err, kv.ErrConflict):
			t.Error(err)
		}
	}
	if won != 1 {
		t.Errorf("%d of %d writers won, want 1", won, writers)
	}
}

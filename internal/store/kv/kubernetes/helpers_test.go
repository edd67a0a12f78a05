package kubernetes_test

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/store/kv"
)

const waitTimeout = time.Minute

func wantMessage(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got error %.500v, want one with %q", err, part)
		}
	}
}

// must returns a function that ends the test unless err is nil, and else returns v.
func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func list(t *testing.T, b kv.Backend) []kv.Pair {
	t.Helper()
	return must(b.List(t.Context(), "t/"))(t).Pairs
}

func tryPut(t *testing.T, b kv.Backend, key, value string) error {
	_, err := b.Commit(t.Context(), nil, []kv.Op{{Key: key, Value: []byte(value)}})
	return err
}

// putIf writes another key on condition that key has the revision.
func putIf(t *testing.T, b kv.Backend, key string, revision int64) error {
	_, err := b.Commit(t.Context(), []kv.Condition{{Key: key, Revision: revision}}, []kv.Op{{Key: "t/out"}})
	return err
}

func putUnder(t *testing.T, b kv.Backend, l kv.Lease, key string) {
	t.Helper()
	must(b.Commit(t.Context(), nil, []kv.Op{{Key: key, Lease: l}}))(t)
}

func grant(t *testing.T, b kv.Backend, ttl time.Duration) kv.Lease {
	t.Helper()
	return must(b.Grant(t.Context(), ttl))(t)
}

func campaign(t *testing.T, b kv.Backend, uid string) kv.Candidacy {
	t.Helper()
	return must(b.Campaign(t.Context(), election, uid, time.Minute))(t)
}

// A follower mirrors all keys.
type follower struct {
	t       *testing.T
	changes <-chan kv.Change
	mirror  kv.Mirror
}

// follow returns a follower that has received the initial state.
func follow(t *testing.T, b kv.Backend) *follower {
	t.Helper()
	f := &follower{t: t, changes: b.Watch(t.Context(), "t/")}
	f.awaitReset()
	return f
}

func (f *follower) next(awaited string) kv.Change {
	f.t.Helper()
	select {
	case change := <-f.changes:
		f.mirror.Apply(change)
		return change
	case <-time.After(waitTimeout):
		f.t.Fatalf("timed out waiting for %s", awaited)
		return kv.Change{}
	}
}

func (f *follower) awaitReset() {
	f.t.Helper()
	for {
		if f.next("a Reset").Reset {
			return
		}
	}
}

func (f *follower) await(key, value string) {
	f.t.Helper()
	for {
		if pair, _ := f.mirror.Get(key); string(pair.Value) == value {
			return
		}
		f.next(key + " = " + value)
	}
}

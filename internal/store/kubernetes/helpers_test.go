package kubernetes_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"stolon/internal/store"
)

const waitTimeout = time.Minute

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func wantErr(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got error %v, want %v", what, got, want)
	}
}

func wantMessage(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got error %.500v, want one with %q", err, part)
		}
	}
}

func wantValue(t *testing.T, b store.Backend, key, want string) {
	t.Helper()
	if kv := get(t, b, key); kv == nil || string(kv.Value) != want {
		t.Errorf("Get(%s) = %+v, want %q", key, kv, want)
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

func get(t *testing.T, b store.Backend, key string) *store.KV {
	t.Helper()
	return must(b.Get(t.Context(), key))(t)
}

func list(t *testing.T, b store.Backend) []store.KV {
	t.Helper()
	return must(b.List(t.Context(), "t/"))(t).KVs
}

func put(t *testing.T, b store.Backend, key, value string) int64 {
	t.Helper()
	return must(b.Commit(t.Context(), nil, []store.Op{{Key: key, Value: []byte(value)}}))(t)
}

func tryPut(t *testing.T, b store.Backend, key, value string) error {
	_, err := b.Commit(t.Context(), nil, []store.Op{{Key: key, Value: []byte(value)}})
	return err
}

// putIf writes another key on condition that key has the revision.
func putIf(t *testing.T, b store.Backend, key string, revision int64) error {
	_, err := b.Commit(t.Context(), []store.Condition{{Key: key, Revision: revision}}, []store.Op{{Key: "t/out"}})
	return err
}

func putUnder(t *testing.T, b store.Backend, l store.Lease, key string) {
	t.Helper()
	must(b.Commit(t.Context(), nil, []store.Op{{Key: key, Lease: l}}))(t)
}

func grant(t *testing.T, b store.Backend, ttl time.Duration) store.Lease {
	t.Helper()
	return must(b.Grant(t.Context(), ttl))(t)
}

func campaign(t *testing.T, b store.Backend, uid string) store.Candidacy {
	t.Helper()
	return must(b.Campaign(t.Context(), election, uid, time.Minute))(t)
}

func isElected(c store.Candidacy) bool {
	select {
	case <-c.Elected():
		return true
	default:
		return false
	}
}

// A follower mirrors all keys.
type follower struct {
	t       *testing.T
	changes <-chan store.Change
	mirror  store.Mirror
}

// follow returns a follower that has received the initial state.
func follow(t *testing.T, b store.Backend) *follower {
	t.Helper()
	f := &follower{t: t, changes: b.Watch(t.Context(), "t/")}
	f.awaitReset()
	return f
}

func (f *follower) next(awaited string) store.Change {
	f.t.Helper()
	select {
	case change := <-f.changes:
		f.mirror.Apply(change)
		return change
	case <-time.After(waitTimeout):
		f.t.Fatalf("timed out waiting for %s", awaited)
		return store.Change{}
	}
}

func (f *follower) awaitReset() {
	f.t.Helper()
	for !f.next("a Reset").Reset {
	}
}

func (f *follower) await(key, value string) {
	f.t.Helper()
	for {
		if kv, _ := f.mirror.Get(key); string(kv.Value) == value {
			return
		}
		f.next(key + " = " + value)
	}
}

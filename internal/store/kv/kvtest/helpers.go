package kvtest

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"stolon/internal/store/kv"
)

// Get returns a key, or nil if it doesn't exist.
func Get(t *testing.T, b kv.Backend, key string) *kv.Pair {
	t.Helper()
	pair, err := b.Get(t.Context(), key)
	if err != nil {
		t.Fatalf("Get(%s) = %v", key, err)
	}
	return pair
}

func listKeys(t *testing.T, b kv.Backend, prefix string) kv.Snapshot {
	t.Helper()
	snap, err := b.List(t.Context(), prefix)
	if err != nil {
		t.Fatalf("List(%s) = %v", prefix, err)
	}
	return snap
}

// Put writes a key and returns its revision.
func Put(t *testing.T, b kv.Backend, key, value string) int64 {
	t.Helper()
	return commit(t, b, kv.Op{Key: key, Value: []byte(value)})
}

func putWithLease(t *testing.T, b kv.Backend, l kv.Lease, key, value string) int64 {
	t.Helper()
	return commit(t, b, kv.Op{Key: key, Value: []byte(value), Lease: l})
}

func del(t *testing.T, b kv.Backend, key string) {
	t.Helper()
	commit(t, b, kv.Op{Key: key, Delete: true})
}

func commit(t *testing.T, b kv.Backend, op kv.Op) int64 {
	t.Helper()
	rev, err := b.Commit(t.Context(), nil, []kv.Op{op})
	if err != nil {
		t.Fatalf("Commit(%s) = %v", op.Key, err)
	}
	return rev
}

func grant(t *testing.T, b kv.Backend) kv.Lease {
	t.Helper()
	l, err := b.Grant(t.Context(), ttl)
	if err != nil {
		t.Fatalf("Grant = %v", err)
	}
	return l
}

func campaign(t *testing.T, b kv.Backend, uid string) kv.Candidacy {
	t.Helper()
	c, err := b.Campaign(t.Context(), "t/e", uid, ttl)
	if err != nil {
		t.Fatalf("Campaign(%s) = %v", uid, err)
	}
	return c
}

func awaitElected(t *testing.T, c kv.Candidacy) {
	t.Helper()
	select {
	case <-c.Elected():
	case <-time.After(waitTimeout):
		t.Fatal("timed out waiting for the election")
	}
}

// IsElected reports whether the candidate is the leader.
func IsElected(c kv.Candidacy) bool {
	select {
	case <-c.Elected():
		return true
	default:
		return false
	}
}

func next(t *testing.T, w <-chan kv.Change) kv.Change {
	t.Helper()
	select {
	case ch, ok := <-w:
		if !ok {
			t.Fatal("the watch ended")
		}
		return ch
	case <-time.After(waitTimeout):
		t.Fatal("timed out waiting for a change")
	}
	panic("not reached")
}

// Eventually waits until ok returns true, and ends the test if that takes too long.
func Eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// WantErr fails the test unless err wraps want.
func WantErr(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s = %v, want %v", what, err, want)
	}
}

// WantValue fails the test unless the key has the value. An absent key matches "".
func WantValue(t *testing.T, b kv.Backend, key, want string) {
	t.Helper()
	pair := Get(t, b, key)
	if want == "" && pair == nil {
		return
	}
	if pair == nil || !bytes.Equal(pair.Value, []byte(want)) {
		t.Errorf("Get(%s) = %+v, want value %q", key, pair, want)
	}
}

func wantLeader(t *testing.T, b kv.Backend, want string) {
	t.Helper()
	got, err := b.Leader(t.Context(), "t/e")
	if err != nil || got != want {
		t.Errorf("Leader() = %q, %v, want %q", got, err, want)
	}
}

func wantKeys(t *testing.T, snap kv.Snapshot, want ...string) {
	t.Helper()
	var got []string
	for _, pair := range snap.Pairs {
		got = append(got, pair.Key+"="+string(pair.Value))
	}
	if !slices.Equal(got, want) {
		t.Errorf("keys = %q, want %q", got, want)
	}
}

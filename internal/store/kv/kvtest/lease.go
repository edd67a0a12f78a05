package kvtest

import (
	"testing"
	"time"

	"stolon/internal/store/kv"
)

func leaseExpires(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	putUnder(t, b, l, "t/a", "1")
	putUnder(t, b, l, "t/b", "1")
	put(t, b, "t/c", "1")
	wantKeys(t, listOf(t, b, "t/"), "t/a=1", "t/b=1", "t/c=1")
	eventually(t, "the leased keys go", func() bool { return len(listOf(t, b, "t/").KVs) == 1 })
	wantErr(t, "Renew of an ended lease", l.Renew(t.Context()), kv.ErrLeaseLost)
	if err := l.Revoke(t.Context()); err != nil {
		t.Errorf("Revoke of an ended lease = %v, want nil", err)
	}
}

func leaseRenewed(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	putUnder(t, b, l, "t/k", "1")
	for range 3 {
		time.Sleep(ttl / 2) // what is tested is time
		if err := l.Renew(t.Context()); err != nil {
			t.Fatalf("Renew = %v", err)
		}
		wantValue(t, b, "t/k", "1")
	}
	eventually(t, "the key goes once renewal stops", func() bool { return get(t, b, "t/k") == nil })
}

func leaseWhole(t *testing.T, b kv.Backend) {
	l, err := b.Grant(t.Context(), ttl+900*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	putUnder(t, b, l, "t/k", "1")
	time.Sleep(ttl + 700*time.Millisecond) // what is tested is time
	wantValue(t, b, "t/k", "1")
}

func leaseRevoked(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	putUnder(t, b, l, "t/k", "1")
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatalf("Revoke = %v", err)
	}
	wantValue(t, b, "t/k", "")
	wantErr(t, "Renew after Revoke", l.Renew(t.Context()), kv.ErrLeaseLost)
	if err := l.Revoke(t.Context()); err != nil {
		t.Errorf("second Revoke = %v, want nil", err)
	}
}

func leaseDetached(t *testing.T, b kv.Backend) {
	l, other := grant(t, b), grant(t, b)
	putUnder(t, b, l, "t/k", "1")
	putUnder(t, b, l, "t/o", "1")
	put(t, b, "t/k", "2")
	putUnder(t, b, other, "t/o", "2")
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantKeys(t, listOf(t, b, "t/"), "t/k=2", "t/o=2")
}

func leaseEndedPut(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, err := b.Commit(t.Context(), nil, []kv.Op{{Key: "t/a", Value: []byte("1")}, {Key: "t/b", Value: []byte("1"), Lease: l}})
	wantErr(t, "put under an ended lease", err, kv.ErrLeaseLost)
	wantKeys(t, listOf(t, b, "t/"))
}

func leaseCondition(t *testing.T, b kv.Backend) {
	l, other := grant(t, b), grant(t, b)
	try := func(l kv.Lease) error {
		_, err := b.Commit(t.Context(), []kv.Condition{{Key: "t/k", Lease: l}}, []kv.Op{{Key: "t/out", Value: []byte("1")}})
		return err
	}
	wantErr(t, "no such key", try(l), kv.ErrConflict)
	put(t, b, "t/k", "1")
	wantErr(t, "key without lease", try(l), kv.ErrConflict)
	putUnder(t, b, l, "t/k", "1")
	if err := try(l); err != nil {
		t.Errorf("the holder's lease: %v", err)
	}
	wantErr(t, "another lease", try(other), kv.ErrConflict)
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantErr(t, "revoked lease", try(l), kv.ErrConflict)
}

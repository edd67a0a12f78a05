package kvtest

import (
	"testing"
	"time"

	"stolon/internal/store/kv"
)

func leaseExpires(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	putWithLease(t, b, l, "t/a", "1")
	putWithLease(t, b, l, "t/b", "1")
	Put(t, b, "t/c", "1")
	wantKeys(t, listKeys(t, b, "t/"), "t/a=1", "t/b=1", "t/c=1")
	Eventually(t, "the leased keys are deleted", func() bool { return len(listKeys(t, b, "t/").Pairs) == 1 })
	WantErr(t, "Renew of an ended lease", l.Renew(t.Context()), kv.ErrLeaseLost)
	if err := l.Revoke(t.Context()); err != nil {
		t.Errorf("Revoke of an ended lease = %v, want nil", err)
	}
}

func leaseRenewed(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	putWithLease(t, b, l, "t/k", "1")
	for range 3 {
		time.Sleep(ttl / 2) // the TTL is under test
		if err := l.Renew(t.Context()); err != nil {
			t.Fatalf("Renew = %v", err)
		}
		WantValue(t, b, "t/k", "1")
	}
	Eventually(t, "the key expires without renewals", func() bool { return Get(t, b, "t/k") == nil })
}

func leaseRoundedUp(t *testing.T, b kv.Backend) {
	l, err := b.Grant(t.Context(), ttl+900*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	putWithLease(t, b, l, "t/k", "1")
	time.Sleep(ttl + 700*time.Millisecond) // the TTL is under test
	WantValue(t, b, "t/k", "1")
}

func leaseRevoked(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	putWithLease(t, b, l, "t/k", "1")
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatalf("Revoke = %v", err)
	}
	WantValue(t, b, "t/k", "")
	WantErr(t, "Renew after Revoke", l.Renew(t.Context()), kv.ErrLeaseLost)
	if err := l.Revoke(t.Context()); err != nil {
		t.Errorf("second Revoke = %v, want nil", err)
	}
}

func leaseDetached(t *testing.T, b kv.Backend) {
	l, other := grant(t, b), grant(t, b)
	putWithLease(t, b, l, "t/k", "1")
	putWithLease(t, b, l, "t/o", "1")
	Put(t, b, "t/k", "2")
	putWithLease(t, b, other, "t/o", "2")
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantKeys(t, listKeys(t, b, "t/"), "t/k=2", "t/o=2")
}

func leaseEndedPut(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	ops := []kv.Op{{Key: "t/a", Value: []byte("1")}, {Key: "t/b", Value: []byte("1"), Lease: l}}
	_, err := b.Commit(t.Context(), nil, ops)
	WantErr(t, "put under an ended lease", err, kv.ErrLeaseLost)
	wantKeys(t, listKeys(t, b, "t/"))
}

func leaseCondition(t *testing.T, b kv.Backend) {
	l, other := grant(t, b), grant(t, b)
	try := func(l kv.Lease) error {
		_, err := b.Commit(t.Context(), []kv.Condition{{Key: "t/k", Lease: l}}, []kv.Op{{Key: "t/out", Value: []byte("1")}})
		return err
	}
	WantErr(t, "no such key", try(l), kv.ErrConflict)
	Put(t, b, "t/k", "1")
	WantErr(t, "key without lease", try(l), kv.ErrConflict)
	putWithLease(t, b, l, "t/k", "1")
	if err := try(l); err != nil {
		t.Errorf("the holder's lease: %v", err)
	}
	WantErr(t, "another lease", try(other), kv.ErrConflict)
	if err := l.Revoke(t.Context()); err != nil {
		t.Fatal(err)
	}
	WantErr(t, "revoked lease", try(l), kv.ErrConflict)
}

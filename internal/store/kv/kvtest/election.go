package kvtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"stolon/internal/store/kv"
)

func electionOrder(t *testing.T, b kv.Backend) {
	a, c := campaign(t, b, "a"), campaign(t, b, "c")
	awaitElected(t, a)
	wantLeader(t, b, "a")
	if IsElected(c) {
		t.Error("two leaders")
	}
	keys := listKeys(t, b, "t/e").Pairs
	if len(keys) == 0 {
		t.Error("the election has no key")
	}
	for _, pair := range keys {
		if v := string(pair.Value); v != "a" && v != "c" {
			t.Errorf("%s = %q, want a uid", pair.Key, v)
		}
	}
}

func electionStray(t *testing.T, b kv.Backend) {
	Put(t, b, "t/e/1f", "nobody")
	a, c := campaign(t, b, "a"), campaign(t, b, "c")
	awaitElected(t, a)
	wantLeader(t, b, "a")
	if IsElected(c) {
		t.Error("two leaders")
	}
}

func electionResign(t *testing.T, b kv.Backend) {
	a, c := campaign(t, b, "a"), campaign(t, b, "c")
	awaitElected(t, a)
	if err := a.Resign(t.Context()); err != nil {
		t.Fatalf("Resign = %v", err)
	}
	start := time.Now()
	awaitElected(t, c)
	if d := time.Since(start); d > ttl/3 {
		t.Errorf("elected after %s, want at once", d)
	}
	wantLeader(t, b, "c")
	WantErr(t, "Renew after Resign", a.Lease().Renew(t.Context()), kv.ErrLeaseLost)
}

func electionLoss(t *testing.T, b kv.Backend) {
	a, c := campaign(t, b, "a"), campaign(t, b, "c")
	awaitElected(t, a)
	for deadline := time.Now().Add(waitTimeout); !IsElected(c); {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the next leader")
		}
		if err := c.Lease().Renew(t.Context()); err != nil {
			t.Fatalf("Renew = %v", err)
		}
		time.Sleep(ttl / 10)
	}
	WantErr(t, "Renew of the lost session", a.Lease().Renew(t.Context()), kv.ErrLeaseLost)
	_, err := b.Commit(t.Context(), []kv.Condition{a.Leading()}, []kv.Op{{Key: "t/out", Value: []byte("a")}})
	WantErr(t, "a write of the former leader", err, kv.ErrConflict)
	ops := []kv.Op{{Key: "t/out", Value: []byte("c")}}
	if _, err := b.Commit(t.Context(), []kv.Condition{c.Leading()}, ops); err != nil {
		t.Errorf("a write of the new leader: %v", err)
	}
}

func electionSkip(t *testing.T, b kv.Backend) {
	a, c := campaign(t, b, "a"), campaign(t, b, "c")
	e := campaign(t, b, "e")
	awaitElected(t, a)
	if err := c.Resign(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantLeader(t, b, "a")
	if IsElected(e) {
		t.Error("a candidate was elected by the resignation of one that did not lead")
	}
	if err := a.Resign(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitElected(t, e)
	wantLeader(t, b, "e")
	if IsElected(c) {
		t.Error("a candidate that resigned was elected")
	}
}

func electionKeyGone(t *testing.T, b kv.Backend) {
	a := campaign(t, b, "a")
	awaitElected(t, a)
	for _, pair := range listKeys(t, b, "t/e").Pairs {
		del(t, b, pair.Key)
	}
	Eventually(t, "the session counts as lost", func() bool {
		return errors.Is(a.Lease().Renew(t.Context()), kv.ErrLeaseLost)
	})
	_, err := b.Commit(t.Context(), []kv.Condition{a.Leading()}, nil)
	WantErr(t, "a write of the deposed leader", err, kv.ErrConflict)
}

func electionDepose(t *testing.T, b kv.Backend) {
	a, c := campaign(t, b, "a"), campaign(t, b, "c")
	awaitElected(t, a)
	ops := []kv.Op{{Key: "t/held", Value: []byte("1"), Lease: a.Lease()}}
	if _, err := b.Commit(t.Context(), []kv.Condition{a.Leading()}, ops); err != nil {
		t.Fatal(err)
	}
	if err := b.Depose(t.Context(), "t/e", "nobody"); err != nil {
		t.Errorf("Depose of an unknown candidate = %v", err)
	}
	wantLeader(t, b, "a")
	start := time.Now()
	if err := b.Depose(t.Context(), "t/e", "a"); err != nil {
		t.Fatalf("Depose = %v", err)
	}
	awaitElected(t, c)
	if d := time.Since(start); d > ttl/3 {
		t.Errorf("elected after %s, want at once", d)
	}
	wantLeader(t, b, "c")
	wantKeys(t, listKeys(t, b, "t/held"))
	WantErr(t, "Renew of the deposed leader", a.Lease().Renew(t.Context()), kv.ErrLeaseLost)
	_, err := b.Commit(t.Context(), []kv.Condition{a.Leading()}, []kv.Op{{Key: "t/out", Value: []byte("a")}})
	WantErr(t, "a write of the deposed leader", err, kv.ErrConflict)
}

func electionCondition(t *testing.T, b kv.Backend) {
	a, c := campaign(t, b, "a"), campaign(t, b, "c")
	awaitElected(t, a)
	try := func(cand kv.Candidacy) error {
		_, err := b.Commit(t.Context(), []kv.Condition{cand.Leading()}, []kv.Op{{Key: "t/out", Value: []byte("1")}})
		return err
	}
	if err := try(a); err != nil {
		t.Errorf("the leader's write: %v", err)
	}
	WantErr(t, "the follower's write", try(c), kv.ErrConflict)
	if err := a.Resign(t.Context()); err != nil {
		t.Fatal(err)
	}
	WantErr(t, "the write of one that resigned", try(a), kv.ErrConflict)
	awaitElected(t, c)
	if err := try(c); err != nil {
		t.Errorf("the new leader's write: %v", err)
	}
}

func electionEmpty(t *testing.T, b kv.Backend) {
	wantLeader(t, b, "")
	Put(t, b, "t/election", "sibling")
	Put(t, b, "t/e", "without a session")
	wantLeader(t, b, "")
}

func electionContext(t *testing.T, b kv.Backend) {
	a := campaign(t, b, "a")
	ctx, cancel := context.WithCancel(t.Context())
	c, err := b.Campaign(ctx, "t/e", "c", ttl)
	if err != nil {
		t.Fatal(err)
	}
	awaitElected(t, a)
	cancel()
	if err := a.Resign(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.Resign(t.Context()); err != nil {
		t.Errorf("Resign after the end of the context = %v", err)
	}
	wantKeys(t, listKeys(t, b, "t/e/"))
}

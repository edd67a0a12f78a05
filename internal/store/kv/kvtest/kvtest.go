// Package kvtest is the conformance suite that every kv.Backend must pass. It also has helpers for the tests of a
// backend.
package kvtest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// Open returns a client of a store that has no keys below "t/". The test closes it.
type Open func(t *testing.T) kv.Backend

// Run runs the suite in real time.
func Run(t *testing.T, open Open) {
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			runWithBackend(t, open, tt.run)
		})
	}
}

// RunVirtual runs the suite in virtual time, for a backend that does no I/O.
func RunVirtual(t *testing.T, open Open) {
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runWithBackend(t, open, tt.run) })
		})
	}
}

func runWithBackend(t *testing.T, open Open, f func(*testing.T, kv.Backend)) {
	b := open(t)
	defer func() {
		if err := b.Close(); err != nil {
			t.Errorf("Close() = %v", err)
		}
	}()
	f(t, repeatingBackend{b})
}

// repeatingBackend repeats a commit whose outcome is unknown. A busy store can give that answer in place of any refusal
// that the suite expects, because a slow request is sent twice (kv.Hedge).
type repeatingBackend struct{ kv.Backend }

func (b repeatingBackend) Commit(ctx context.Context, conditions []kv.Condition, ops []kv.Op) (int64, error) {
	const maxAttempts = 5
	for attempt := 1; ; attempt++ {
		revision, err := b.Backend.Commit(ctx, conditions, ops)
		if !errors.Is(err, kv.ErrOutcomeUnknown) || attempt == maxAttempts {
			return revision, err
		}
	}
}

// ttl is the shortest TTL that every store grants unchanged.
const ttl = 3 * time.Second

// waitTimeout limits every wait. Only a failing test reaches it.
const waitTimeout = time.Minute

var tests = []struct {
	name string
	run  func(*testing.T, kv.Backend)
}{
	{"missing keys", missing},
	{"values are stored byte for byte", roundTrip},
	{"revisions increase with every write", revisions},
	{"a key is created only once", create},
	{"an outdated revision conflicts", compareAndSwap},
	{"a commit with a false condition writes nothing", atomic},
	{"a commit puts and deletes atomically", mixedCommit},
	{"a commit without ops only compares", compareOnly},
	{"a commit rejects a duplicate key", duplicate},
	{"a list has the keys with the prefix, sorted", list},
	{"one of concurrent swaps succeeds", race},
	{"keys are deleted when their lease expires", leaseExpires},
	{"a fractional TTL is rounded up", leaseRoundedUp},
	{"a renewal extends a lease", leaseRenewed},
	{"revoking a lease deletes its keys", leaseRevoked},
	{"a put detaches a key from its lease", leaseDetached},
	{"a put under an ended lease writes nothing", leaseEndedPut},
	{"a lease condition compares the key's lease", leaseCondition},
	{"a watch begins with a reset", watchReset},
	{"a watch of an empty prefix begins with an empty reset", watchEmpty},
	{"a watch reports puts and deletes in order", watchOrder},
	{"a watch reports one commit as one change", watchAtomic},
	{"a watch reports deletions by a lease", watchLease},
	{"a watch of a directory ignores its siblings", watchSiblings},
	{"a slow reader gets changes merged", watchSlow},
	{"a watch ends with its context", watchEnds},
	{"the oldest candidate leads", electionOrder},
	{"a key without a lease is not a candidate", electionStray},
	{"the next candidate leads at once after a resignation", electionResign},
	{"the next candidate leads after a session has expired", electionLoss},
	{"a waiting candidate that resigns is skipped", electionSkip},
	{"a candidate detects the deletion of its key", electionKeyGone},
	{"deposing a leader deletes the keys of its session", electionDepose},
	{"only the leader's condition holds", electionCondition},
	{"there is no leader without candidates", electionEmpty},
	{"a candidate stops waiting when its context ends", electionContext},
	{"a call with a cancelled context has no effect", cancelled},
	{"JSON null is no cluster data", jsonNull},
	{"Update retries after a conflict", update},
}

func cancelled(t *testing.T, b kv.Backend) {
	l := grant(t, b)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	calls := map[string]func() error{
		"Get":    func() error { _, err := b.Get(ctx, "t/k"); return err },
		"List":   func() error { _, err := b.List(ctx, "t/"); return err },
		"Commit": func() error { _, err := b.Commit(ctx, nil, []kv.Op{{Key: "t/k"}}); return err },
		"Grant":  func() error { _, err := b.Grant(ctx, ttl); return err },
		"Renew":  func() error { return l.Renew(ctx) },
		"Revoke": func() error { return l.Revoke(ctx) },
		"Leader": func() error { _, err := b.Leader(ctx, "t/e"); return err },
		"Depose": func() error { return b.Depose(ctx, "t/e", "a") },
		"Campaign": func() error {
			_, err := b.Campaign(ctx, "t/e", "a", ttl)
			return err
		},
	}
	for name, call := range calls {
		WantErr(t, name, call(), context.Canceled)
	}
	wantKeys(t, listKeys(t, b, "t/"))
}

func jsonNull(t *testing.T, b kv.Backend) {
	c := store.NewClient(b, "t", "c")
	// The write has no condition, so a slow store may apply its repetition too, at a later revision (protocol.md C7).
	rev := Put(t, b, c.Raw().ClusterDataKey(), "null")
	cd, got, err := c.ClusterData(t.Context())
	if cd != nil || got < rev || err != nil {
		t.Errorf("ClusterData() = %v, %d, %v, want nil, at least %d, nil", cd, got, err, rev)
	}
	st, err := c.State(t.Context())
	if err != nil || st.HasData() || st.DataRevision < rev {
		t.Errorf("State() = %+v, %v, want no data at %d or later", st, err, rev)
	}
}

func update(t *testing.T, b kv.Backend) {
	c := store.NewClient(b, "t", "c")
	Put(t, b, c.Raw().ClusterDataKey(), `{"formatVersion":1,"keepers":{}}`)
	tries := 0
	err := c.Update(t.Context(), func(cd *cluster.ClusterData) error {
		if tries++; tries == 1 {
			Put(t, b, c.Raw().ClusterDataKey(), `{"formatVersion":1,"keepers":{"theirs":{}}}`)
		}
		cd.Keepers["ours"] = &cluster.Keeper{}
		return nil
	})
	if err != nil || tries != 2 {
		t.Errorf("Update() = %v after %d tries, want 2", err, tries)
	}
	cd, _, err := c.ClusterData(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := cluster.SortedKeys(cd.Keepers); !slices.Equal(got, []string{"ours", "theirs"}) {
		t.Errorf("keepers = %v, want both writers'", got)
	}
}

package store_test

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// An operation that keepers execute stays under a leader of 0.17, and without any sentinel.
func TestOnlyOperationsThatNeedALeaderDependOnIt(t *testing.T) {
	needsLeader := map[cluster.OperationKind]bool{
		cluster.OpSwitchover: true,
		cluster.OpCrash:      true,
		cluster.OpReinit:     true,
	}
	for _, kind := range cluster.OperationKinds() {
		for leader, refusal := range map[string]error{"0.17": store.ErrOldLeader, "none": store.ErrNoSentinel} {
			t.Run(string(kind)+"/"+leader, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := client(nil)
					if leader == "0.17" {
						leadAs017(t, c)
					}
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					defer cancel()
					op := cluster.Operation{ID: "1", Kind: kind}
					got := c.Operations().Execute(ctx, op, func(store.Progress) bool { return false })
					want := context.DeadlineExceeded
					if needsLeader[kind] {
						want = refusal
					}
					if !errors.Is(got, want) {
						t.Errorf("got %v, want %v", got, want)
					}
				})
			})
		}
	}
}

// A keeper may write the key of a switchover. That must not let it submit any other kind.
func TestOperationUnderTheKeyOfAnotherKindIsIgnored(t *testing.T) {
	c := client(nil)
	reload := cluster.Operation{ID: "1", Kind: cluster.OpReload}
	put(
		t,
		c,
		c.Raw().OperationKey(cluster.OpSwitchover),
		string(store.Encode(cluster.Operation{ID: "2", Kind: cluster.OpCrash})),
	)
	put(t, c, c.Raw().OperationKey(cluster.OpRestart), `{"kind":"restart"}`)
	put(t, c, c.Raw().OperationKey(cluster.OpQuit), `{"id":`)
	put(t, c, c.Raw().OperationKey(cluster.OpReload), string(store.Encode(reload)))

	got, err := c.Operations().Requests(t.Context())
	if want := (cluster.Operations{cluster.OpReload: reload}); err != nil || !reflect.DeepEqual(got.Operations, want) {
		t.Errorf("got %v, %v; want %v", got.Operations, err, want)
	}
}

func leadAs017(t *testing.T, c *store.Client) {
	t.Helper()
	if _, err := c.Raw().Campaign(t.Context(), c.Raw().ElectionKey(), "old", time.Minute); err != nil {
		t.Fatal(err)
	}
	put(t, c, c.Raw().SentinelKey("old"), string(store.Encode(cluster.SentinelInfo{UID: "old"})))
}

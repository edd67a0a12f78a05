package store_test

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// An operation that keepers execute stays under a leader of 0.17, and without any sentinel.
func TestOnlyOperationsThatNeedALeaderDependOnIt(t *testing.T) {
	needsLeader := map[cluster.OperationKind]bool{
		cluster.OpSwitchover: true,
		cluster.OpReinit:     true,
		cluster.OpUpgrade:    true,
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
					got := c.Execute(ctx, op, time.Hour, func(store.Progress) bool { return false })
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

// The submitter must keep its operation if the store is slow from the beginning, or becomes slow afterwards.
func TestOperationIsKeptInASlowStore(t *testing.T) {
	for name, tt := range map[string]struct{ before, after time.Duration }{
		"2 s":          {2 * time.Second, 2 * time.Second},
		"4.5 s":        {4500 * time.Millisecond, 4500 * time.Millisecond},
		"suddenly 3 s": {0, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := memory.New()
				fast := store.NewClient(server.Client("fast", nil), "p", "c")
				put(t, fast, fast.Raw().SentinelKey("s"), `{"uid":"s","infoUID":"1"}`)
				var latency atomic.Int64
				latency.Store(int64(tt.before))
				slow := store.NewClient(server.Client("slow", func(ctx context.Context, r memory.Request) error {
					if r.Stage == memory.Before {
						mono.Sleep(ctx, time.Duration(latency.Load()))
					}
					return ctx.Err()
				}), "p", "c")

				op := cluster.Operation{ID: "1", Kind: cluster.OpSwitchover}
				withdraw, err := slow.Submit(t.Context(), op)
				must(t, err)
				latency.Store(int64(tt.after))
				time.Sleep(time.Minute)
				if got, err := fast.Requests(t.Context()); err != nil || got.Operations[op.Kind].ID != op.ID {
					t.Errorf("Requests() = %v, %v; want operation %s", got.Operations, err, op.ID)
				}
				must(t, withdraw())
			})
		})
	}
}

// A slow write is repeated, and then conflicts with its own first attempt, or with another submitter's operation.
func TestSubmitToASlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var conflicts atomic.Int32
		c := client(func(ctx context.Context, r memory.Request) error {
			switch {
			case r.Kind != memory.Commit || r.Stage != memory.After:
			case r.N%2 == 1: // the response to each first attempt is lost
				<-ctx.Done()
				return ctx.Err()
			case errors.Is(r.Err, store.ErrConflict):
				conflicts.Add(1)
			}
			return nil
		})

		first := cluster.Operation{ID: "1", Kind: cluster.OpReload}
		withdraw, err := c.Submit(t.Context(), first)
		if err != nil {
			t.Fatalf("Submit() = %v, want nil", err)
		}
		defer func() { _ = withdraw() }()

		_, err = c.Submit(t.Context(), cluster.Operation{ID: "2", Kind: cluster.OpReload})
		if !errors.Is(err, store.ErrInProgress) {
			t.Errorf("second Submit() = %v, want %v", err, store.ErrInProgress)
		}
		if got := conflicts.Load(); got != 2 {
			t.Errorf("%d repeated writes have conflicted, want 2", got)
		}
		if got, err := c.Requests(t.Context()); err != nil || got.Operations[cluster.OpReload].ID != first.ID {
			t.Errorf("Requests() = %v, %v; want operation %s", got.Operations, err, first.ID)
		}
	})
}

func TestSubmitSucceedsIfTheOperationFinishesBeforeTheResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		op := cluster.Operation{ID: "1", Kind: cluster.OpReload}
		server := memory.New()
		executor := store.NewClient(server.Client("executor", nil), "p", "c").Raw()
		var finished atomic.Bool
		c := store.NewClient(server.Client("submitter", func(ctx context.Context, r memory.Request) error {
			switch {
			case r.Kind != memory.Commit || r.Stage != memory.After:
			case r.N == 1:
				<-ctx.Done()
				return ctx.Err()
			case errors.Is(r.Err, store.ErrConflict):
				results := cluster.Results{op.Kind: {ID: op.ID, State: cluster.OperationSucceeded}}
				_, err := executor.Commit(ctx, nil, []kv.Op{
					{Key: executor.OperationKey(op.Kind), Delete: true},
					{Key: executor.ExtKey(store.ExtState), Value: store.Encode(cluster.LeaderState{Results: results})},
				})
				finished.Store(err == nil)
			}
			return nil
		}), "p", "c")

		withdraw, err := c.Submit(t.Context(), op)
		if err != nil {
			t.Fatalf("Submit() = %v, want nil", err)
		}
		defer func() { _ = withdraw() }()
		if !finished.Load() {
			t.Error("the operation was not finished during its submission")
		}
	})
}

// A keeper may write the key of a switchover. That must not let it submit any other kind.
func TestOperationUnderTheKeyOfAnotherKindIsIgnored(t *testing.T) {
	c := client(nil)
	reload := cluster.Operation{ID: "1", Kind: cluster.OpReload}
	put(
		t,
		c,
		c.Raw().OperationKey(cluster.OpSwitchover),
		string(store.Encode(cluster.Operation{ID: "2", Kind: cluster.OpRestart})),
	)
	put(t, c, c.Raw().OperationKey(cluster.OpRestart), `{"kind":"restart"}`)
	put(t, c, c.Raw().OperationKey(cluster.OpReinit), `{"id":`)
	put(t, c, c.Raw().OperationKey(cluster.OpReload), string(store.Encode(reload)))

	got, err := c.Requests(t.Context())
	if want := (cluster.Operations{cluster.OpReload: reload}); err != nil || !reflect.DeepEqual(got.Operations, want) {
		t.Errorf("got %v, %v; want %v", got.Operations, err, want)
	}
}

// Nor may the key of a switchover let a keeper demote the cluster, which changes the spec, or force a switchover.
func TestSwitchoverWithFurtherArgumentsNeedsAuthorization(t *testing.T) {
	upstream := func(command string) *cluster.StandbyConfig {
		return &cluster.StandbyConfig{ArchiveRecoverySettings: &cluster.ArchiveRecoverySettings{RestoreCommand: command}}
	}
	for _, args := range []cluster.OperationArgs{{Upstream: upstream("restore")}, {Force: true}} {
		c := client(nil)
		put(t, c, c.Raw().SentinelKey("s"), string(store.Encode(cluster.SentinelInfo{UID: "s"})))
		key := c.Raw().OperationKey(cluster.OpSwitchover)
		wantRequest := func(when string, want bool) {
			t.Helper()
			st, err := c.State(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := st.Operation(cluster.OpSwitchover) != nil; got != want {
				t.Errorf("%+v, %s: request is valid: %t, want %t", args, when, got, want)
			}
		}

		op := cluster.Operation{ID: "1", Kind: cluster.OpSwitchover, Args: args}
		withdraw, err := c.Submit(t.Context(), op)
		if err != nil {
			t.Fatal(err)
		}
		wantRequest("submitted", true)

		forged := op
		forged.Args.Upstream = upstream("other")
		put(t, c, key, string(store.Encode(forged)))
		wantRequest("replaced", false)

		if err := withdraw(); err != nil {
			t.Fatal(err)
		}
		put(t, c, key, string(store.Encode(op)))
		wantRequest("written again after its withdrawal", false)
	}
}

func leadAs017(t *testing.T, c *store.Client) {
	t.Helper()
	if _, err := c.Raw().Campaign(t.Context(), c.Raw().ElectionKey(), "old", time.Minute); err != nil {
		t.Fatal(err)
	}
	put(t, c, c.Raw().SentinelKey("old"), string(store.Encode(cluster.SentinelInfo{UID: "old"})))
}

package store_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

type request func(context.Context, *store.Client) (context.Context, func() error, error)

func requestOf[T any](ask func(*store.Client, context.Context, T) (context.Context, func() error, error)) request {
	return func(ctx context.Context, c *store.Client) (context.Context, func() error, error) {
		return ask(c, ctx, *new(T))
	}
}

// Requests that keepers serve last under a leader of 0.17, and without any sentinel.
func TestOnlyRequestsToTheLeaderDependOnIt(t *testing.T) {
	requests := map[string]struct {
		ask         request
		needsLeader bool
	}{
		"restart":    {ask: requestOf((*store.Client).RequestRestart)},
		"reload":     {ask: requestOf((*store.Client).RequestReload)},
		"quit":       {ask: requestOf((*store.Client).RequestQuit)},
		"parameters": {ask: requestOf((*store.Client).RequestParameters)},
		"inventory":  {ask: requestOf((*store.Client).RequestInventory)},
		"switchover": {ask: requestOf((*store.Client).RequestSwitchover), needsLeader: true},
		"crash":      {ask: requestOf((*store.Client).RequestCrash), needsLeader: true},
		"reinit":     {ask: requestOf((*store.Client).RequestReinit), needsLeader: true},
	}
	for name, tt := range requests {
		for leader, refusal := range map[string]error{"0.17": store.ErrOldLeader, "none": store.ErrNoSentinel} {
			t.Run(name+"/"+leader, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := client(nil)
					if leader == "0.17" {
						leadAs017(t, c)
					}
					kept, withdraw, got := tt.ask(t.Context(), c)
					if got == nil {
						time.Sleep(10 * time.Second)
						got = errors.Join(context.Cause(kept), withdraw())
					}
					var want error
					if tt.needsLeader {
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

func leadAs017(t *testing.T, c *store.Client) {
	t.Helper()
	if _, err := c.Campaign(t.Context(), c.ElectionKey(), "old", time.Minute); err != nil {
		t.Fatal(err)
	}
	put(t, c, c.SentinelKey("old"), string(store.Encode(cluster.SentinelInfo{UID: "old"})))
}

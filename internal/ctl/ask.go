package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// keeperLimit is how long a keeper may take to answer a request. A busy keeper, such as one that
// is copying data, answers when it has finished.
const keeperLimit = 30 * time.Second

// request makes a request that stays in the store until withdraw is called; see
// store.Client.RequestSwitchover.
type request func(context.Context) (kept context.Context, withdraw func() error, err error)

// asks turns a function of the store into a request with the argument req.
func asks[T any](ask func(context.Context, T) (context.Context, func() error, error), req T) request {
	return func(ctx context.Context) (context.Context, func() error, error) { return ask(ctx, req) }
}

// askKeeper makes the request and returns when the keeper reports that it is done.
func (c *ctl) askKeeper(st *store.Client, uid string, limit time.Duration, ask request, done func(cluster.KeeperInfo) bool) error {
	ctx, restore := c.signals()
	defer restore()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf(`its keeper has not answered within %s; "stolonctl status" shows what it is doing`, limit))
	defer cancel()
	return await(ctx, st, ask, st.KeeperKey(uid), func(ch store.Change) bool {
		return slices.ContainsFunc(ch.Puts, func(kv store.KV) bool {
			var info cluster.KeeperInfo
			return json.Unmarshal(kv.Value, &info) == nil && done(info)
		})
	})
}

// await makes the request and returns when answered reports true for a change below key. It
// returns an error, such as the cause of ctx, if that doesn't happen.
func await(ctx context.Context, st *store.Client, ask request, key string, answered func(store.Change) bool) error {
	interrupted := errors.New(`interrupted; it may be carried out all the same, see "stolonctl status"`)
	kept, withdraw, err := ask(ctx)
	if err != nil && errors.Is(context.Cause(ctx), context.Canceled) {
		return interrupted
	}
	if err != nil {
		return err
	}
	defer func() { _ = withdraw() }() // it also expires
	for ch := range st.Watch(kept, key) {
		if answered(ch) {
			return nil
		}
	}
	if err := context.Cause(kept); !errors.Is(err, context.Canceled) {
		return err
	}
	return interrupted
}

package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// keeperLimit is how long a keeper may take to answer a request. A busy keeper, such as one that
// is copying data, answers when it has finished.
const keeperLimit = 30 * time.Second

// askKeeper submits the operation and returns when its keeper reports that it is done.
func (c *ctl) askKeeper(st *store.Client, op cluster.Operation, limit time.Duration, done func(cluster.KeeperInfo) bool) error {
	ctx, restore := c.signals()
	defer restore()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf(`its keeper has not answered within %s; "stolonctl status" shows what it is doing`, limit))
	defer cancel()
	return await(ctx, st, op, func(p store.Progress) bool {
		info, ok := p.Keepers[op.Target.KeeperUID]
		return ok && done(info)
	})
}

// await submits the operation and returns when done reports true.
func await(ctx context.Context, st *store.Client, op cluster.Operation, done func(store.Progress) bool) error {
	err := st.Execute(ctx, op, done)
	if err != nil && errors.Is(context.Cause(ctx), context.Canceled) {
		return errors.New(`interrupted; it may be carried out all the same, see "stolonctl status"`)
	}
	return err
}

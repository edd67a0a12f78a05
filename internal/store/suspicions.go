package store

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// Suspicions has the stored suspicions by the UID of the keeper that wrote them. They may concern another master.
type Suspicions map[string]Versioned[cluster.Suspicion]

// SuspicionRecord returns the suspicion that a keeper has written.
func (c *Client) SuspicionRecord(keeperUID string) Record[cluster.Suspicion] {
	return jsonRecord[cluster.Suspicion](c, c.keys.ExtKey(ExtSuspicions+keeperUID))
}

// WatchSuspicions yields all suspicions, at first and after each change, until ctx ends. The watch starts with the
// call. The caller may keep the maps.
func (c *Client) WatchSuspicions(ctx context.Context) iter.Seq[Suspicions] {
	prefix := c.keys.ExtKey(ExtSuspicions)
	changes := c.backend.Watch(ctx, prefix)
	return func(yield func(Suspicions) bool) {
		var mirror kv.Mirror
		for change := range changes {
			mirror.Apply(change)
			suspicions := Suspicions{}
			for _, pair := range mirror.Snapshot().Pairs {
				uid := strings.TrimPrefix(pair.Key, prefix)
				suspicions[uid] = c.SuspicionRecord(uid).versioned(pair)
			}
			if !yield(suspicions) {
				return
			}
		}
	}
}

// AdvanceSuspicion writes a keeper's suspicion if the stored suspicion has the revision previous, and returns the new
// revision. Otherwise the suspicion has been refuted, and the error is ErrConflict. If previous is 0, the write is
// unconditional: a first suspicion replaces whatever is stored.
func (c *Client) AdvanceSuspicion(
	ctx context.Context, keeperUID string, s cluster.Suspicion, previous int64,
) (int64, error) {
	op := c.keys.put(ExtSuspicions+keeperUID, s)
	var conds []kv.Condition
	if previous != 0 {
		conds = []kv.Condition{{Key: op.Key, Revision: previous}}
	}

	revision, err := c.backend.Commit(ctx, conds, []kv.Op{op})
	if err != nil {
		return 0, fmt.Errorf("write the suspicion: %w", err)
	}
	return revision, nil
}

// RefuteSuspicions deletes the suspicions of the given keepers, whatever their count is by now. It is safe to repeat:
// a deletion that is applied late only restarts a count.
func (c *Client) RefuteSuspicions(ctx context.Context, keeperUIDs ...string) error {
	var ops []kv.Op
	for _, uid := range keeperUIDs {
		ops = append(ops, c.keys.delete(ExtSuspicions+uid))
	}

	if _, err := c.backend.Commit(kv.WithUrgency(ctx), nil, ops); err != nil {
		return fmt.Errorf("delete suspicions: %w", err)
	}
	return nil
}

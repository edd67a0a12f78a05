package kubernetes

import (
	"context"

	"stolon/internal/store/kv"
)

// decisionsName is the one key that has a ConfigMap of its own. It is large, can't be compressed,
// and decides nothing; in the cluster's ConfigMap it would triple the cost of each write. Get and
// a Commit of this key alone reach it; List and Watch don't.
const decisionsName = "ext/decisions"

// isDecisions reports whether the key is in b.decisions.
func (b *Backend) isDecisions(key string) bool {
	return b.decisions != nil && key == b.root+decisionsName
}

// commitDecisions checks the conditions, and then writes op. That isn't atomic.
func (b *Backend) commitDecisions(ctx context.Context, conds []kv.Condition, op kv.Op) (int64, error) {
	if _, err := b.Commit(ctx, conds, nil); err != nil {
		return 0, err
	}
	return b.decisions.Commit(ctx, nil, []kv.Op{op})
}

package bugs

import (
	"context"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/sim/world"
)

const suspicionPath = world.RecordPath + store.ExtSuspicions

// suspicionWriter changes the writes of suspicions. edit returns false to drop one.
type suspicionWriter struct {
	kv.Backend
	edit func(*kv.Op) bool
}

func (b suspicionWriter) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	ops = slices.Clone(ops)
	for i := range ops {
		if strings.Contains(ops[i].Key, suspicionPath) && !b.edit(&ops[i]) {
			return 0, nil
		}
	}
	return b.Backend.Commit(ctx, conds, ops)
}

// skipGaps makes the first suspicion of a keeper a confirmed one.
func skipGaps(p *world.Process, deps *world.Dependencies) {
	if p.Kind != world.Keeper {
		return
	}
	deps.Store = suspicionWriter{deps.Store, func(op *kv.Op) bool {
		if !op.Delete {
			confirm := func(s *cluster.Suspicion) { s.Count = cluster.ConfirmedCount }
			op.Value = edit(pairs{{Key: op.Key, Value: op.Value}}, suspicionPath, confirm)[0].Value
		}
		return true
	}}
}

// neverRefute keeps the processes of a kind from deleting the suspicions of others.
func neverRefute(kind world.Kind) Injection {
	return wrapStore(kind, func(p *world.Process, b kv.Backend) kv.Backend {
		return suspicionWriter{b, func(op *kv.Op) bool { return strings.HasSuffix(op.Key, suspicionPath+p.UID) }}
	})
}

// eraseProbes hides the probes of the proxies from the sentinels.
var eraseProbes = editProxyInfos(func(info *cluster.ProxyInfo) { info.Probe = cluster.Probe{} })

// eraseSuspectedProcess makes each suspicion count against any process of the master's keeper.
func eraseSuspectedProcess(all pairs) pairs {
	return edit(all, suspicionPath, func(s *cluster.Suspicion) { s.MasterBootUUID = "" })
}

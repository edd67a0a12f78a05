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

// forgedStore shows a process other contents than the store has.
type forgedStore struct {
	kv.Backend
	// forge gets a copy of all pairs that a request returns, and may modify it.
	forge func(pairs) pairs
}

func (f forgedStore) Get(ctx context.Context, key string) (*kv.Pair, error) {
	pair, err := f.Backend.Get(ctx, key)
	if pair == nil {
		return nil, err
	}
	for _, forged := range f.forge(pairs{*pair}) {
		if forged.Key == key {
			return &forged, err
		}
	}
	return nil, err
}

func (f forgedStore) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	snapshot, err := f.Backend.List(ctx, prefix)
	snapshot.Pairs = f.forge(snapshot.Pairs)
	return snapshot, err
}

// Watch sends all keys for each change, because one forged value may depend on others.
func (f forgedStore) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	var mirror kv.Mirror
	return mapChanges(f.Backend.Watch(ctx, prefix), func(change kv.Change) kv.Change {
		mirror.Apply(change)
		snapshot := mirror.Snapshot()
		return kv.Change{Reset: true, Puts: f.forge(snapshot.Pairs), Revision: snapshot.Revision}
	})
}

func mapChanges(in <-chan kv.Change, f func(kv.Change) kv.Change) <-chan kv.Change {
	out := make(chan kv.Change, 1)
	go func() {
		defer close(out)
		for change := range in {
			kv.SendMerged(out, f(change))
		}
	}()
	return out
}

type pairs []kv.Pair

// find returns the first value whose key contains path, or nil.
func find[T any](all pairs, path string) *T {
	for _, pair := range all {
		if value := world.Decode[T](pair, path); value != nil {
			return value
		}
	}
	return nil
}

func (all pairs) clusterData() *cluster.ClusterData {
	return find[cluster.ClusterData](all, world.ClusterDataPath)
}

// edit changes each value whose key contains path.
func edit[T any](all pairs, path string, f func(*T)) pairs {
	for i, pair := range all {
		if value := world.Decode[T](pair, path); value != nil {
			f(value)
			all[i].Value = store.Encode(value)
		}
	}
	return all
}

// wrapStore wraps the store of each process of the kind.
func wrapStore(kind world.Kind, wrap func(*world.Process, kv.Backend) kv.Backend) Injection {
	return func(p *world.Process, deps *world.Dependencies) {
		if p.Kind == kind {
			deps.Store = wrap(p, deps.Store)
		}
	}
}

// forgeForSentinels changes what the sentinels read.
func forgeForSentinels(forge func(pairs) pairs) Injection {
	return wrapStore(world.Sentinel, func(_ *world.Process, b kv.Backend) kv.Backend { return forgedStore{b, forge} })
}

func addForSentinels(extra func(*world.Store, pairs) pairs) Injection {
	return wrapStore(world.Sentinel, func(p *world.Process, b kv.Backend) kv.Backend {
		return forgedStore{b, func(all pairs) pairs { return append(all, extra(p.World.Store, all)...) }}
	})
}

// hideRecords hides the records with that name, or that prefix, from the sentinels.
func hideRecords(name string) Injection {
	return forgeForSentinels(func(all pairs) pairs {
		return slices.DeleteFunc(all, func(pair kv.Pair) bool { return strings.Contains(pair.Key, world.RecordPath+name) })
	})
}

// hideForkedMarks hides from the sentinels which DBs may have created a timeline of their own.
func hideForkedMarks() Injection {
	return forgeForSentinels(func(all pairs) pairs {
		return edit(all, world.RecordPath+store.ExtState, func(s *cluster.LeaderState) { s.Forked = nil })
	})
}

func editProxyInfos(f func(*cluster.ProxyInfo)) Injection {
	return forgeForSentinels(func(all pairs) pairs { return edit(all, world.ProxyInfoPath, f) })
}

func editKeeperInfos(f func(*cluster.KeeperInfo)) Injection {
	return forgeForSentinels(func(all pairs) pairs { return edit(all, world.KeeperInfoPath, f) })
}

func editReports(f func(*cluster.PostgresState)) Injection {
	return editKeeperInfos(func(info *cluster.KeeperInfo) {
		if info.PostgresState != nil {
			f(info.PostgresState)
		}
	})
}

package bugs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/sim/world"
)

// confirmFencing makes every proxy appear to have confirmed the current generation.
func confirmFencing(all pairs) pairs {
	cd := all.clusterData()
	return edit(all, world.ProxyInfoPath, func(info *cluster.ProxyInfo) {
		if cd != nil && info.Generation != cd.Proxy.Generation {
			info.Generation = cd.Proxy.Generation
			info.InfoUID += " fenced" // only a new info is considered
		}
	})
}

// hidePromotions makes every timeline appear to have no creator.
func hidePromotions(all pairs) pairs {
	return edit(all, world.RecordPath+store.ExtTimelines, func(creators *cluster.TimelineCreators) { clear(*creators) })
}

// missingProxiesAsFenced returns a confirmation for each enabled proxy whose key is missing.
func missingProxiesAsFenced(s *world.Store, all pairs) pairs {
	cd := all.clusterData()
	if cd == nil {
		return nil
	}

	var forged pairs
	for _, uid := range cd.Proxy.Spec.EnabledProxies {
		key := s.Keys.ProxyKey(uid)
		if find[cluster.ProxyInfo](all, key) != nil {
			continue
		}
		forged = append(forged, kv.Pair{Key: key, Revision: 1, Value: store.Encode(cluster.ProxyInfo{
			InfoUID:      fmt.Sprint("missing ", cd.Proxy.Generation),
			UID:          uid,
			Generation:   cd.Proxy.Generation,
			ProxyTimeout: time.Second,
			Protocol:     cluster.CurrentProtocol,
		})})
	}
	return forged
}

func claimAtomicCheck(info *cluster.ProxyInfo) {
	info.Protocol = cluster.CurrentProtocol
}

// dropLeaderCondition lets a sentinel write without being the leader.
func dropLeaderCondition(p *world.Process, deps *world.Dependencies) {
	if p.Kind == world.Sentinel {
		deps.Store = withoutCondition{deps.Store, p.World.Store.Keys.ElectionKey()}
	}
}

type withoutCondition struct {
	kv.Backend
	prefix string
}

func (b withoutCondition) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	conds = slices.DeleteFunc(slices.Clone(conds), func(c kv.Condition) bool { return strings.HasPrefix(c.Key, b.prefix) })
	return b.Backend.Commit(ctx, conds, ops)
}

// keepSuspicions shows each suspicion as confirmed, even after its refutation.
func keepSuspicions(p *world.Process, deps *world.Dependencies) {
	const path = world.RecordPath + store.ExtSuspicions

	seen := map[string]kv.Pair{}
	forgeForSentinels(func(all pairs) pairs {
		all = edit(all, path, func(s *cluster.Suspicion) { s.Count = cluster.ConfirmedCount })
		all = slices.DeleteFunc(all, func(pair kv.Pair) bool {
			if strings.Contains(pair.Key, path) {
				seen[pair.Key] = pair
			}
			return strings.Contains(pair.Key, path)
		})
		for _, key := range cluster.SortedKeys(seen) {
			all = append(all, seen[key])
		}
		return all
	})(p, deps)
}

// neverDepose leaves each leader its session.
func neverDepose(p *world.Process, deps *world.Dependencies) {
	if p.Kind == world.Sentinel {
		deps.Store = withoutDepose{deps.Store}
	}
}

type withoutDepose struct{ kv.Backend }

func (withoutDepose) Depose(context.Context, string, string) error { return nil }

// forgeStandbyHeartbeats makes the keepers of standbys seem to report all the time.
func forgeStandbyHeartbeats(p *world.Process, deps *world.Dependencies) {
	editKeeperInfos(func(info *cluster.KeeperInfo) {
		if state := info.PostgresState; state != nil && !state.Primary {
			info.InfoUID += fmt.Sprint(" ", p.World.Trace.Elapsed().Truncate(time.Second))
		}
	})(p, deps)
}

// forbidPromotions makes the keepers of standbys seem to have --can-be-master=false, so that the leader has no
// candidate, and says so.
var forbidPromotions = editKeeperInfos(func(info *cluster.KeeperInfo) {
	if state := info.PostgresState; state != nil && state.Healthy && !state.Primary {
		info.CanBeMaster = new(false)
	}
})

// claimListedInSync makes the master report all listed standbys as in sync, in the latest generation.
func claimListedInSync(all pairs) pairs {
	cd := all.clusterData()
	if cd == nil {
		return all
	}
	return edit(all, world.KeeperInfoPath, func(info *cluster.KeeperInfo) {
		state := info.PostgresState
		if state == nil || !state.Primary || cd.DBs[state.UID] == nil {
			return
		}
		db := cd.DBs[state.UID]
		state.Generation, state.SyncGeneration = db.Generation, db.Generation
		state.SynchronousStandbys = cluster.Intersect(db.Spec.SynchronousStandbys, cluster.SortedKeys(cd.DBs))
	})
}

// hideReplayRegression shows each db at the highest position that it has ever replayed.
func hideReplayRegression(p *world.Process, deps *world.Dependencies) {
	highest := map[string]wal.LSN{}
	editReports(func(state *cluster.PostgresState) {
		if state.ReplayPos != 0 {
			state.ReplayPos = max(highest[state.UID], state.ReplayPos)
			highest[state.UID] = state.ReplayPos
		}
	})(p, deps)
}

// claimStopped makes the master of a switchover report its shutdown as soon as that is requested,
// and the target that it has all WAL.
func claimStopped(all pairs) pairs {
	s := find[cluster.Switchover](all, world.RecordPath+store.ExtSwitchover)
	if s == nil || (s.Phase != cluster.Stopping && s.Phase != cluster.Replaying) {
		return all
	}
	return edit(all, world.KeeperInfoPath, func(info *cluster.KeeperInfo) {
		state := info.PostgresState
		if state == nil {
			return
		}
		state.ReplayPos = max(state.ReplayPos, 1)
		if state.UID == s.Master {
			state.Healthy = false
			info.SwitchoverProgress = &cluster.SwitchoverProgress{Attempt: s.Attempt, Stopped: true}
			info.InfoUID += " stopped"
		}
	})
}

// allowReinitOfLast makes every reinit request allow that no standby remains.
func allowReinitOfLast(p *world.Process, deps *world.Dependencies) {
	forgeForSentinels(func(all pairs) pairs {
		return edit(all, world.RecordPath+"requests/reinit", func(op *cluster.Operation) { op.Args.LastStandby = true })
	})(p, deps)
}

// keepHealthOnResume keeps "stolonctl resume" from resetting the master's health.
func keepHealthOnResume(p *world.Process, deps *world.Dependencies) {
	if p.Kind == world.Stolonctl {
		deps.Store = unchangedClusterData{deps.Store}
	}
}

// unchangedClusterData rewrites the cluster data as it is, whatever the caller wants to write.
type unchangedClusterData struct{ kv.Backend }

func (b unchangedClusterData) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	ops = slices.Clone(ops)
	for i, op := range ops {
		if !strings.HasSuffix(op.Key, world.ClusterDataPath) {
			continue
		}
		if current, err := b.Get(ctx, op.Key); err == nil && current != nil {
			ops[i].Value = current.Value
		}
	}
	return b.Backend.Commit(ctx, conds, ops)
}

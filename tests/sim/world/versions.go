package world

import (
	"context"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// PinVersion fixes whether the named process starts as stolon 0.17 from now on.
func (w *World) PinVersion(name string, legacy bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.legacy[name] = legacy
}

// startsAsLegacy chooses the version of a new incarnation. Only a proxy can be 0.17 from the
// beginning, because the models of 0.17 can't initialize a cluster.
func (w *World) startsAsLegacy(p *Process) bool {
	w.mu.Lock()
	legacy, pinned := w.legacy[p.Name]
	w.mu.Unlock()
	if pinned {
		return legacy
	}

	mixed := w.Config.MixedVersions && p.incarnation > 1
	legacyProxy := w.Config.LegacyProxies && p.Kind == Proxy
	return (mixed || legacyProxy) && p.RNG("version").Chance(60)
}

// legacyReports removes from a keeper's reports the fields that 0.17 does not have.
type legacyReports struct{ kv.Backend }

func (b legacyReports) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	ops = slices.Clone(ops)
	for i, op := range ops {
		info := Decode[cluster.KeeperInfo](kv.Pair{Key: op.Key, Value: op.Value}, KeeperInfoPath)
		if info == nil {
			continue
		}

		info.Protocol = cluster.LegacyProtocol
		info.Stopping = false
		info.Downtime = ""
		info.Refusal = nil
		info.Foreign = nil
		info.SwitchoverProgress = nil
		if state := info.PostgresState; state != nil {
			state.SyncGeneration = 0
			state.Primary = false
			state.ReceiverUp = false
			state.ReplayPos = 0
			state.StartFailures = 0
			state.NeedsResync = false
			state.WALSegmentSize = 0
		}
		ops[i].Value = store.Encode(info)
	}
	return b.Backend.Commit(ctx, conds, ops)
}

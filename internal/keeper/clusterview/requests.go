package clusterview

import (
	"context"
	"encoding/json"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// Requests is what operators ask of keepers, as last seen.
type Requests struct {
	revision  int64 // of the store when it held them
	pause     cluster.Pause
	Restart   cluster.InstanceRequest
	Reload    cluster.InstanceRequest
	Crash     cluster.InstanceRequest
	quit      cluster.QuitRequest
	Check     cluster.ParametersRequest
	Inventory cluster.InventoryRequest
}

// PauseID returns the ID of the pause of this keeper's cluster, "" for none.
func (v View) PauseID() string {
	if p := v.Requests.pause; p.ClusterUID == v.ClusterUID {
		return p.ID
	}
	return ""
}

// watchRequests follows what operators ask of keepers. An event takes permission away at
// once; whatever it lets a keeper do is decided on a linearizable read (doc/protocol.md C6).
func (r *Reader) watchRequests(ctx context.Context) {
	var there store.Mirror
	for ch := range r.store.Watch(ctx, r.store.ExtKey(cluster.ExtRequests)) {
		there.Apply(ch)
		r.takeRequests(there.Snapshot(), ch.Reset)
	}
}

// ReadRequests reads the same linearizably.
func (r *Reader) ReadRequests(ctx context.Context) error {
	var snap store.Snapshot
	err := r.reads.Do(ctx, r.View().Settings().SleepInterval.Duration, func(ctx context.Context) (err error) {
		snap, err = r.store.List(ctx, r.store.ExtKey(cluster.ExtRequests))
		return err
	})
	if err == nil {
		r.takeRequests(snap, false)
	}
	return err
}

// takeRequests takes in what the store held. What is older than what is known is dropped,
// unless the store was restored, as a reset may tell.
func (r *Reader) takeRequests(snap store.Snapshot, reset bool) {
	next := Requests{revision: snap.Revision}
	for _, kv := range snap.KVs {
		switch kv.Key { // what can't be read is none, as for sentinels
		case r.store.ExtKey(cluster.ExtPause):
			_ = json.Unmarshal(kv.Value, &next.pause)
		case r.store.ExtKey(cluster.ExtRestart):
			_ = json.Unmarshal(kv.Value, &next.Restart)
		case r.store.ExtKey(cluster.ExtReload):
			_ = json.Unmarshal(kv.Value, &next.Reload)
		case r.store.ExtKey(cluster.ExtCrash):
			_ = json.Unmarshal(kv.Value, &next.Crash)
		case r.store.ExtKey(cluster.ExtQuit):
			_ = json.Unmarshal(kv.Value, &next.quit)
		case r.store.ExtKey(cluster.ExtParameters):
			_ = json.Unmarshal(kv.Value, &next.Check)
		case r.store.ExtKey(cluster.ExtInventory):
			_ = json.Unmarshal(kv.Value, &next.Inventory)
		}
	}
	r.mu.Lock()
	before := r.last
	if next.revision < before.Requests.revision && !reset {
		r.mu.Unlock()
		return
	}
	r.last.Requests = next
	now := r.last
	r.mu.Unlock()
	if next.quit.BootUUID == r.opts.BootUUID {
		r.opts.ToldToQuit()
	}
	if next.Check.ID != "" && next.Check.ID != before.Requests.Check.ID {
		r.opts.CheckAsked()
	}
	if next.Inventory.ID != "" && next.Inventory.ID != before.Requests.Inventory.ID {
		r.opts.InventoryAsked()
	}
	switch {
	case now.PauseID() == before.PauseID() && next.Restart == before.Requests.Restart && next.Reload == before.Requests.Reload && next.Crash == before.Requests.Crash:
		return // converge reads, too, and would find no rest
	case now.PauseID() == before.PauseID():
	case now.PauseID() != "":
		r.Logger.Info("the cluster is paused, PostgreSQL is left alone", zap.String("by", next.pause.By))
	default:
		r.Logger.Info("the cluster is no longer paused")
	}
	r.opts.Seen(true, false)
}

// IsPaused asks the store whether the cluster is paused, so that PostgreSQL is to outlive
// this keeper: the next one adopts it (doc/protocol.md K3, K15). A keeper that gets no
// answer goes by what it knew.
func (r *Reader) IsPaused(ctx context.Context) bool {
	if err := r.ReadRequests(ctx); err != nil {
		r.Logger.Debug("cannot ask whether the cluster is paused", zap.Error(err))
	}
	return r.View().PauseID() != ""
}

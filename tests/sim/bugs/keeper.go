package bugs

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/sim/world"
)

const (
	switchoverPath = world.RecordPath + store.ExtSwitchover
	timelinesPath  = world.RecordPath + store.ExtTimelines
)

// treatMasterAsPrimary makes the keeper of a standby cluster's master run a primary.
var treatMasterAsPrimary = wrapStore(world.Keeper, func(_ *world.Process, b kv.Backend) kv.Backend {
	return forgedStore{b, func(all pairs) pairs {
		return edit(all, world.ClusterDataPath, func(cd *cluster.ClusterData) {
			if master := cd.Master(); master != nil && cd.Cluster.Status.Phase == cluster.Normal {
				master.Spec.Role, master.Spec.FollowConfig = cluster.RoleMaster, nil
			}
		})
	}}
})

// hideOtherTimelineCreators hides all creators of timelines from each keeper, except its own db.
var hideOtherTimelineCreators = wrapStore(world.Keeper, func(p *world.Process, b kv.Backend) kv.Backend {
	return &soleCreator{Backend: b, host: p.Host}
})

type soleCreator struct {
	kv.Backend
	host *world.Host
}

func (b *soleCreator) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	snapshot, err := b.Backend.List(ctx, prefix)
	if err != nil || !strings.Contains(prefix, timelinesPath) {
		return snapshot, err
	}

	var stored state.State
	_ = json.Unmarshal(b.host.StateFiles()[state.FileName], &stored) // it may not exist
	promotion := stored.Promotion
	if promotion.DB == "" {
		return kv.Snapshot{}, nil
	}
	key := prefix + strconv.FormatUint(promotion.Created, 10)
	own := kv.Pair{Key: key, Value: store.Encode(map[string]string{promotion.DB: ""}), Revision: 1}
	return kv.Snapshot{Pairs: []kv.Pair{own}}, nil
}

func (b *soleCreator) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	if strings.Contains(ops[0].Key, timelinesPath) {
		return 1, nil
	}
	return b.Backend.Commit(ctx, conds, ops)
}

// hideSoleTimelineCreator shows standbys who has registered a timeline only if several dbs have. They
// then miss that the db that they followed may still create one.
var hideSoleTimelineCreator = wrapStore(world.Keeper, func(p *world.Process, b kv.Backend) kv.Backend {
	return onlyAmbiguousTimelines{b, p}
})

type onlyAmbiguousTimelines struct {
	kv.Backend
	p *world.Process
}

func (b onlyAmbiguousTimelines) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	snapshot, err := b.Backend.List(ctx, prefix)
	if b.p.World.MasterKeeper() == b.p.Name {
		return snapshot, err
	}
	snapshot.Pairs = slices.DeleteFunc(slices.Clone(snapshot.Pairs), func(pair kv.Pair) bool {
		creators := world.Decode[map[string]string](pair, timelinesPath)
		return creators != nil && len(*creators) <= 1
	})
	return snapshot, err
}

// rememberSwitchover makes a keeper believe in a switchover until another one replaces it.
var rememberSwitchover = wrapStore(world.Keeper, func(_ *world.Process, b kv.Backend) kv.Backend {
	return &stickySwitchover{Backend: b}
})

type stickySwitchover struct {
	kv.Backend
	mu   sync.Mutex
	last *kv.Pair
}

func (b *stickySwitchover) Get(ctx context.Context, key string) (*kv.Pair, error) {
	pair, err := b.Backend.Get(ctx, key)
	if err != nil || !strings.HasSuffix(key, switchoverPath) {
		return pair, err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if pair != nil {
		b.last = pair
	}
	return b.last, nil
}

// forgetSwitchover makes a keeper consider a switchover aborted as soon as the master has shut down,
// and keep using the cluster data from before.
var forgetSwitchover = wrapStore(world.Keeper, func(_ *world.Process, b kv.Backend) kv.Backend {
	return &abortedSwitchover{Backend: b}
})

type abortedSwitchover struct {
	kv.Backend
	mu         sync.Mutex
	masterDown bool
	staleData  *kv.Pair
}

// observe tracks the switchover record, which is nil if it doesn't exist. The caller holds mu.
func (b *abortedSwitchover) observe(pair *kv.Pair) {
	if pair == nil {
		b.masterDown = false
	} else if s := world.Decode[cluster.Switchover](*pair, switchoverPath); s != nil {
		b.masterDown = s.Phase == cluster.Replaying || s.Phase == cluster.Electing
	}
}

func (b *abortedSwitchover) Get(ctx context.Context, key string) (*kv.Pair, error) {
	pair, err := b.Backend.Get(ctx, key)
	if err != nil {
		return nil, err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case strings.HasSuffix(key, switchoverPath):
		if b.observe(pair); b.masterDown {
			return nil, nil
		}
	case strings.HasSuffix(key, world.ClusterDataPath):
		if b.masterDown && b.staleData != nil {
			return b.staleData, nil
		}
		b.staleData = pair
	}
	return pair, nil
}

func (b *abortedSwitchover) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	changes := b.Backend.Watch(ctx, prefix)
	if !strings.HasSuffix(prefix, switchoverPath) {
		return changes
	}

	return mapChanges(changes, func(change kv.Change) kv.Change {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, pair := range change.Puts {
			b.observe(&pair)
		}
		if b.masterDown {
			return kv.Change{Reset: true, Revision: change.Revision}
		}
		return change
	})
}

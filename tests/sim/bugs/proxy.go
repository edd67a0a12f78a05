package bugs

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
	"stolon/tests/sim/world"
)

// setBackClock makes a clock adjustable. Setting it back by d extends a running deadline by d.
func setBackClock(deps *world.Dependencies) (setBack func(d time.Duration)) {
	clock, offset := deps.Clock, new(atomic.Int64)
	deps.Clock = func() mono.Time { return clock().Add(-time.Duration(offset.Load())) }
	return func(d time.Duration) { offset.Add(int64(d)) }
}

// splitProxyCheck checks the conditions of a write with a read, and then writes unconditionally.
// The deadline counts from the write.
func splitProxyCheck(p *world.Process, deps *world.Dependencies) {
	if p.Kind == world.Proxy {
		deps.Store = readThenWrite{deps.Store, p, setBackClock(deps)}
	}
}

type readThenWrite struct {
	kv.Backend
	p       *world.Process
	setBack func(time.Duration)
}

func (b readThenWrite) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	start := time.Now()
	for _, cond := range conds {
		pair, err := b.Get(ctx, cond.Key)
		if err != nil {
			return 0, err
		}
		if pair == nil || pair.Revision != cond.Revision {
			return 0, kv.ErrConflict
		}
	}

	// The process may be paused here, and the write has a timeout of its own.
	ctx = context.WithoutCancel(ctx)
	if r := b.p.RNG("pause between read and write"); r.Chance(25) {
		if err := b.p.Sleep(ctx, r.Duration(0, 8*time.Second)); err != nil {
			return 0, err
		}
	}

	untilWrite := time.Since(start)
	defer b.setBack(untilWrite)
	return b.Backend.Commit(ctx, nil, ops)
}

// countFromResponse counts a proxy's deadline from the response to its check, not from the request.
func countFromResponse(p *world.Process, deps *world.Dependencies) {
	if p.Kind == world.Proxy {
		deps.Store = instantCommits{deps.Store, setBackClock(deps)}
	}
}

type instantCommits struct {
	kv.Backend
	setBack func(time.Duration)
}

func (b instantCommits) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	start := time.Now()
	defer func() { b.setBack(time.Since(start)) }()
	return b.Backend.Commit(ctx, conds, ops)
}

// stopClockInPause gives a proxy a clock that stands still while the process does.
func stopClockInPause(p *world.Process, deps *world.Dependencies) {
	if clock := deps.Clock; p.Kind == world.Proxy {
		deps.Clock = func() mono.Time { return clock().Add(-p.PausedTotal()) }
	}
}

// cacheAddresses resolves each name only once.
func cacheAddresses(_ *world.Process, deps *world.Dependencies) {
	var cache sync.Map
	resolve := deps.Resolve
	deps.Resolve = func(ctx context.Context, name string) (string, error) {
		ip, err := resolve(ctx, name)
		if err != nil {
			return "", err
		}
		first, _ := cache.LoadOrStore(name, ip)
		return first.(string), nil
	}
}

// editDataForProxies changes the cluster data that the proxies read.
func editDataForProxies(f func(*cluster.ClusterData)) Injection {
	return wrapStore(world.Proxy, func(_ *world.Process, b kv.Backend) kv.Backend {
		return forgedStore{b, func(all pairs) pairs { return edit(all, world.ClusterDataPath, f) }}
	})
}

// erasePeers makes all keepers seem to be of 0.17, whose servers aren't identified.
func erasePeers(cd *cluster.ClusterData) {
	for _, k := range cd.Keepers {
		k.Status.Peer = cluster.Peer{}
	}
}

// onlyMasterGrants ignores the refusals of the standbys' keepers.
func onlyMasterGrants(p *world.Process, deps *world.Dependencies) {
	dial := deps.DialPeer
	deps.DialPeer = func(ctx context.Context, to cluster.Peer) (net.Conn, error) {
		conn, err := dial(ctx, to)
		if err != nil || to.Fingerprint == p.World.Master().ID {
			return conn, err
		}
		return editedConn{Conn: conn, response: grantAnything}, nil
	}
}

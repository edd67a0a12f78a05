package faults

import (
	"time"

	"stolon/tests/sim/world"
)

func stopStore(n *Nemesis) (func(), time.Duration) { return n.StopStore(), n.AnyDuration() }

func slowStore(n *Nemesis) (func(), time.Duration) {
	jitter := n.RNG.Duration(100*time.Millisecond, 6*time.Second)
	return SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.Jitter }, jitter), n.AnyDuration()
}

func loseMessages(n *Nemesis) (func(), time.Duration) {
	percent := 2 + n.RNG.IntN(30)
	return SetStoreFault(n, func(f *world.StoreFaults) *int { return &f.LossPercent }, percent), n.AnyDuration()
}

func delayWatches(n *Nemesis) (func(), time.Duration) {
	longest := 4 * time.Second
	if n.World.Config.Profile == world.Transient {
		longest = 1500 * time.Millisecond
	}
	lag := n.RNG.Duration(10*time.Millisecond, longest)
	return SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.WatchLag }, lag), 3 * n.AnyDuration()
}

func breakWatches(n *Nemesis) (func(), time.Duration) {
	percent := 5 + n.RNG.IntN(60)
	return SetStoreFault(n, func(f *world.StoreFaults) *int { return &f.WatchBreakPercent }, percent), 3 * n.AnyDuration()
}

func expireLeases(n *Nemesis) (func(), time.Duration) {
	n.World.Trace.Printf("fault: all leases expire")
	n.World.Store.Server.ExpireAll()
	return nil, 0
}

func breakWrites(n *Nemesis) (func(), time.Duration) {
	mode := world.WritesFail
	if n.RNG.Chance(30) {
		mode = world.WritesHang
	}
	return n.BreakStoreWrites(mode), n.AnyDuration()
}

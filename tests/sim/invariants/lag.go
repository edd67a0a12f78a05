package invariants

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/tests/sim/world"
)

// checkLag checks I17 when a keeper is elected with asynchronous replication.
func (d *durability) checkLag(keeper string, settings cluster.Settings) {
	limit := d.w.Host(keeper).Instance.State().Position + wal.LSN(settings.MaxStandbyLag)
	first := slices.IndexFunc(d.visible, func(c visibleCommit) bool {
		return !c.read && c.LSN > limit && !d.holds(keeper, c)
	})
	if first < 0 {
		return
	}

	// A position is up to one heartbeat old when it is sent to the store.
	unreported := settings.ProxyTimeout.Duration + settings.SleepInterval.Duration + world.StoreTimeout
	var served time.Duration
	for _, c := range d.visible[first:] {
		if !c.read {
			served = c.Time.Sub(d.visible[first].Time)
		}
	}
	if served > unreported {
		d.verdict.Failf(LagBound, "%s is elected and lacks %s, which is beyond maxStandbyLag, and the next %s of commits",
			keeper, d.visible[first], served)
	}
}

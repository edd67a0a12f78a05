package faults

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

func allowsLegacyProxies(c *world.Config) bool {
	return c.Profile != world.NearMisses && !c.StandbyCluster
}

func useLegacyProxies(c *world.Config) { c.LegacyProxies = true }

func allowsMixedVersions(c *world.Config) bool { return allowsFailover(c) && !c.StandbyCluster }

// mixVersions leaves time for the resync of a standby that receives no WAL. Keepers of 0.17 don't
// register their timelines, so no faster rule finds a standby that is on the wrong one.
func mixVersions(c *world.Config) {
	c.MixedVersions = true
	c.FaultPeriod += 30 * time.Second
	c.RecoveryTimeout += 12 * time.Minute
}

// changeVersion restarts processes, each of which may come back as the other version.
func changeVersion(n *Nemesis) (func(), time.Duration) {
	kind := rng.Pick(n.RNG, world.Proxy, world.Sentinel, world.Keeper, world.Keeper)
	processes := []*world.Process{n.Pick(kind)}
	if kind == world.Sentinel {
		processes = n.World.Processes(kind) // all of them, so that one of 0.17 may become the leader
	}

	var restarts []func()
	for _, p := range processes {
		restarts = append(restarts, n.Terminate(p))
	}
	return sequence(restarts...), n.RNG.Duration(time.Millisecond, time.Second)
}

// FinishUpgrade replaces all processes of 0.17 for good, and disables the optional faults for the
// rest of the run, except address changes.
func FinishUpgrade(w *world.World) {
	w.Config.OptionalFaults = slices.DeleteFunc(w.Config.OptionalFaults, func(name string) bool {
		return name != AddressChange
	})
	processes := w.Processes(world.Sentinel, world.Keeper, world.Proxy)
	for _, p := range processes {
		w.PinVersion(p.Name, false)
	}

	r := w.RNG("upgrade")
	for _, p := range processes {
		if p.Legacy {
			w.Trace.Printf("operator: upgrade %s", p.ID)
			p.Terminate()
			p.Restart()
			w.Sleep(r.Duration(time.Millisecond, 3*time.Second))
		}
	}
}

// DiscardDataAhead does what a keeper asks an operator to do if its data is ahead of the master's.
//
// A master of 0.17 that is elected again continues without a new timeline. The data of the standby
// that was promoted in between then looks newer, as after a restore of the store (doc/guarantees.md).
func DiscardDataAhead(w *world.World) error {
	for _, p := range w.Processes(world.Keeper) {
		info := w.Store.State().Keepers[p.Name]
		isAhead := info.Refusal != nil && strings.Contains(info.Refusal.Text, "is ahead of keeper")
		if !isAhead || info.BootUUID != p.ID || p.Dead() {
			continue
		}

		w.Trace.Printf("operator: stop %s and move its data aside", p.ID)
		p.Terminate()
		p.Wait()
		if last, ok := w.Store.State().Keepers[p.Name]; ok && last.Refusal == nil {
			w.Trace.Printf("operator: %s has accepted its data in the meantime", p.ID)
		} else if _, err := p.Host.Instance.DataDir().SetAside(w.Context(), ""); err != nil {
			return fmt.Errorf("move the data of %s aside: %w", p.Name, err)
		}
		p.Restart()
	}
	return nil
}

// ReinitMixedStandbys reinitializes the standbys that don't stream because a keeper of 0.17 has rewound them by a
// timeline ID that two masters had used (doc/getting-started/upgrade.md). isMixed takes the UID of a DB.
func ReinitMixedStandbys(w *world.World, isMixed func(db string) bool) {
	for _, h := range w.Hosts() {
		db := w.ClusterData().DBOf(h.Keeper)
		if db == nil || !isMixed(db.UID) || h.Keeper == w.MasterKeeper() || h.Instance.State().Streaming {
			continue
		}
		withdraw := w.Operator.Reinit(db, false)
		w.Sleep(time.Minute)
		if withdraw != nil {
			withdraw()
		}
	}
}

package faults

import (
	"slices"
	"time"

	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

func allowsExternalArchive(c *world.Config) bool {
	needsPrimary := c.MixedVersions || c.LegacyProxies || slices.Contains(c.OptionalFaults, manualPromotion)
	return allowsFailover(c) && !needsPrimary
}

func useExternalArchive(c *world.Config) {
	r := rng.Source(c.Seed).Derive("external source")
	c.StandbyCluster = true
	c.ExternalSource = rng.Pick(&r, world.ArchiveOnly, world.ArchiveOnly, world.StreamingAndArchive)
}

// PromoteStandbyCluster promotes a standby cluster during the fault period. The external primary
// may fail before that.
func PromoteStandbyCluster(n *Nemesis) error {
	w, r := n.World, n.RNG
	period := w.Config.FaultPeriod
	var err error

	w.Sleep(r.Duration(period/10, period/2))
	if r.Chance(50) {
		w.Trace.Printf("fault: kill the external primary")
		w.KillExternalPrimary()
		w.Sleep(r.Duration(100*time.Millisecond, 10*time.Second))
		if r.Chance(50) {
			w.Trace.Printf("undo: kill the external primary")
			err = w.RestartExternalPrimary()
		}
	}

	w.Sleep(r.Duration(period/10, period/3))
	if w.Config.ExternalSource == world.StreamingOnly {
		w.Operator.Promote()
	} else {
		n.promoteBehindArchive()
	}
	return err
}

// promoteBehindArchive promotes a standby cluster that needs seconds to restore the rest of its archive, and may
// interrupt that (I18).
func (n *Nemesis) promoteBehindArchive() {
	w := n.World
	defer w.Network.Partition(world.NewLink(w.Master().Host.Node, world.ExternalHost))()
	w.ArchiveExternalWAL(15)
	n.Check.ExpectArchiveRestored()
	w.Operator.Promote()

	w.Sleep(n.RNG.Duration(time.Millisecond, 2*time.Second))
	if master := w.Master(); !master.Dead() && n.RNG.Chance(75) {
		restart := rng.Pick(n.RNG, n.Kill, n.Terminate, n.KillHost)(master)
		restart()
	}
}

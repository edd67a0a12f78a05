// Package scenarios holds scripted faults, whose outcome is known in advance.
//
//   - A near miss ([NearMisses]) sets up a coincidence that random faults hardly ever produce, such
//     as all but one of the signs that the master has died.
//   - A liveness check ([LivenessChecks]) injects a single fault into a converged cluster, and
//     requires writes to resume within the protocol's timeouts.
//   - An upgrade ([Upgrades]) replaces the processes with those of 0.17 and back, without faults.
package scenarios

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// A Scenario is a script. It starts with a healthy cluster and undoes its faults before it returns.
type Scenario struct {
	Name     string
	Run      func(*faults.Nemesis)
	Requires []Requirement
}

// A Requirement is a precondition of a scenario.
type Requirement struct {
	Holds func(*world.World) bool
	// Configure makes it hold from the start of a run. It is nil if Select does that anyway.
	Configure func(*world.Config)
}

func requires(requirements ...Requirement) []Requirement { return requirements }

// The requirements of the scenarios.
var (
	asynchronous = Requirement{
		Holds:     func(w *world.World) bool { return !w.Config.Synchronous() },
		Configure: (*world.Config).UseAsynchronous,
	}
	synchronous = Requirement{
		Holds:     func(w *world.World) bool { return w.Config.Synchronous() },
		Configure: func(c *world.Config) { c.UseSynchronous(1, 1) },
	}
	partialRecords = Requirement{
		Holds:     func(w *world.World) bool { return w.Config.PartialRecords },
		Configure: func(c *world.Config) { c.PartialRecords = true },
	}
	threeStandbys = Requirement{
		Holds:     func(w *world.World) bool { return len(standbys(w)) >= 3 },
		Configure: func(c *world.Config) { c.Keepers = 4 },
	}
	twoSentinels = Requirement{
		Holds:     func(w *world.World) bool { return w.Config.Sentinels >= 2 },
		Configure: func(c *world.Config) { c.Sentinels = max(2, c.Sentinels) },
	}
	noRewind = Requirement{
		Holds:     func(w *world.World) bool { return !*w.Config.Spec.UsePgrewind },
		Configure: func(c *world.Config) { c.Spec.UsePgrewind = new(false) },
	}
	// With ineligibleStandby, there can be a standby that can't be elected.
	ineligibleStandby = Requirement{
		Holds:     func(w *world.World) bool { return w.Config.Synchronous() || w.Config.NeverMaster != "" },
		Configure: synchronous.Configure,
	}
	twoStandbys    = Requirement{Holds: func(w *world.World) bool { return len(standbys(w)) >= 2 }}
	fullReports    = Requirement{Holds: func(w *world.World) bool { return w.Config.LegacyReporter == "" }}
	anyMaster      = Requirement{Holds: func(w *world.World) bool { return w.Config.NeverMaster == "" }}
	anySynchronous = Requirement{Holds: func(w *world.World) bool { return w.Config.NeverSynchronous == "" }}
	candidate      = Requirement{Holds: func(w *world.World) bool { return len(candidates(w)) > 0 }}
	// A scenario that requires selected runs only by itself, because it would delay the next one.
	selected = Requirement{Holds: func(w *world.World) bool { return w.Config.Scenario != "" }}
	// With slowStartTolerated, an instance doesn't count as failed during a slow start.
	slowStartTolerated = Requirement{Holds: func(w *world.World) bool { return w.Config.FailInterval() >= 4*time.Second }}
)

// applicable returns the scenarios whose requirements hold now.
func applicable(w *world.World, all []Scenario) []Scenario {
	return slices.DeleteFunc(slices.Clone(all), func(s Scenario) bool {
		return slices.ContainsFunc(s.Requires, func(r Requirement) bool { return !r.Holds(w) })
	})
}

// Select configures a run to repeat one near miss. It fails if there is none with that name.
func Select(c *world.Config, name string) error {
	i := slices.IndexFunc(nearMisses, func(s Scenario) bool { return s.Name == name })
	if i < 0 {
		return fmt.Errorf("no scenario is named %q; see tests/sim/scenarios/nearmisses.go", name)
	}

	c.UseNearMisses()
	c.RemoveRestrictions()
	c.Scenario = name
	c.Keepers = max(3, c.Keepers)
	c.LegacyProxies = false
	c.MixedVersions = false
	if c.FailInterval() < 4*time.Second {
		c.UseShortIntervals()
	}
	for _, requirement := range nearMisses[i].Requires {
		if requirement.Configure != nil {
			requirement.Configure(c)
		}
	}
	return nil
}

// RunNearMisses runs one near miss after the other for Config.FaultPeriod.
func RunNearMisses(n *faults.Nemesis) {
	w := n.World
	choices := slices.DeleteFunc(NearMisses(), func(s Scenario) bool {
		return w.Config.Scenario != "" && s.Name != w.Config.Scenario
	})

	for end := time.Now().Add(w.Config.FaultPeriod); time.Now().Before(end) && !n.Check.Violated(); {
		if available := applicable(w, choices); len(available) > 0 {
			scenario := rng.Pick(n.RNG, available...)
			w.Trace.Printf("near miss: %s", scenario.Name)
			scenario.Run(n)
			n.Check.Eventually(invariants.Recovery, scenario.Name, func() error { return invariants.Healthy(w) })
		}
		w.Sleep(n.RNG.Duration(time.Second, 3*time.Second)) // until all suspicions have expired
		// Repeated crashes start a switchover.
		n.Check.Await(w.Config.RecoveryTimeout, func() bool { return w.Store.State().Switchover == nil })
	}
}

// standbys returns the keepers that have a db other than the master.
func standbys(w *world.World) []*world.Process {
	return slices.DeleteFunc(w.Processes(world.Keeper), func(p *world.Process) bool {
		return p == w.Master() || w.ClusterData().DBOf(p.Name) == nil
	})
}

// candidates returns the standbys that could be elected if the master failed now.
func candidates(w *world.World) []*world.Process {
	cd := w.ClusterData()
	master := cd.Master()
	return slices.DeleteFunc(standbys(w), func(p *world.Process) bool {
		inSync := slices.Contains(world.InSync(master), cd.DBOf(p.Name).UID)
		return p.Name == w.Config.NeverMaster || (master.Spec.SynchronousReplication && !inSync)
	})
}

// candidateAndOther returns a candidate and another standby. It requires candidate and twoStandbys.
func candidateAndOther(w *world.World) (candidate, other *world.Process) {
	candidate = candidates(w)[0]
	others := slices.DeleteFunc(standbys(w), func(p *world.Process) bool { return p == candidate })
	return candidate, others[len(others)-1]
}

// allowFailover suspends I9. end waits until the cluster has recovered, which may take more elections.
func allowFailover(n *faults.Nemesis) (end func()) {
	w, forbid := n.World, n.Check.AllowElection()
	return func() {
		defer forbid()
		healed := time.Now()
		n.Check.Eventually(invariants.Recovery, "a near miss", func() error {
			if !n.Check.AckedSince(healed) || !w.ClusterData().Master().Status.Healthy {
				return errors.New("the master is unhealthy or has acknowledged no write")
			}
			return invariants.Healthy(w)
		})
	}
}

// awaitEvent returns whether the event arrives within the timeout.
func awaitEvent(event <-chan world.Event, timeout time.Duration) bool {
	select {
	case <-event:
		return true
	case <-time.After(timeout):
		return false
	}
}

// awaitFailover returns whether a master other than previous is elected within the timeout.
func awaitFailover(n *faults.Nemesis, previous *world.Process, timeout time.Duration) bool {
	return n.Check.Await(timeout, func() bool { return n.World.MasterKeeper() != previous.Name })
}

package scenarios

import (
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// An UpgradeStep replaces a group of processes with the other version.
type UpgradeStep struct {
	Group  string // a world.Kind, "master" or "standbys"
	Legacy bool   // the new processes are 0.17
	NoWait bool   // the next step doesn't wait for the cluster to recover
}

const (
	masterGroup   = "master"
	standbysGroup = "standbys"
)

// Upgrades returns the upgrades by name: one for each row of the table in doc/getting-started/upgrade.md, and one
// for each order of the programs. None may cause an election or a resync, or lose a commit.
func Upgrades() map[string][]UpgradeStep {
	replace := func(legacy bool, groups ...string) (steps []UpgradeStep) {
		for _, group := range groups {
			steps = append(steps, UpgradeStep{Group: group, Legacy: legacy})
		}
		return steps
	}
	down := func(groups ...string) []UpgradeStep { return replace(true, groups...) }
	up := func(groups ...string) []UpgradeStep { return replace(false, groups...) }

	daemons := []string{"sentinel", "keeper", "proxy"}
	// alone has the group differ from all others, in both directions.
	alone := func(group string) []UpgradeStep {
		return slices.Concat(down(group), up(group), down(daemons...), up(group), down(group), up(daemons...))
	}
	upgrades := map[string][]UpgradeStep{
		"a sentinel":              alone("sentinel"),
		"the master's keeper":     alone(masterGroup),
		"the keeper of a standby": alone(standbysGroup),
		"a proxy":                 alone("proxy"),
		"stolonctl":               slices.Concat(down(daemons...), down("stolonctl"), up(daemons...), down("stolonctl")),
		"the master's keeper just after the last sentinel of 0.17": slices.Concat(
			down(daemons...), []UpgradeStep{{Group: "sentinel", NoWait: true}}, up(masterGroup), up(daemons...)),
	}

	for _, order := range permutations(append(daemons, "stolonctl")) {
		reversed := slices.Clone(order)
		slices.Reverse(reversed)
		upgrades[strings.Join(order, ", ")] = slices.Concat(down(reversed...), up(order...))
	}
	return upgrades
}

func permutations(items []string) [][]string {
	if len(items) == 0 {
		return [][]string{nil}
	}

	var all [][]string
	for i, item := range items {
		for _, rest := range permutations(slices.Concat(items[:i], items[i+1:])) {
			all = append(all, append([]string{item}, rest...))
		}
	}
	return all
}

// ConfigureUpgrade configures a run for RunUpgrade.
func ConfigureUpgrade(c *world.Config) {
	c.Profile = world.Upgrade
	c.StandbyCluster = false
	c.RemoveRestrictions()
	c.UseShortIntervals()
	// The session of a sentinel of 0.17 outlives it by more than the usual failInterval.
	c.Spec.FailInterval = world.SpecDuration(10 * time.Second)
}

// RunUpgrade carries out the steps.
func RunUpgrade(w *world.World, check *invariants.Checker, steps []UpgradeStep) {
	check.ForbidResync() // for the rest of the run
	r := w.RNG("upgrade")

	for _, step := range steps {
		if step.Group == string(world.Stolonctl) {
			useLegacyStolonctl(w)
		}
		for _, p := range group(w, step.Group) {
			if p.Legacy == step.Legacy {
				continue
			}
			w.Trace.Printf("operator: replace %s, with 0.17: %t", p.ID, step.Legacy)
			p.Terminate()
			p.Wait()
			w.PinVersion(p.Name, step.Legacy)
			w.Sleep(r.Duration(time.Millisecond, time.Second))
			p.Restart()
			w.Sleep(r.Duration(time.Millisecond, 3*time.Second))
		}

		if !step.NoWait {
			check.Eventually(invariants.Recovery, "replacing "+step.Group, func() error { return invariants.Healthy(w) })
			awaitLegacySentinel(w)
		}
		if check.Violated() {
			return
		}
	}
}

// awaitLegacySentinel gives the keepers time for a report, and a sentinel of 0.17 for a pass. If it doesn't see the
// master between two restarts, it counts them as one failure, and the cluster data doesn't show whether it has.
func awaitLegacySentinel(w *world.World) {
	if w.Process(world.Sentinel.Name(1)).Legacy {
		w.Sleep(3 * w.ClusterData().Cluster.Spec.Settings().SleepInterval.Duration)
	}
}

func group(w *world.World, name string) []*world.Process {
	switch name {
	case masterGroup:
		return []*world.Process{w.Master()}
	case standbysGroup:
		return slices.DeleteFunc(w.Processes(world.Keeper), func(p *world.Process) bool { return p == w.Master() })
	default:
		return w.Processes(world.Kind(name))
	}
}

// useLegacyStolonctl updates the spec like 0.17, which drops the fields that it doesn't know. It
// also requests a switchover from sentinels of 0.17, which must have no effect.
func useLegacyStolonctl(w *world.World) {
	w.Operator.UpdateSpec("update with stolonctl 0.17", func(spec *cluster.Spec) {
		spec.FastFailover, spec.SyncLogicalSlots = nil, nil
		spec.PGParameters = map[string]string{"work_mem": "8MB"}
	})
	if w.Process(world.Sentinel.Name(1)).Legacy {
		w.Operator.SwitchoverTo("")
	}
}

package faults

import (
	"fmt"
	"slices"
	"time"

	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// A Fault is something that goes wrong, or that an operator does, at a random moment.
type Fault struct {
	Name string
	// Weights is its relative frequency in each profile.
	Weights Weights
	// Inject is nil for an optional fault that consists only of a configuration.
	Inject Injector
	// Optional is nil for a fault that any run may have.
	Optional *Optional
}

// Weights holds a relative frequency for each profile. A missing one is 0.
type Weights map[world.Profile]int

// An Injector injects a fault. It returns how and when to undo that; undo may be nil.
type Injector func(*Nemesis) (undo func(), after time.Duration)

// Optional describes a fault that only some runs have, so that it doesn't dilute the others.
type Optional struct {
	Percent   int                      // of the seeds
	Applies   func(*world.Config) bool // nil: to any run
	Configure func(*world.Config)      // nil: it needs no configuration
}

// The names of the optional faults that other packages refer to.
const (
	AddressChange = "address-change"
	DegradedDisk  = "degraded-disk"
	ClusterPause  = "cluster-pause"
	Reinit        = "reinit"
	DirectClients = "direct-clients"
)

const manualPromotion = "manual-promotion"

// All returns the table of faults.
func All() []Fault { return slices.Clone(table) }

// The columns of weights are: Mixed, Crashes, Partitions, Transitions, Transient.
var table = []Fault{
	// This comes first, because other faults don't apply to a standby cluster (standbycluster.go).
	{
		Name:     "external-archive",
		Optional: &Optional{Percent: 6, Applies: allowsExternalArchive, Configure: useExternalArchive},
	},

	// Keepers and PostgreSQL (crashes.go).
	{Name: "kill-host", Weights: weights(6, 14, 3, 6, 0), Inject: killHost},
	{Name: "kill-keeper-and-postmaster", Weights: weights(3, 8, 1, 0, 0), Inject: killKeeperAndPostmaster},
	{Name: "kill-postgres", Weights: weights(4, 8, 2, 0, 6), Inject: killPostgres},
	{Name: "kill-keeper", Weights: weights(5, 5, 5, 0, 5), Inject: kill(world.Keeper)},
	{Name: "terminate-keeper", Weights: weights(4, 4, 2, 0, 0), Inject: terminate(world.Keeper)},
	{Name: "pause-keeper", Weights: weights(5, 5, 5, 0, 5), Inject: pause(world.Keeper)},
	{Name: "freeze-postgres", Weights: weights(4, 4, 4, 0, 4), Inject: freezePostgres},
	{Name: "freeze-host", Weights: weights(4, 4, 4, 0, 4), Inject: freezeHost},
	{Name: "start-failure", Weights: weights(2, 4, 1, 0, 0), Inject: breakPostgres},
	{Name: "kill-machine", Weights: weights(3, 8, 2, 3, 0), Inject: killMachine},
	{Name: "partial-crash", Weights: weights(2, 3, 2, 0, 0).and(world.PartialCrashes, 10), Inject: partialCrash},
	{
		Name: "hung-postmaster", Weights: weights(10, 10, 10, 10, 0), Inject: hangPostmaster,
		Optional: &Optional{Percent: 30},
	},
	{
		Name: "container", Weights: weights(15, 20, 10, 10, 0), Inject: failContainer,
		Optional: &Optional{Percent: 20},
	},
	{
		Name: AddressChange, Weights: weights(14, 14, 14, 14, 0), Inject: changeAddress,
		Optional: &Optional{Percent: 20, Configure: func(c *world.Config) { c.Hostnames = true }},
	},
	{
		Name: "overflowed-snapshot", Weights: weights(12, 12, 12, 12, 0), Inject: overflowSnapshot,
		Optional: &Optional{Percent: 20},
	},

	// Sentinels and proxies (crashes.go).
	{Name: "kill-sentinel", Weights: weights(3, 3, 3, 0, 3), Inject: kill(world.Sentinel)},
	{Name: "terminate-sentinel", Weights: weights(2, 2, 2, 0, 2), Inject: terminate(world.Sentinel)},
	{Name: "pause-sentinel", Weights: weights(4, 4, 4, 0, 4), Inject: pause(world.Sentinel)},
	{Name: "kill-proxy", Weights: weights(3, 3, 3, 0, 3), Inject: kill(world.Proxy)},
	{Name: "terminate-proxy", Weights: weights(2, 2, 2, 0, 2), Inject: terminate(world.Proxy)},
	{Name: "pause-proxy", Weights: weights(6, 6, 6, 0, 6), Inject: pause(world.Proxy)},

	// Faults that are timed to hit a transition (transitions.go).
	{Name: "during-transition", Weights: weights(14, 12, 14, 20, 0), Inject: failDuringTransition},
	{Name: "hung-promotion", Weights: weights(1, 1, 1, 4, 0), Inject: hangPromotion},
	{
		Name: "double-failure", Weights: weights(10, 10, 10, 10, 0), Inject: failTwice,
		Optional: &Optional{Percent: 20, Applies: func(c *world.Config) bool { return c.Keepers > 2 }},
	},

	// The network (network.go).
	{Name: "partition-proxy-store", Weights: weights(4, 4, 4, 0, 4), Inject: disconnect(world.Proxy)},
	{Name: "partition-sentinel-store", Weights: weights(3, 3, 3, 0, 3), Inject: disconnect(world.Sentinel)},
	{Name: "partition-keeper-store", Weights: weights(5, 2, 8, 4, 0), Inject: disconnect(world.Keeper)},
	{Name: "partition-keeper-and-proxy-store", Weights: weights(4, 2, 8, 0, 0), Inject: disconnectKeeperAndProxy},
	{
		Name: "partition-replication", Weights: weights(4, 2, 8, 0, 3),
		Inject: partitionReplication,
	},
	{Name: "partition-proxy-postgres", Weights: weights(3, 1, 6, 0, 3), Inject: partitionProxyFromPostgres},
	{Name: "partition-client-proxy", Weights: weights(1, 1, 1, 0, 1), Inject: partitionClient},
	{Name: "isolate-host", Weights: weights(4, 3, 8, 0, 0), Inject: isolateHost},

	// The store (store.go).
	{Name: "store-outage", Weights: weights(4, 4, 4, 0, 4), Inject: stopStore},
	{Name: "store-jitter", Weights: weights(3, 2, 3, 0, 0), Inject: slowStore},
	{Name: "store-message-loss", Weights: weights(3, 2, 3, 0, 0), Inject: loseMessages},
	{Name: "watch-lag", Weights: weights(5, 5, 5, 0, 5), Inject: delayWatches},
	{Name: "watch-break", Weights: weights(4, 4, 4, 0, 4), Inject: breakWatches},
	{Name: "lease-expiry", Weights: weights(1, 1, 1, 0, 0), Inject: expireLeases},
	{
		Name: "store-read-only", Weights: weights(10, 10, 10, 10, 10), Inject: breakWrites,
		Optional: &Optional{Percent: 30},
	},

	// Disks (disks.go).
	{
		Name: "disk-rollback", Weights: weights(10, 10, 10, 10, 0), Inject: rollBackDisk,
		Optional: &Optional{Percent: 20},
	},
	{
		Name: DegradedDisk, Weights: weights(15, 15, 15, 0, 0), Inject: degradeDisk,
		Optional: &Optional{Percent: 3, Applies: allowsFailover, Configure: monitorDisks},
	},
	{
		Name:     "partial-records",
		Optional: &Optional{Percent: 40, Configure: func(c *world.Config) { c.PartialRecords = true }},
	},

	// The operator (operator.go).
	{Name: "failkeeper", Weights: weights(3, 3, 2, 8, 0), Inject: failKeeper},
	{Name: "switchover", Weights: weights(6, 6, 6, 20, 8), Inject: switchOver},
	{Name: "spec-change", Weights: weights(5, 3, 3, 0, 4), Inject: changeSpec},
	{Name: ClusterPause, Weights: weights(12, 12, 12, 12, 12), Inject: pauseCluster, Optional: &Optional{Percent: 20}},
	{Name: Reinit, Weights: weights(12, 12, 12, 12, 12), Inject: reinit, Optional: &Optional{Percent: 15}},
	{
		Name: manualPromotion, Weights: weights(8, 8, 8, 8, 8), Inject: promoteManually,
		Optional: &Optional{Percent: 15, Applies: allowsManualPromotion},
	},
	{
		Name:     "random-timeouts",
		Optional: &Optional{Percent: 50, Applies: hasShortIntervals, Configure: randomizeTimeouts},
	},

	// Stolon 0.17 (versions.go).
	{
		Name:     "legacy-proxies",
		Optional: &Optional{Percent: 20, Applies: allowsLegacyProxies, Configure: useLegacyProxies},
	},
	{
		Name: "mixed-versions", Weights: weights(30, 30, 30, 30, 0), Inject: changeVersion,
		Optional: &Optional{Percent: 15, Applies: allowsMixedVersions, Configure: mixVersions},
	},

	// Clients that bypass the proxies (direct.go). This comes last, because other faults exclude it.
	{
		Name: DirectClients, Weights: weights(15, 15, 15, 15, 0), Inject: feignDeath,
		Optional: &Optional{Percent: 25, Applies: allowsDirectClients, Configure: useDirectClients},
	},
}

func weights(mixed, crashes, partitions, transitions, transient int) Weights {
	return Weights{
		world.Mixed:       mixed,
		world.Crashes:     crashes,
		world.Partitions:  partitions,
		world.Transitions: transitions,
		world.Transient:   transient,
	}
}

func (w Weights) and(profile world.Profile, weight int) Weights {
	w[profile] = weight
	return w
}

// allowsFailover reports whether the run's faults may be severe enough for a failover.
func allowsFailover(c *world.Config) bool {
	return c.Profile != world.NearMisses && c.Profile != world.Transient
}

func (f Fault) enabled(c *world.Config) bool {
	return f.Optional == nil || slices.Contains(c.OptionalFaults, f.Name)
}

// EnableRandom enables the optional faults that the seed selects.
func EnableRandom(c *world.Config) {
	for _, fault := range table {
		r := rng.Source(c.Seed).Derive(fault.Name)
		if fault.Optional != nil && r.Chance(fault.Optional.Percent) {
			fault.enable(c)
		}
	}
}

// Enable enables an optional fault if it applies to the run. It fails if there is no such fault.
func Enable(c *world.Config, name string) error {
	i := slices.IndexFunc(table, func(f Fault) bool { return f.Name == name && f.Optional != nil })
	if i < 0 {
		return fmt.Errorf("no optional fault is named %q; see tests/sim/faults/faults.go", name)
	}
	table[i].enable(c)
	return nil
}

func (f Fault) enable(c *world.Config) {
	applies := f.Optional.Applies == nil || f.Optional.Applies(c)
	if !applies || f.enabled(c) {
		return
	}
	c.OptionalFaults = append(c.OptionalFaults, f.Name)
	if f.Optional.Configure != nil {
		f.Optional.Configure(c)
	}
}

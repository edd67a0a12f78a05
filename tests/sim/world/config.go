package world

import (
	"net"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/rng"
)

// StoreTimeout is the --store-timeout of every process.
const StoreTimeout = 5 * time.Second

// A Profile selects which faults a run has, and how often.
type Profile string

// The profiles that a seed chooses from.
const (
	Mixed       Profile = "mixed"
	Crashes     Profile = "crashes"
	Partitions  Profile = "partitions"
	Transitions Profile = "transitions" // faults that are timed to hit elections and switchovers
	Transient   Profile = "transient"   // faults that are too short to justify a failover
	NearMisses  Profile = "near-misses" // scripted scenarios instead of random faults
)

// The profiles that tests select explicitly.
const (
	Upgrade        Profile = "upgrade"      // no faults; processes are replaced by the other version
	Disturbances   Profile = "disturbances" // the default timeouts, and faults that must not change the master
	PartialCrashes Profile = "partial-crashes"
)

// Config describes the cluster and the faults of one run.
type Config struct {
	Seed    uint64
	Profile Profile
	Spec    cluster.Spec // the initial cluster spec

	Keepers   int
	Sentinels int
	Proxies   int
	Clients   int
	// StoreEndpoints is 1 or StoreMembers to model the members of the store, and 0 for a store that is one node.
	StoreEndpoints int

	NeverMaster      string   // the keeper with --can-be-master=false, if any
	NeverSynchronous string   // the keeper with --can-be-synchronous-replica=false, if any
	Zones            []string // by keeper; may be shorter than Keepers
	Priorities       []int    // by keeper; as long as Zones

	StandbyCluster bool           // the cluster follows an external primary until it is promoted
	ExternalSource ExternalSource // of a standby cluster

	Hostnames      bool // keepers advertise names, so that their addresses can change
	MonitorDisks   bool // keepers measure their volumes
	PartialRecords bool // WAL may be flushed and sent up to the middle of a record

	LegacyReporter string // the keeper whose reports have only the fields of 0.17, if any
	LegacyProxies  bool   // any proxy may start as 0.17
	MixedVersions  bool   // any process may restart as 0.17

	FaultPeriod     time.Duration // how long faults are injected
	RecoveryTimeout time.Duration // how long the cluster may take to recover afterwards
	OptionalFaults  []string      // the optional faults that are enabled, by name
	Scenario        string        // the only near miss to run, if any

	// OnlyFirstEndpoint is an injected bug that [Dependencies] can't express.
	OnlyFirstEndpoint bool
}

// NewConfig derives a configuration from a seed. It enables no optional faults.
func NewConfig(seed uint64) *Config {
	r := rng.Source(seed).Derive("config")
	c := &Config{
		Seed:            seed,
		Profile:         rng.Pick(&r, Mixed, Mixed, Crashes, Partitions, Transitions, Transient),
		Keepers:         rng.Pick(&r, 2, 2, 3, 3, 3, 4),
		Sentinels:       2,
		Proxies:         2,
		Clients:         3,
		FaultPeriod:     time.Duration(20+r.IntN(20)) * time.Second,
		RecoveryTimeout: time.Minute,
	}
	c.randomizeSpec(&r)
	c.randomizeKeepers(&r)

	if c.Profile == Transient {
		if r.Chance(60) {
			c.UseNearMisses()
		}
		if r.Chance(25) {
			c.LegacyReporter = Keeper.Name(1 + r.IntN(c.Keepers))
		}
	}
	c.StandbyCluster = r.Chance(7) && c.Profile != NearMisses
	return c
}

func (c *Config) randomizeSpec(r *rng.Source) {
	rewind := r.Chance(50)
	c.Spec = cluster.Spec{
		InitMode:               new(cluster.InitNew),
		UsePgrewind:            new(rewind),
		AutomaticPgRestart:     new(rewind),
		DBWaitReadyTimeout:     SpecDuration(10 * time.Second),
		MaxSynchronousStandbys: new(uint16(1)),
	}
	c.RandomizeReplication(r)
	if r.Chance(25) {
		c.Spec.DefaultSUReplAccessMode = new(cluster.AccessStrict)
	}
	if r.Chance(40) {
		c.Spec.MaxSynchronousStandbys = new(uint16(2))
	}

	if r.Chance(7) { // the default intervals, which are much longer
		c.FaultPeriod *= 2
		c.RecoveryTimeout = 200 * time.Second
		return
	}
	c.UseShortIntervals()
}

// RandomizeReplication gives half of the clusters the replication that "stolonctl init" chooses. The others have a
// minimum of 1, or are asynchronous.
func (c *Config) RandomizeReplication(r *rng.Source) {
	initial, _ := (&cluster.Spec{InitMode: new(cluster.InitNew)}).WithInitialDefaults(false)
	c.Spec.SynchronousReplication = initial.SynchronousReplication
	c.Spec.MinSynchronousStandbys = initial.MinSynchronousStandbys

	switch r.IntN(4) {
	case 0:
		c.Spec.MinSynchronousStandbys = new(uint16(1))
	case 1:
		c.UseAsynchronous()
	}
}

func (c *Config) randomizeKeepers(r *rng.Source) {
	if c.Keepers > 2 && r.Chance(20) {
		restriction := rng.Pick(r, &c.NeverMaster, &c.NeverSynchronous)
		*restriction = Keeper.Name(1 + r.IntN(c.Keepers))
	}
	if r.Chance(30) {
		for range c.Keepers {
			c.Zones = append(c.Zones, rng.Pick(r, "", "a", "b"))
			c.Priorities = append(c.Priorities, rng.Pick(r, 0, 50, 200))
		}
	}
}

// UseShortIntervals sets the intervals and timeouts that most runs have.
func (c *Config) UseShortIntervals() {
	c.Spec.SleepInterval = SpecDuration(time.Second)
	c.Spec.FailInterval = SpecDuration(4 * time.Second)
	c.Spec.ProxyCheckInterval = SpecDuration(time.Second)
	c.Spec.ProxyTimeout = SpecDuration(3 * time.Second)
	c.Spec.RequestTimeout = SpecDuration(3 * time.Second)
	c.Spec.ConvergenceTimeout = SpecDuration(15 * time.Second)
}

// UseDefaultIntervals undoes UseShortIntervals.
func (c *Config) UseDefaultIntervals() {
	c.Spec.SleepInterval = nil
	c.Spec.FailInterval = nil
	c.Spec.ProxyCheckInterval = nil
	c.Spec.ProxyTimeout = nil
	c.Spec.RequestTimeout = nil
	c.Spec.ConvergenceTimeout = nil
	c.RecoveryTimeout = 200 * time.Second
}

// UseNearMisses selects the profile NearMisses.
func (c *Config) UseNearMisses() {
	c.Profile = NearMisses
	c.StandbyCluster = false
	c.Zones, c.Priorities = nil, nil // scenarios rely on the synchronous standbys staying the same
}

// RemoveRestrictions makes all keepers alike: any of them can take any role.
func (c *Config) RemoveRestrictions() {
	c.NeverMaster = ""
	c.NeverSynchronous = ""
	c.LegacyReporter = ""
}

// UseSynchronous enables synchronous replication, with at least three keepers.
func (c *Config) UseSynchronous(minStandbys, maxStandbys uint16) {
	c.Keepers = max(3, c.Keepers)
	c.Spec.SynchronousReplication = new(true)
	c.Spec.MinSynchronousStandbys = &minStandbys
	c.Spec.MaxSynchronousStandbys = &maxStandbys
}

// UseAsynchronous disables synchronous replication.
func (c *Config) UseAsynchronous() { c.Spec.SynchronousReplication = new(false) }

// Synchronous reports whether the cluster starts with synchronous replication.
func (c *Config) Synchronous() bool { return c.Spec.Settings().Synchronous() }

// DirectClients reports whether clients bypass the proxies while faults are injected.
func (c *Config) DirectClients() bool { return c.Spec.Settings().DirectClients }

// SleepInterval returns the spec's sleepInterval, which never changes during a run.
func (c *Config) SleepInterval() time.Duration { return c.Spec.Settings().SleepInterval.Duration }

// FailInterval returns the spec's failInterval, which never changes during a run.
func (c *Config) FailInterval() time.Duration { return c.Spec.Settings().FailInterval.Duration }

// SilenceTimeout returns how long a keeper may be silent before it counts as failed
// (protocol.md S7).
func (c *Config) SilenceTimeout() time.Duration {
	return max(c.FailInterval(), 2*c.SleepInterval()+StoreTimeout)
}

// initialSpec returns the spec with which the sentinels initialize the cluster.
func (c *Config) initialSpec() *cluster.Spec {
	spec := c.Spec
	if c.StandbyCluster {
		spec.InitMode = new(cluster.InitPITR)
		spec.Role = new(cluster.RoleStandby)
		spec.PITRConfig = &cluster.PITRConfig{DataRestoreCommand: net.JoinHostPort(ExternalHost, PostgresPort)}
		spec.StandbyConfig = c.ExternalSource.standbyConfig()
	}
	return &spec
}

// SpecDuration returns d as the value of a spec field.
func SpecDuration(d time.Duration) *cluster.Duration { return &cluster.Duration{Duration: d} }

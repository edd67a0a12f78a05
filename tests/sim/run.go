// Package sim is a deterministic simulation of whole clusters. It runs the real keeper, sentinel
// and proxy on virtual time, injects the faults that a seed selects, and checks the invariants of
// protocol.md. doc/internals/testing.md explains how to use it.
//
// Start with [Run], which takes one seed through all its phases. The packages below are:
//
//	world       network, store, disks, PostgreSQL, clients and operator, all in memory
//	faults      the table of random faults
//	scenarios   scripted faults: near misses, liveness checks and upgrades
//	invariants  the table of invariants, and the code that checks them
//	legacy      models of the programs of stolon 0.17
//	bugs        the table of injected bugs, which the simulation must catch
//	rng         random numbers that don't depend on goroutine scheduling
package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"stolon/tests/sim/bugs"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/legacy"
	"stolon/tests/sim/scenarios"
	"stolon/tests/sim/world"
)

// startupTimeout is how long a new cluster may take to accept its first write.
const startupTimeout = 90 * time.Second

// A Job describes one run. Only Seed is required.
type Job struct {
	Seed         uint64
	Fault        string // an optional fault to enable
	Scenario     string // a near miss to run instead of random faults
	Upgrade      string // an upgrade to run instead of faults
	Disturbances string // "all" or some disturbances, to run instead of faults
	Bug          string // a bug to inject, under the conditions that expose it
	Control      bool   // apply the conditions of Bug, but don't inject it
	// Liveness is the number of liveness checks at the end.
	Liveness int

	Print      bool // print the trace and the logs
	PrintCalls bool // and each call to the store or an instance
}

// A Result is the outcome of a run.
type Result struct {
	invariants.Stats
	Profile   world.Profile
	Duration  time.Duration         // in virtual time
	Hash      uint64                // of the trace
	Violation *invariants.Violation // nil if the run has passed
}

// Run runs a job, inside a testing/synctest bubble. It returns an error only for an invalid job.
func Run(job Job, printLine func(string)) (Result, error) {
	config, opts, err := job.configure()
	if err != nil {
		return Result{}, err
	}
	if job.Print {
		opts.Print = printLine
	}

	w := world.New(config, opts)
	r := run{job: job, w: w, check: invariants.NewChecker(w)}
	for _, phase := range []func(){r.start, r.injectFaults, r.recover, r.checkFinalState, r.checkLiveness} {
		if !r.check.Violated() {
			phase()
		}
	}

	result := Result{
		Stats:     r.check.Stats(),
		Profile:   config.Profile,
		Duration:  w.Trace.Elapsed(),
		Hash:      w.Trace.Hash(),
		Violation: r.check.Violation(),
	}
	w.Close()
	return result, nil
}

// Validate returns an error if the job names something that doesn't exist.
func (j Job) Validate() error {
	_, _, err := j.configure()
	return err
}

func (j Job) configure() (*world.Config, world.Options, error) {
	config := world.NewConfig(j.Seed)
	opts := world.Options{RunLegacy: legacy.Run, PrintCalls: j.PrintCalls}

	var errs []error
	switch {
	case j.Bug != "":
		all := bugs.All()
		i := slices.IndexFunc(all, func(b bugs.Bug) bool { return b.Name == j.Bug })
		if i < 0 {
			return nil, opts, fmt.Errorf("no bug is named %q; see tests/sim/bugs/bugs.go", j.Bug)
		}
		errs = append(errs, all[i].Configure(config))
		if !j.Control {
			opts.InjectBug = all[i].Inject
		}
	case j.Disturbances != "":
		errs = append(errs, scenarios.ConfigureDisturbances(config, j.Disturbances))
	case j.Upgrade != "":
		if scenarios.Upgrades()[j.Upgrade] == nil {
			return nil, opts, fmt.Errorf("no upgrade is named %q; see tests/sim/scenarios/upgrade.go", j.Upgrade)
		}
		scenarios.ConfigureUpgrade(config)
	default:
		faults.EnableRandom(config)
	}

	if j.Fault != "" {
		errs = append(errs, faults.Enable(config, j.Fault))
	}
	if j.Scenario != "" {
		errs = append(errs, scenarios.Select(config, j.Scenario))
	}
	return config, opts, errors.Join(errs...)
}

// run holds the phases of a run.
type run struct {
	job   Job
	w     *world.World
	check *invariants.Checker
}

func (r run) start() {
	config, start := r.w.Config, time.Now()
	r.w.Trace.Printf("seed %d: profile %s, synchronous %t, %d keepers, %d store endpoints, optional faults %v",
		config.Seed, config.Profile, config.Synchronous(), config.Keepers, config.StoreEndpoints, config.OptionalFaults)
	if err := r.w.Start(r.check); err != nil {
		r.check.Failed(err)
		return
	}

	if !r.check.Await(startupTimeout, func() bool { return r.available(start) == nil }) {
		r.check.Failf(invariants.Recovery, "%s after the start: %v", startupTimeout, r.available(start))
	}
	r.w.Trace.Printf("the cluster is up")
	if config.Profile != world.Disturbances { // its client writes too rarely to show an outage
		r.w.Go(r.check.WatchStatus)
	}
}

// available returns nil if the cluster is healthy and, unless it is a standby cluster, has
// acknowledged a write since then.
func (r run) available(since time.Time) error {
	if err := invariants.Healthy(r.w); err != nil {
		return err
	}
	select {
	case <-r.w.Writable():
		if !r.check.AckedSince(since) {
			return errors.New("no write was acknowledged")
		}
	default:
	}
	return nil
}

func (r run) injectFaults() {
	if r.w.Config.StandbyCluster {
		r.w.Go(func() {
			nemesis := faults.NewNemesis(r.w, r.check, "cluster promotion")
			if err := faults.PromoteStandbyCluster(nemesis); err != nil && r.w.Context().Err() == nil {
				r.check.Failed(err)
			}
		})
	}

	defer faults.ServeDirectClients(r.w)()
	nemesis := faults.NewNemesis(r.w, r.check, "faults")
	switch r.w.Config.Profile {
	case world.Upgrade:
		scenarios.RunUpgrade(r.w, r.check, scenarios.Upgrades()[r.job.Upgrade])
	case world.Disturbances:
		scenarios.RunDisturbances(nemesis)
	case world.NearMisses:
		scenarios.RunNearMisses(nemesis)
	default:
		nemesis.InjectRandom()
	}
	nemesis.Heal()
	<-r.w.Writable()
	r.w.Trace.Printf("all faults have ended")
}

// recover waits for the cluster to become available (I10).
func (r run) recover() {
	mixed := r.w.Config.MixedVersions
	if mixed {
		faults.FinishUpgrade(r.w)
	}
	healed := time.Now()
	r.check.Eventually(invariants.Recovery, "the last fault", func() error {
		if mixed {
			if err := faults.DiscardDataAhead(r.w); err != nil {
				r.check.Failed(err)
			}
			faults.ReinitMixedStandbys(r.w, r.check.MixedByLegacy)
		}
		faults.AcceptLag(r.w)
		return r.available(healed)
	})
	r.w.Trace.Printf("the cluster has recovered")

	// Whatever 0.17 has left behind must not weaken the guarantees afterwards.
	if !r.check.Violated() && r.check.EndLegacyTolerance() {
		nemesis := faults.NewNemesis(r.w, r.check, "faults after the upgrade")
		nemesis.InjectRandom()
		nemesis.Heal()
		r.check.Eventually(invariants.Recovery, "the last fault since the upgrade", func() error {
			faults.AcceptLag(r.w)
			return invariants.Healthy(r.w)
		})
	}
}

func (r run) checkFinalState() {
	r.check.Eventually(invariants.CompleteHistory, "the recovery", func() error { return invariants.HistoryComplete(r.w) })
	r.w.Sleep(3 * time.Second)
	r.check.CheckFinalState()
}

func (r run) checkLiveness() {
	config := r.w.Config
	if r.job.Liveness == 0 || config.Profile == world.Upgrade || config.LegacyReporter != "" {
		return // the limits don't apply to 0.17
	}

	faults.FinishUpgrade(r.w)
	nemesis := faults.NewNemesis(r.w, r.check, "liveness checks")
	scenarios.RunLivenessChecks(nemesis, r.job.Liveness)
	nemesis.Heal()
}

package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/mono"
	"stolon/internal/status"
	"stolon/tests/lib/harness"
)

// writeDelay limits each writer to about 20 commits per second, so that the soak can run beside other tests.
const writeDelay = 40 * time.Millisecond

// runSoak injects a fault every minute, and verifies that no acknowledged commit is lost, that the status agrees with
// the clients, that the archive restores to the last row, and that the daemons' resources stay flat.
//
// It prints a line for each fault, and a report in Markdown. After a violation it saves the logs and continues. The end
// of ctx ends it early, with the report.
func runSoak(ctx context.Context, faults []fault) int {
	return harness.Run(func(script *harness.Script) {
		s := newSoak(&recorder{Script: script})
		s.run(ctx, faults)
		s.report()
	})
}

func newSoak(t *recorder) *soak {
	archive := harness.NewArchive(t)
	s := &soak{t: t, resources: resources{}}
	s.site = newSite(t, harness.Spec{
		"synchronousReplication": true,
		"pgParameters": map[string]string{
			"archive_mode":                "always",
			"archive_command":             archive.ArchiveCommand(),
			"restore_command":             restoreCommand(archive),
			"max_standby_streaming_delay": "1h",
			"max_connections":             "40",
			"max_wal_size":                "128MB",
			"shared_buffers":              "32MB",
		},
	})
	s.archive = archive
	s.awaitRecovery()
	s.master().SQL().Query("create table logins (at timestamptz default now())")

	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for i, p := range s.Proxies {
		s.writers[i].Throttle(writeDelay)
		clients.Go(func() { s.compareStatusWithClient(ctx, p) })
	}
	t.Cleanup(clients.Wait)
	t.Cleanup(cancel)
	return s
}

// A soak is a site and what has been observed on it.
type soak struct {
	*site
	t           *recorder
	started     time.Time
	rounds      []round
	resources   resources
	backup      harness.Spec // the pitrConfig of the latest base backup
	restores    int          // that had all rows
	missingRows int
	// outageChecks counts how often the status was read while a client had been failing for 15 s.
	outageChecks atomic.Int64
}

// A round is one fault and the recovery from it.
type round struct {
	fault      string
	gap        time.Duration // the longest time in which no client got an acknowledgement
	recovery   time.Duration // from the repair until the cluster was healthy
	newMaster  bool
	violations int
}

// run injects the faults in passes, and restores the archive after each. The first pass is the warm-up for the
// resources: caches fill, and the store gets the records that exist once for each kind of event.
func (s *soak) run(ctx context.Context, faults []fault) {
	s.started = time.Now()
	fmt.Printf("%s seed %d, %d kinds of faults\n", s.started.Format(time.TimeOnly), *seed, len(faults))
	rng := rand.New(rand.NewPCG(*seed, 0))

	for pass, more := 0, true; more; pass++ {
		s.t.step("backup", s.renewBackup)
		rng.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
		for _, f := range faults {
			recovered := s.inject(f)
			next := s.started.Add(*interval * time.Duration(len(s.rounds)))
			mono.Sleep(ctx, time.Until(next))

			finished := len(s.rounds) >= len(faults) && time.Since(s.started) >= cmp.Or(*duration, 90*time.Minute)
			more = recovered && !finished && ctx.Err() == nil
			if !more {
				break
			}
		}
		s.t.step("all rows", func() { s.checkRows(s.master().SQL(), time.Time{}, time.Now()) })
		s.t.step("restore", s.checkArchive)
		if pass == 0 {
			clear(s.resources)
		}
	}
	s.t.step("resources", func() { s.resources.check(s.t) })
}

// inject runs one round, and reports whether the cluster is healthy afterwards.
func (s *soak) inject(f fault) (recovered bool) {
	r := round{fault: f.name}
	violations := len(s.t.violations())
	marks := s.markLogs()

	var master *harness.Keeper
	start := time.Now()
	s.t.step(f.name, func() {
		s.protectLongLived(f.kills)
		master = s.master()
		start = time.Now()
		defer f.inject(s.site)() // the repair also follows a violation
		s.outlast(f)
	})

	repaired := time.Now()
	recovered = s.t.step(f.name+", recovery", s.awaitRecovery)
	r.recovery = time.Since(repaired)
	if !recovered {
		s.saveLogs(fmt.Sprintf("soak-%d-%s-unhealthy", len(s.rounds)+1, f.name), marks)
		recovered = s.t.step(f.name+", restart of the keepers", s.restartKeepers)
	}
	r.gap = harness.Gap(start, s.writers...)

	s.t.step(f.name+", checks", func() {
		r.newMaster = s.master() != master
		if r.newMaster && f.keepsMaster {
			s.t.Errorf("the master was replaced")
		}
		// The rows of earlier rounds are checked again at the end of the pass.
		s.checkRows(s.master().SQL(), start.Add(-2*time.Minute), time.Now())
		s.resources.sample(s.site)
	})

	r.violations = len(s.t.violations()) - violations
	s.rounds = append(s.rounds, r)
	fmt.Printf("%s %3d %-26s %5.2f s without a commit, healthy %4.1f s after the repair, new master: %t\n",
		start.Format(time.TimeOnly), len(s.rounds), f.name, r.gap.Seconds(), r.recovery.Seconds(), r.newMaster)
	if r.violations > 0 {
		s.saveLogs(fmt.Sprintf("soak-%d-%s", len(s.rounds), f.name), marks)
	}
	return recovered
}

// awaitRecovery waits until the status, the instances and the clients agree that the cluster is healthy.
func (s *soak) awaitRecovery() {
	isHealthy := func(r statusReport) bool { return r.Condition == status.Healthy }
	s.awaitStatus(timeout, "is healthy", isHealthy)
	s.awaitHealthy()
	s.awaitStatus(timeout, "is healthy", isHealthy) // the first may have preceded the detection of the fault
	s.recordRoles()
}

// protectLongLived changes the master if victim, which may be nil, would select the long-lived keeper.
func (s *soak) protectLongLived(victim func(*site) *harness.Keeper) {
	k := s.Keepers[longLived]
	for victim != nil && victim(s.site) == k {
		if k == s.master() {
			s.Ctl("switchover", "--yes")
		} else {
			s.Ctl("switchover", "--yes", "--to", k.UID)
		}
		s.awaitRecovery()
	}
}

// restartKeepers is the last resort for a cluster that doesn't recover.
func (s *soak) restartKeepers() {
	for _, k := range s.Keepers {
		k.Restart()
	}
	s.awaitRecovery()
}

package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const (
	// settleTime is how long the cluster is healthy before a fault. A standby that has just joined isn't promoted
	// (protocol.md L5), and one that has stalled isn't chosen as a replacement.
	settleTime = 10 * time.Second
	// observation is how long a run continues after a fault of fixed duration, whose end may cause a failover too.
	observation = 25 * time.Second
)

// runMeasurements prints what each fault costs the clients. One client per proxy commits a row every 10 ms, and another
// one logs in twice a second. The result of a run is the longest time in which no client got an acknowledgement, so it
// hardly depends on the clients' timeouts. With Patroni, a client with a list of hosts gets a result of its own.
func runMeasurements(ctx context.Context, faults []fault) (exitStatus int) {
	measureAll := func(onSite siteRunner) {
		for _, f := range faults {
			if f.lasts > 0 {
				f.lasts = cmp.Or(*lasting, f.lasts)
			}
			exitStatus = max(exitStatus, measure(ctx, f, onSite))
		}
	}
	if !*inUse {
		measureAll(onNewSite)
		return exitStatus
	}

	// The faults share a site, because loading its data takes as long as several runs.
	siteStatus := onNewSite(fault{}, func(s *site) {
		s.requireParameters(harness.FullUsage.Parameters())
		harness.FullUsage.Start(s.manager.proxies()[0])
		measureAll(func(_ fault, use func(*site)) int {
			use(s)
			return 0
		})
	})
	return max(exitStatus, siteStatus)
}

// requireParameters verifies that each instance runs with these parameters, so that the systems are comparable.
func (s *site) requireParameters(parameters map[string]string) {
	for _, instance := range s.manager.instances() {
		for name, value := range parameters {
			instance.AwaitQuery(timeout, "show "+name, value)
		}
	}
}

func isMeasurable(f fault) bool {
	if f.needsVolumes {
		return *onDisk && !*inUse
	}
	return !f.needsArchive
}

// A siteRunner calls use with a healthy site that suits the fault.
type siteRunner func(f fault, use func(*site)) (exitStatus int)

func onNewSite(f fault, use func(*site)) int {
	spec := harness.Spec{} // a new cluster is synchronous by default
	if !*synchronous {
		spec["synchronousReplication"] = false
	}
	if *hostList {
		spec["directClients"] = true
	}
	if *inUse {
		spec["pgParameters"] = harness.FullUsage.Parameters()
	}
	return harness.Run(func(t *harness.Script) {
		s := newHosts(t, hostCount)
		if f.needsVolumes {
			s.addVolumes()
		}
		s.startSystem(spec)
		for _, machine := range s.machines {
			machine.Flush() // the installation is not what a power cut is meant to lose
		}
		if *onDisk {
			s.requireDurability()
		}

		if !*hostList {
			s.addRoute("", s.manager.proxies()...)
		}
		if *hostList || isPatroni() && !f.measuredByRate { // the rate of open sessions doesn't depend on the route
			s.addRoute(", host list", harness.HostList(s.manager.instances()...))
		}
		use(s)
	})
}

// A route is the writers that find the master by the same method. All routes are measured in the same runs.
type route struct {
	suffix  string // of the label of its results
	writers []*harness.Writer
}

func (s *site) addRoute(suffix string, addresses ...harness.Server) {
	r := route{suffix: suffix}
	for _, address := range addresses {
		w := harness.StartWriterFrom(len(s.writers)*rowsPerWriter, address.WithTCPTimeouts())
		r.writers = append(r.writers, w)
		s.writers = append(s.writers, w)
	}
	s.routes = append(s.routes, r)
}

// A result is what the clients of a route have observed in one run.
type result struct {
	gap          time.Duration // in which no client got an acknowledgement
	clientGap    time.Duration // the longest of any single client
	storeOutage  time.Duration // until the store accepted a write; 0 if not measured
	postgres     time.Duration // of gap, what PostgreSQL took for its shutdown and promotion
	firstCommit  time.Duration // from the end of the promotion to the next acknowledgement; 0 without one
	disconnects  int
	failedLogins int
	failedOver   bool
	slowdown     slowdown // only of a degradation
}

// measureOnce injects a fault, and returns the result of each route when the cluster is healthy again. run counts
// from 0.
func measureOnce(s *site, f fault, run int) []result {
	if f.electsStoreLeader {
		s.manager.colocateLeaders()
	}
	s.awaitHealthy()
	if *inUse {
		s.awaitReplay()
	}
	share := systems[*systemName].period / time.Duration(*runs) // the runs cover the period evenly
	settled := time.After(settleTime + time.Duration(run)*share + rand.N(share))
	if *inUse {
		defer harness.FullUsage.OpenIdleSessions(s.manager.proxies()[0])()
	}
	<-settled
	s.recordRoles()

	var failedLogins atomic.Int64
	defer repeat(500*time.Millisecond, func() {
		if err := s.manager.proxies()[0].Connect(5 * time.Second); err != nil {
			failedLogins.Add(1)
		}
	})()
	disconnects := s.disconnects()
	timeline := s.timeline()
	marks := logMarks{}
	if s.Cluster != nil {
		marks = s.markLogs()
	}
	endPreparation := noRepair
	if f.prepare != nil {
		endPreparation = f.prepare(s)
	}
	start := time.Now()
	repair := f.inject(s)

	var r result
	if f.electsStoreLeader {
		r.storeOutage = s.awaitStore(start, s.members[(s.masterHost+1)%hostCount])
	}
	s.outlast(f)
	if isDegradation(f.name) {
		r.slowdown = s.measureSlowdown(start, time.Now())
	}
	if f.lasts == 0 && len(s.routes) > 1 {
		for _, route := range s.routes {
			s.awaitCommitsOf(route.writers)
		}
	}
	r.postgres = s.postgresTime(marks)
	r.firstCommit = s.timeToFirstCommit(marks)
	repair()
	endPreparation()
	s.awaitHealthy()
	if f.lasts > 0 && !f.measuredByRate {
		time.Sleep(observation)
	}

	r.disconnects = s.disconnects() - disconnects
	r.failedLogins = int(failedLogins.Load())
	r.failedOver = s.timeline() != timeline

	var results []result
	for _, route := range s.routes {
		r.gap = harness.Gap(start, route.writers...)
		r.clientGap = 0
		for _, w := range route.writers {
			r.clientGap = max(r.clientGap, w.Gap(start))
		}
		results = append(results, r)
	}
	return results
}

// measure prints one line for each run and a summary, and returns the exit status.
func measure(ctx context.Context, f fault, onSite siteRunner) int {
	label := fmt.Sprintf("%s, %s, sync %t", *systemName, f.name, *synchronous)
	if *inUse {
		label += ", in use"
	}
	if *proxyCount != hostCount {
		label += fmt.Sprintf(", %d proxies", *proxyCount)
	}

	runsPerSite := *runs
	if f.countsAsCrash && !isPatroni() && !*inUse {
		runsPerSite = 1
	}

	results := map[string][]result{} // by the route's suffix
	var lost int
	for first := 0; first < *runs; first += runsPerSite {
		status := onSite(f, func(s *site) {
			for run := first; run < first+runsPerSite; run++ {
				if ctx.Err() != nil {
					s.t.Fatal("interrupted")
				}
				for i, r := range measureOnce(s, f, run) {
					suffix := s.routes[i].suffix
					results[suffix] = append(results[suffix], r)
					printRun(fmt.Sprintf("%s%s, run %d", label, suffix, run+1), f, r)
				}
			}
			lost += s.lostRows()
		})
		if status != 0 {
			return status
		}
	}

	for _, suffix := range slices.Sorted(maps.Keys(results)) {
		printSummary(label+suffix, f, results[suffix], lost)
	}
	if *synchronous && lost > 0 {
		return 1
	}
	return 0
}

func printRun(label string, f fault, r result) {
	fmt.Printf("%s: %.2f s without a commit, failover: %t", label, r.gap.Seconds(), r.failedOver)
	if f.electsStoreLeader {
		fmt.Printf(", store unavailable for %.2f s", r.storeOutage.Seconds())
	}
	if r.firstCommit > 0 {
		fmt.Printf(", first commit %.2f s after the promotion", r.firstCommit.Seconds())
	}
	if f.lasts > 0 {
		fmt.Printf(", %.2f s for the slowest client, %d sessions closed, %d logins failed",
			r.clientGap.Seconds(), r.disconnects, r.failedLogins)
	}
	if isDegradation(f.name) {
		fmt.Printf(", rate of commits below half for %.1f s (lowest %.0f %%, %.0f %% before the repair)",
			r.slowdown.lasted.Seconds(), 100*r.slowdown.lowest, 100*r.slowdown.last)
	}
	fmt.Println()
}

func printSummary(label string, f fault, results []result, lostRows int) {
	var costs, storeOutages, postgresTimes, firstCommits []time.Duration
	failovers := 0
	for _, r := range results {
		if f.measuredByRate {
			costs = append(costs, r.slowdown.lasted)
		} else {
			costs = append(costs, r.gap)
		}
		storeOutages = append(storeOutages, r.storeOutage)
		postgresTimes = append(postgresTimes, r.postgres)
		firstCommits = append(firstCommits, r.firstCommit)
		if r.failedOver {
			failovers++
		}
	}

	fmt.Printf("%s: n %d, median %.2f s, maximum %.2f s, %d failovers, %d acknowledged rows lost",
		label, len(results), harness.Median(costs).Seconds(), slices.Max(costs).Seconds(), failovers, lostRows)
	if f.measuredByRate {
		fmt.Print(", the times are those below half of the usual rate")
	}
	if f.electsStoreLeader {
		fmt.Printf(", median of the store's election %.2f s", harness.Median(storeOutages).Seconds())
	}
	if share := harness.Median(postgresTimes); share > 0 {
		fmt.Printf(", median of PostgreSQL's shutdown and promotion %.2f s", share.Seconds())
	}
	if longest := slices.Max(firstCommits); longest > 0 {
		fmt.Printf(", first commit at most %.2f s after the promotion", longest.Seconds())
	}
	fmt.Println()
}

// awaitStore waits until member accepts a write, and returns the time since start.
func (s *site) awaitStore(start time.Time, member *servers.Store) time.Duration {
	for time.Since(start) < timeout && !member.AcceptsWrite(100*time.Millisecond) {
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(start)
}

// timeline returns the master's timeline, which changes with every promotion.
func (s *site) timeline() (timeline string) {
	harness.Await(s.t, timeout, "the master answers", func() (string, bool) {
		var err error
		timeline, err = s.manager.proxies()[0].Try(5*time.Second, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)")
		return fmt.Sprint(err), err == nil
	})
	return timeline
}

// disconnects returns how many of the writers' sessions have ended.
func (s *site) disconnects() (n int) {
	for _, w := range s.writers {
		failed, _ := w.FailedConnects()
		n += w.Connections() - failed
	}
	return n
}

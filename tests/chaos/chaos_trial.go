package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

const (
	// pollInterval is the delay between polls that log in.
	pollInterval = 200 * time.Millisecond
	// briefFault is how long a fault lasts at most if commits need not resume during it, unless it is to last long.
	briefFault = 3 * time.Second
	// faultTail is how long a fault continues after commits have resumed.
	faultTail = 500 * time.Millisecond
)

// A trial is one event of chaos, with its workload and its standing condition, and what has been observed in it.
type trial struct {
	*chaosCluster
	choices choices
	began   time.Time
	marks   logMarks // the ends of the logs when it began

	// limit bounds the outage after the first event.
	limit time.Duration
	// injected is when the first event began, or when the writers continued after it.
	injected time.Time
	isSecond bool // the second event has begun
	// masters has the keepers through which clients were served, in order.
	masters       []*harness.Keeper
	crashed       []*harness.Keeper // the keepers whose primary an event has crashed
	reinitialized *harness.Keeper   // the keeper for which a base backup was requested
	slowed        *harness.Keeper   // the standby whose link to the master is slow

	findings []finding
	notes    []string
	outage   time.Duration // the longest one
}

func newTrial(cl *chaosCluster, c choices) *trial {
	return &trial{chaosCluster: cl, choices: c, began: time.Now(), limit: outageLimit(c, cl.cooldowns)}
}

// run runs the trial on a healthy cluster. Unless there are findings, the cluster is healthy afterwards.
func (x *trial) run() {
	x.logf("trial %s; limit %s", x.choices.describe(trialDimensions), x.limit)
	plain := x.manager
	x.manager = trialManager{plain, x}
	defer func() { x.manager = plain }()

	x.marks = x.markLogs()
	defer x.checkProcesses()
	x.awaitReady()
	directories := x.dataDirectories()
	redo := x.mustRun(asAdmin(x.master().SQL()), "select redo_lsn from pg_control_checkpoint()")

	load := workloads[x.choices[dimWorkload]]
	if load.setUp != "" {
		x.mustRun(asApp(x.source()), load.setUp)
		x.awaitRecovery(time.Now())
	}
	endCondition := once(conditions[x.choices[dimCondition]].begin(x))
	if !x.choices.conditionImpedesCommits() && !x.clients.awaitService(time.Now().Add(slowLimit)) {
		x.t.Fatalf("%s: the standing condition has stopped clients for %s", outage, slowLimit)
	}

	running := load.start(x.chaosCluster)
	stopPublishing := x.startPublishing()
	time.Sleep(time.Duration(x.choices.number(dimMoment)) * time.Millisecond)
	if len(running.failure) > 0 {
		x.t.Fatalf("the workload has failed before the event: %v", <-running.failure)
	}

	stopWatching := sync.OnceValue(x.watchStatus())
	defer stopWatching()
	measureOutage := sync.OnceFunc(func() {
		if !x.injected.IsZero() {
			x.outage = longestGap(x.injected, time.Now(), x.clients.servedSince(x.injected))
		}
	})
	defer measureOutage()
	repair := x.runEvents(endCondition)
	x.logf("end of the faults")
	repair()
	endCondition()
	repaired := time.Now()

	// The workload continues while keepers rejoin, until clients are served.
	x.releaseReplay()
	x.clients.awaitService(repaired.Add(recoveryLimit))
	running.stop()
	stopPublishing()
	x.awaitRecovery(repaired)
	measureOutage()

	if n := x.clients.cancellations.Swap(0); n > 0 {
		x.notes = append(x.notes, fmt.Sprintf("%d cancel requests", n))
	}
	x.checkTruth(stopWatching())
	x.checkRate("after the recovery", time.Now().Add(recoveryLimit))
	x.checkRestraint()
	x.checkLogicalRows()
	x.checkData()
	x.checkCopies(directories, redo)
	x.freeSpace(x.began)
}

// awaitReady waits until the cluster can withstand an event. It is the only step that relies on the cluster data.
func (x *trial) awaitReady() {
	x.manager.awaitHealthy()
	if x.choices.number(dimRetention) > 0 {
		for _, k := range x.Keepers {
			asAdmin(k.SQL()).AwaitQuery(timeout, "select count(*)"+harness.FromRetentionSlot, "1")
		}
	}
	if _, most := x.choices.synchronousStandbys(); x.primary == nil && most > 0 {
		x.AwaitData(timeout, "all synchronous standbys are known in sync", func(cd *cluster.ClusterData) bool {
			return cd.Master() != nil && len(cd.Master().Status.SynchronousStandbys) == most
		})
	}
	x.recordRoles()
	x.master().AwaitProbed(timeout, len(x.Keepers)-1)
	x.masters = []*harness.Keeper{x.master()}
}

// runEvents injects the event and the second one, and returns when they are due for their repair.
func (x *trial) runEvents(endCondition func()) (repair func()) {
	first, second := x.choices[dimEvent], x.choices[dimSecond]

	// Paused writers continue after a fault, so that they can't flush the WAL before it, but during a longer request.
	resume := sync.OnceFunc(func() {
		x.injected = time.Now()
		x.clients.setPaused(false)
	})
	if !workloads[x.choices[dimWorkload]].alone || first == "promote" {
		resume()
	}
	timer := time.AfterFunc(time.Second, resume)
	repair = once(x.inject(first))
	timer.Stop()
	resume()

	isServed := x.awaitServiceDuringFault()
	if second == none {
		x.hold(first, x.injected)
		x.checkOutage()
		if isServed {
			x.checkRateDuringFault()
			x.observeMaster()
		}
		return repair
	}

	x.checkOutage()
	if !isServed || !x.canOverlap(first, second) {
		x.logf("repair of %s", first)
		repair()
		if !isServed {
			endCondition() // it may keep commits from resuming
		}
		if !x.clients.awaitService(time.Now().Add(recoveryLimit)) {
			x.t.Fatalf("%s: no client is served %s after the repair of %s", noRecovery, recoveryLimit, first)
		}
	}
	if !x.observeRoles(events[second].effect == standbyLost) {
		x.notes = append(x.notes, "nothing to inject the second event into")
		return repair
	}

	x.isSecond = true
	injected := time.Now()
	repairSecond := x.inject(second)
	x.clients.awaitService(time.Now().Add(briefFault))
	x.hold(second, injected)
	if second == "kill-store-member" && (strings.HasPrefix(first, "silent-") || first == "partition-master") {
		return both(repair, repairSecond) // the restart waits for the member, which may be on the silent host
	}
	return both(repairSecond, repair)
}

// once is like sync.OnceFunc, which would panic if a fatal error ended the goroutine in f.
func once(f func()) func() {
	var o sync.Once
	return func() { o.Do(f) }
}

// awaitServiceDuringFault reports whether clients are served after the first event. It waits beyond the limit, to
// measure the outage.
func (x *trial) awaitServiceDuringFault() bool {
	wait := slowLimit
	if x.limit == noLimit {
		wait = briefFault
	}
	isServed := x.clients.awaitService(time.Now().Add(wait))
	x.logf("clients are served: %t", isServed)
	return isServed
}

// hold waits until an event that began at that time has lasted long enough.
func (x *trial) hold(name string, began time.Time) {
	lasts := faultNamed(name).lasts
	if x.choices[dimHold] == "long" {
		lasts = cmp.Or(lasts, longFault)
	}
	time.Sleep(max(time.Until(began.Add(lasts)), faultTail))
}

// canOverlap reports whether the second event can begin before the repair of the first one. It can't if both would
// affect the same process, or if the first one keeps the runner from logging in.
func (x *trial) canOverlap(first, second string) bool {
	if effect := events[second].effect; first == "cut-master" && (effect == nothingLost || effect == storeLost) {
		return false // its process may be on the same host
	}
	if effect := events[first].effect; effect == masterLost || effect == masterUnreachable {
		return x.servingKeeper() != x.master()
	}
	a, b := faultNamed(first), faultNamed(second)
	return a.target != "" && a.target != b.target && (a.target != "master" || b.target != "")
}

// servingKeeper returns the keeper whose instance answers through a proxy, or nil. Some proxies may be unreachable.
func (x *trial) servingKeeper() *harness.Keeper {
	ports := make(chan string, len(x.Proxies))
	for _, p := range x.Proxies {
		server := asAdmin(p.SQL())
		go func() {
			port, _ := server.Try(readTimeout, "select inet_server_port()") // "" after an error
			ports <- port
		}()
	}
	for range x.Proxies {
		port := <-ports
		if i := slices.IndexFunc(x.Keepers, func(k *harness.Keeper) bool { return k.Port == port }); i >= 0 {
			return x.Keepers[i]
		}
	}
	return nil
}

// observeMaster records the keeper that serves clients as the master, and reports whether there is one.
func (x *trial) observeMaster() bool {
	serving := x.servingKeeper()
	if serving == nil {
		return false
	}
	x.masterHost = slices.Index(x.Keepers, serving)
	if serving != x.masters[len(x.masters)-1] {
		x.masters = append(x.masters, serving)
	}
	return true
}

// observeRoles is recordRoles without the store. It reports whether there is a master, and a standby if one is needed.
func (x *trial) observeRoles(needsStandby bool) bool {
	if !poll(time.Now().Add(fastLimit), pollInterval, x.observeMaster) {
		return false
	}
	if !needsStandby {
		return true
	}

	addresses, _ := asAdmin(x.master().SQL()).Try(readTimeout, // none after an error
		"select host(client_addr) from pg_stat_replication order by sync_state <> 'sync'")
	for address := range strings.FieldsSeq(addresses) {
		for _, k := range x.standbys() {
			if k.SQL().Host == address && k.Postmaster() != 0 {
				x.setSyncStandby(k)
				return true
			}
		}
	}
	return false
}

func (x *trial) setSyncStandby(k *harness.Keeper) { x.syncStandbyHost = slices.Index(x.Keepers, k) }

// releaseReplay ends what users have done to block the replay of any instance.
func (x *trial) releaseReplay() {
	for _, k := range x.Keepers {
		endQueries(k)
		_, _ = asAdmin(k.SQL()).Try(readTimeout, "select pg_wal_replay_resume() where pg_is_in_recovery()") // it may be down
	}
}

// mayRefuseRequest reports whether the documentation allows a request to fail, because a standby is missing or lags.
func (x *trial) mayRefuseRequest() bool {
	return x.isSecond || !hasIntactStandbys(x.choices) || x.choices.standbysMayLag()
}

// outcome describes the trial's result in a few words.
func (x *trial) outcome() string {
	parts := []string{fmt.Sprintf("outage %.1f s", x.outage.Seconds())}
	if x.limit != noLimit && !x.isSecond {
		parts[0] += fmt.Sprintf(" (limit %.0f s)", x.limit.Seconds())
	}
	if len(x.masters) > 1 {
		parts = append(parts, "new master")
	}
	parts = append(parts, x.notes...)
	return strings.Join(append(parts, fmt.Sprintf("took %.0f s", time.Since(x.began).Seconds())), ", ")
}

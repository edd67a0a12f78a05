package scenarios

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// LivenessChecks returns the table of liveness checks.
func LivenessChecks() []Scenario {
	return []Scenario{
		{"master-dies", masterHostDies, requires(candidate)},
		{"master-container-dies", masterContainerDies, requires(candidate)},
		{"master-goes-silent", masterGoesSilent, requires(candidate)},
		{"master-and-standby-die", masterAndStandbyDie, requires(candidate, twoStandbys)},
		{"master-and-successor-die", masterAndSuccessorDie, requires(candidate, twoStandbys)},
		{"master-postgres-dies", masterPostgresDies, requires(slowStartTolerated)},
		{"master-restarts-without-leader", masterRestartsWithoutLeader, requires(slowStartTolerated)},
		{"standby-dies", standbyDies, nil},
		{"sync-standby-stalls", syncStandbyStalls, requires(synchronous, twoStandbys)},
		{"keeper-dies", keeperDies, nil},
		{"sentinel-dies", sentinelDies, nil},
		{"proxy-restarts", proxyRestarts, nil},
		{"power-outage", powerOutage, nil},
		{"store-read-only", storeBecomesReadOnly, nil},
		{"switchover", switchover, requires(candidate)},
		{"failkeeper", failKeeper, requires(candidate)},
		{"restart", restartInstance, requires(slowStartTolerated)},
		{"removekeeper", removeKeeper, nil},
		{"change-standby-count", changeStandbyCount, nil},
		{"change-sync-replication", changeSyncReplication, nil},
		{"change-parameter", changeParameter, nil},
	}
}

// RunLivenessChecks checks that the cluster converges and stays idle (I12), and then runs up to
// count different liveness checks (I13). No process may run 0.17.
func RunLivenessChecks(n *faults.Nemesis, count int) {
	w := n.World
	expectConvergence(n, "the last fault")
	expectIdle(n)

	remaining := LivenessChecks()
	for range count {
		available := applicable(w, remaining)
		if len(available) == 0 || n.Check.Violated() {
			return
		}
		check := rng.Pick(n.RNG, available...)
		remaining = slices.DeleteFunc(remaining, func(s Scenario) bool { return s.Name == check.Name })

		w.Sleep(cluster.GrantWait) // a keeper that has just started or joined doesn't promote (L5)
		w.Trace.Printf("liveness check: %s", check.Name)
		end := n.Check.AllowElection()
		check.Run(n)
		end()
		w.Sleep(2*time.Second + w.Config.SleepInterval()) // until every process has noticed
		expectConvergence(n, check.Name)
	}
}

func expectConvergence(n *faults.Nemesis, after string) {
	n.Check.Eventually(invariants.Convergence, after, func() error { return invariants.Converged(n.World) })
}

func expectIdle(n *faults.Nemesis) {
	const intervals = 2

	before := n.Check.Stats().DataWrites
	end := n.Check.ExpectIdle("nothing has happened")
	n.World.Sleep(intervals * n.World.Config.SleepInterval())
	end()
	if writes := n.Check.Stats().DataWrites - before; writes > intervals+1 {
		n.Check.Failf(invariants.Convergence, "an idle cluster wrote the cluster data %d times in %d sleepIntervals",
			writes, intervals)
	}
}

// expectWrite requires that a write is acknowledged within the limit.
func expectWrite(n *faults.Nemesis, after string, limit time.Duration) {
	expectWriteFor(n, invariants.BoundedOutage, after, limit)
}

func expectWriteFor(n *faults.Nemesis, id invariants.ID, after string, limit time.Duration) {
	start := time.Now()
	defer n.World.StartWriteProbes()()
	if !n.Check.Await(limit, func() bool { return n.Check.AckedSince(start) }) {
		n.Check.Failf(id, "no write within %s after %s", limit, after)
	}
}

// expectFailover requires that the master is replaced within the limit.
func expectFailover(n *faults.Nemesis, master *world.Process, after string, limit time.Duration) {
	if !awaitFailover(n, master, limit) {
		n.Check.Failf(invariants.BoundedOutage, "%s is not replaced within %s after %s", master.Name, limit, after)
	}
}

// expectNoFailover requires that the master is still the same.
func expectNoFailover(n *faults.Nemesis, master *world.Process, after string) {
	if n.World.MasterKeeper() != master.Name {
		n.Check.Failf(invariants.BoundedOutage, "%s was replaced needlessly after %s", master.Name, after)
	}
}

// forbidResync forbids base backups until end is called, unless a keeper without a db may take the
// place of a standby.
func forbidResync(n *faults.Nemesis) (end func()) {
	w := n.World
	if int(w.ClusterData().Cluster.Spec.Settings().MaxStandbysPerSender) < w.Config.Keepers-1 {
		return func() {}
	}
	return n.Check.ForbidResync()
}

// canCommitWithout reports whether enough synchronous standbys remain without a keeper.
func canCommitWithout(w *world.World, keeper *world.Process) bool {
	cd := w.ClusterData()
	remaining := slices.DeleteFunc(standbys(w), func(p *world.Process) bool {
		isResyncing := cd.DBOf(p.Name).Status.CurrentGeneration == 0
		return p.Name == keeper.Name || p.Name == w.Config.NeverSynchronous || isResyncing
	})
	settings := cd.Cluster.Spec.Settings()
	return !settings.Synchronous() || len(remaining) >= max(1, int(settings.MinSynchronousStandbys))
}

// detectionLimit returns the time from the master's death to its fencing, which is fast if a successor could commit,
// and otherwise that of its keeper's silence (protocol.md F2).
func detectionLimit(w *world.World, fast time.Duration) time.Duration {
	needsStandby := w.ClusterData().Cluster.Spec.Settings().MinSynchronousStandbys > 0
	if needsStandby && !slices.ContainsFunc(candidates(w), func(p *world.Process) bool { return canCommitWithout(w, p) }) {
		return max(fast, w.Config.SilenceTimeout()+roundTrips)
	}
	return fast
}

// expectWriteWithout requires a write soon after an election, if that doesn't need the former master.
func expectWriteWithout(n *faults.Nemesis, former *world.Process) {
	if canCommitWithout(n.World, former) {
		expectWrite(n, "the election", promotionLimit)
	}
}

// expectWriteWith requires a write soon after an election, which may need the former master.
func expectWriteWith(n *faults.Nemesis, former *world.Process) {
	limit := rejoinLimit
	if canCommitWithout(n.World, former) {
		limit = promotionLimit
	}
	expectWrite(n, "the election", limit)
}

func masterHostDies(n *faults.Nemesis) {
	limit := detectionLimit(n.World, confirmationLimit) + electionLimit
	if invariants.LacksSuccessor(n.World) {
		n.Check.Failf(invariants.HonestStatus, "the leader has published no candidate")
	}
	master := n.World.Master()
	defer n.KillHost(master)()
	expectFailover(n, master, "its host died", limit)
	expectWriteWithout(n, master)
}

func masterContainerDies(n *faults.Nemesis) {
	master, limit := n.World.Master(), detectionLimit(n.World, confirmationLimit)+electionLimit
	restart := n.KillContainer(master)
	expectFailover(n, master, "its container died", limit)
	expectWriteWithout(n, master)
	restart()
	expectWrite(n, "the container has returned", rejoinLimit)
}

func masterGoesSilent(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	start := time.Now()
	defer w.Network.Partition(append(n.HostLinks(master), world.NewLink(master.Name, world.StoreNode))...)()

	// The first suspicion counts from the last answer, which may be a probe older than the partition.
	silenceTimeout := w.ClusterData().Cluster.Spec.Settings().EffectiveSilenceTimeout()
	expectFailover(n, master, "it fell silent", detectionLimit(w, silenceTimeout+suspicionSlack)+electionLimit)
	earliest := min(silenceTimeout-probeInterval, w.Config.SilenceTimeout()-w.Config.SleepInterval())
	if took := time.Since(start); took < earliest {
		n.Check.Failf(invariants.BoundedOutage, "the silent %s was replaced after only %s", master.Name, took)
	}
	expectWriteWithout(n, master)
}

// masterAndStandbyDie expects that the dead standby delays the election only briefly (protocol.md S9).
func masterAndStandbyDie(n *faults.Nemesis) {
	master := n.World.Master()
	_, standby := candidateAndOther(n.World)
	limit := detectionLimit(n.World, confirmationLimit) + silentStandbyTimeout + electionLimit
	n.KillHost(master)
	n.KillHost(standby)
	expectFailover(n, master, "it died with a standby", limit)
	master.Restart()
	standby.Restart()
	expectWrite(n, "both have returned", rejoinLimit)
}

// masterAndSuccessorDie kills the successor between its election and its first writes. Depending on
// what the others have received from it, no db may be eligible until it returns (protocol.md S11).
func masterAndSuccessorDie(n *faults.Nemesis) {
	w, first := n.World, n.World.Master()
	n.KillHost(first)
	expectFailover(n, first, "its host died", detectionLimit(w, confirmationLimit)+electionLimit)

	second := w.Master()
	w.Sleep(n.RNG.Duration(time.Millisecond, time.Second))
	n.KillHost(second)
	first.Restart()
	w.Sleep(n.RNG.Duration(time.Second, 10*time.Second))
	second.Restart()
	expectWrite(n, "both have returned", w.Config.SilenceTimeout()+rejoinLimit)
}

func masterPostgresDies(n *faults.Nemesis) {
	master := n.World.Master()
	n.KillPostgres(master, n.RNG.Chance(50))
	if n.Check.MayMoveForCrashes(master.Name) {
		expectWrite(n, "PostgreSQL died", max(restartLimit, crashRecoveryTimeout+electionLimit+promotionLimit))
		return
	}
	expectWrite(n, "PostgreSQL died", restartLimit)
	expectNoFailover(n, master, "only PostgreSQL died")
}

// masterRestartsWithoutLeader has the keeper wait for a leader to register it. That delay must not
// count against the master (protocol.md S7).
func masterRestartsWithoutLeader(n *faults.Nemesis) {
	w := n.World
	master, leader := w.Master(), w.Store.Leader()
	defer pauseLeader(n)()

	n.KillHost(master)
	master.Restart()
	n.Check.Await(w.Config.RecoveryTimeout, func() bool { return w.Store.Leader() != leader })
	expectWrite(n, "the change of leader", w.Config.SleepInterval()+restartLimit)
	expectNoFailover(n, master, "a restart")
}

func standbyDies(n *faults.Nemesis) {
	w := n.World
	defer forbidResync(n)()
	master, standby := w.Master(), rng.Pick(n.RNG, standbys(w)...)
	n.KillHost(standby)
	if canCommitWithout(w, standby) {
		expectWrite(n, "a standby died", syncChangeLimit)
	}

	w.Sleep(n.RNG.Duration(time.Second, 5*time.Second))
	standby.Restart()
	expectConvergence(n, "a standby has returned")
	expectNoFailover(n, master, "a standby died")
}

func keeperDies(n *faults.Nemesis) {
	defer n.Check.ExpectIdle("only a keeper has restarted")()
	keeper := n.Pick(world.Keeper)
	n.Kill(keeper)
	keeper.Restart()
	n.World.Sleep(3 * time.Second)
}

func sentinelDies(n *faults.Nemesis) {
	defer n.Check.ExpectIdle("only a sentinel has died")()
	sentinel := n.Pick(world.Sentinel)
	n.Kill(sentinel)
	n.World.Sleep(n.RNG.Duration(3*time.Second, 10*time.Second))
	sentinel.Restart()
	n.World.Sleep(3 * time.Second)
}

func proxyRestarts(n *faults.Nemesis) {
	proxy := n.Pick(world.Proxy)
	n.Terminate(proxy)
	proxy.Restart()
}

func powerOutage(n *faults.Nemesis) {
	processes := n.World.Processes(world.Keeper, world.Sentinel, world.Proxy)
	for _, p := range processes {
		if p.Kind == world.Keeper {
			n.KillHost(p)
		} else {
			n.Kill(p)
		}
	}
	for _, p := range processes {
		p.Restart()
	}
	expectWrite(n, "a power outage", coldStartLimit(n.World.Config))
}

func storeBecomesReadOnly(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	repair := n.BreakStoreWrites(world.WritesFail)
	w.Sleep(w.Config.SilenceTimeout() + n.RNG.Duration(time.Second, 5*time.Second))
	reconnect := n.DisconnectFromStore(master)
	repair()
	w.Sleep(w.Config.FailInterval() * 2 / 5)
	reconnect()

	// The proxies have lost their leases: each needs one check to register and one to be enabled.
	checkInterval := w.Config.Spec.Settings().ProxyCheckInterval.Duration
	expectWrite(n, "the store has recovered", 2*checkInterval+w.Config.SleepInterval()+writeLimit)
	expectNoFailover(n, master, "the store was read-only")
}

func switchover(n *faults.Nemesis) {
	defer forbidResync(n)()
	master := n.World.Master()
	n.World.Operator.SwitchoverTo("")
	expectFailover(n, master, "a switchover was requested", switchoverLimit)
	expectWriteWith(n, master)
	expectConvergence(n, "a switchover")
}

func failKeeper(n *faults.Nemesis) {
	master := n.World.Master()
	n.World.Operator.FailKeeper(master.Name)
	expectFailover(n, master, "failkeeper", switchoverLimit)
	expectWriteWith(n, master)
}

func restartInstance(n *faults.Nemesis) {
	w := n.World
	defer forbidResync(n)()
	master, db := w.Master(), w.ClusterData().DBOf(n.Pick(world.Keeper).Name)
	if db == nil {
		return
	}

	done, withdraw := w.Operator.Restart(db)
	if withdraw != nil {
		defer withdraw()
	}
	if !n.Check.Await(w.Config.RecoveryTimeout, done) {
		n.Check.Failf(invariants.BoundedOutage, "db %s has not restarted within %s", db.UID, w.Config.RecoveryTimeout)
	}
	expectNoFailover(n, master, "a requested restart")
}

func removeKeeper(n *faults.Nemesis) {
	w := n.World
	standby := rng.Pick(n.RNG, standbys(w)...)
	defer n.Terminate(standby)()
	standby.Wait()
	w.Operator.RemoveKeeper(standby.Name)

	w.Sleep(n.RNG.Duration(time.Second, 3*time.Second))
	if w.ClusterData().Keepers[standby.Name] != nil {
		n.Check.Failf(invariants.Convergence, "the removed %s was registered again while it was down", standby.Name)
	}
}

func changeStandbyCount(n *faults.Nemesis) {
	w := n.World
	for _, count := range []*uint16{new(uint16(1)), w.ClusterData().Cluster.Spec.MaxStandbysPerSender} {
		w.Operator.UpdateSpec("set maxStandbysPerSender", func(spec *cluster.Spec) { spec.MaxStandbysPerSender = count })
		w.Sleep(2 * w.Config.SleepInterval())
		expectConvergence(n, "a change of maxStandbysPerSender")
	}
}

func changeSyncReplication(n *faults.Nemesis) {
	w := n.World
	defer forbidResync(n)()
	w.Operator.SetSynchronous(!w.ClusterData().Cluster.Spec.Settings().Synchronous())
	w.Sleep(time.Second)
	expectWrite(n, "a change of synchronousReplication", syncToggleLimit)
}

func changeParameter(n *faults.Nemesis) {
	defer forbidResync(n)()
	n.World.Operator.SetParameter("work_mem", fmt.Sprintf("%dMB", n.RNG.IntN(1000)))
	n.World.Sleep(2 * time.Second)
}

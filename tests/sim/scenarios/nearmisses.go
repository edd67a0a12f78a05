package scenarios

import (
	"slices"
	"strconv"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// NearMisses returns the table of near misses. Unless one allows it, no master may be elected (I9).
func NearMisses() []Scenario { return slices.Clone(nearMisses) }

var nearMisses = []Scenario{
	// The master seems dead, but isn't (protocol.md S3).
	{"only-clients-reach-master", onlyClientsReachMaster, requires(asynchronous)},
	{"only-standbys-reach-master", onlyStandbysReachMaster, requires(fullReports)},
	{"store-outage-during-start", storeOutageDuringStart, nil},
	{"keeper-paused-during-restart", keeperPausedDuringRestart, nil},
	{"rolling-restart", rollingRestart, requires(selected, threeStandbys, fullReports)},
	{"keeper-restarts", keeperRestarts, nil},
	{"keeper-or-postgres-killed", keeperOrPostgresKilled, nil},
	{"master-paused", masterPaused, nil},
	{"all-keepers-paused", allKeepersPaused, requires(selected, fullReports)},
	{"one-link-down", oneLinkDown, nil},
	{"container-partitioned", containerPartitioned, requires(fullReports)},
	{"keeper-killed-in-container", keeperKilledInContainer, requires(fullReports)},
	{"postgres-killed-during-pause", postgresKilledDuringPause, requires(fullReports)},
	{"store-slow", storeSlow, nil},
	{"store-errors", storeErrors, nil},
	{"store-read-only", storeReadOnly, nil},

	// The rules of the failure detector (suspicions.go).
	{"only-wal-leaves-master", onlyWALLeavesMaster, requiresAsyncDetector},
	{"master-reconnects-late", masterReconnectsLate, append(requires(longProxyTimeout), requiresAsyncDetector...)},
	{"only-keeper-knows-master", onlyKeeperKnowsMaster, requiresAsyncDetector},
	{"keeper-returns-to-suspicion", keeperReturnsToSuspicion, requiresDetector},
	{"master-reaches-only-store", masterReachesOnlyStore, requiresDetector},
	{"only-proxies-reach-master", onlyProxiesReachMaster, requiresAsyncDetector},

	// The master seems alive, but must be replaced.
	{"start-fails", startFails, requires(twoStandbys, anyMaster, fullReports)},
	{"store-lost-during-lockout", storeLostDuringLockout, requires(selected, twoStandbys, anyMaster, fullReports)},
	{"stuck-restart", masterDiesDuringStuckRestart, requires(selected, twoStandbys, candidate, fullReports)},
	{"postmaster-hangs", postmasterHangs, requires(twoStandbys, anyMaster, fullReports)},
	{"leader-freezes-with-master", leaderFreezesWithMaster, requires(selected, candidate, twoSentinels, fullReports)},

	// Each call to the store takes most of its timeout (slowstore.go).
	{"slow-store-master-dies", withSlowStore(killMaster), requiresSlowStore},
	{"slow-store-master-hangs", withSlowStore(hangMaster), requiresSlowStore},
	{"slow-store-leader-dies", withSlowStore(killMasterAndLeader), requiresSlowStore},
	{"slow-store-switchover", withSlowStore(switchOverSlowly), requiresSlowStore},
	{"slow-store-restart", withSlowStore(restartMasterKeeper), requiresSlowStore},

	// The rule for failover (lasting.go).
	{LastingFaults, lastingFaults, requires(smallDefaultCluster)},
	{"silent-master-loses-standbys", silentMasterLosesStandbys, requires(smallDefaultCluster, asynchronous)},

	// Switchovers.
	{
		"switchover-with-frozen-standby", switchoverWithFrozenStandby,
		requires(twoStandbys, candidate, anyMaster, anySynchronous, fullReports),
	},
	{"sentinels-die-in-switchover", sentinelsDieInSwitchover, nil},

	// A proxy misses the fencing of a master that still runs (fencing.go).
	{"proxy-partitioned", proxyPartitioned, nil},
	{"proxy-paused-in-failover", proxyPausedInFailover, requires(asynchronous, candidate)},
	{"proxy-slow-in-failover", proxySlowInFailover, requires(asynchronous, candidate)},
	{"proxy-downgraded-before-failover", proxyDowngradedBeforeFailover, requires(selected, asynchronous, candidate)},
	{"proxy-watches-stall-in-failover", proxyWatchesStallInFailover, requires(asynchronous, candidate)},

	// The store or the keepers don't renew a proxy's lease, or its route leads elsewhere (leases.go).
	{"store-outage", storeOutage, requires(selected, longProxyTimeout)},
	{"lease-expires-briefly", leaseExpiresBriefly, requires(selected, longProxyTimeout)},
	{"address-taken", addressTaken, requires(candidate, fullReports)},

	// The proxies forward on grants to a master that is replaced (grants.go).
	{"proxies-on-grants", proxiesOnGrantsInFailover, requires(candidate, fullReports)},
	{"elected-keeper-forgets-grants", electedKeeperForgetsGrants, requires(selected, asynchronous, candidate)},
	{"elected-db-routed-early", electedDBRoutedEarly, requires(selected, asynchronous, candidate)},
	{"new-db-elected-during-lease", newDBElectedDuringLease, requires(selected, asynchronous, twoStandbys)},
	{"impostors-grant", impostorsGrant, requires(selected, asynchronous, candidate)},

	// A db has more or less WAL than it seems (replication.go).
	{"sync-replication-toggled", syncReplicationToggled, requires(synchronous, fullReports)},
	{"master-disk-rolled-back", masterDiskRolledBack, requires(synchronous, candidate, fullReports)},
	{"async-master-rolled-back", masterDiskRolledBack, requires(selected, asynchronous, candidate, fullReports)},
	{"standby-disk-rolled-back", standbyDiskRolledBack, requires(synchronous, candidate, fullReports)},
	{"promotion-never-reported", promotionNeverReported, requires(asynchronous, twoStandbys, anyMaster, fullReports)},
	{"promotion-completes-late", promotionCompletesLate, requires(selected, asynchronous, threeStandbys)},
	{"master-dies-within-record", masterDiesWithinRecord, requires(partialRecords, synchronous, fullReports)},

	// An elected standby has crashed, and doesn't recover to a usable state by itself (recovery.go).
	{"elected-standby-crashes", electedStandbyCrashes, requires(twoStandbys, anyMaster, anySynchronous, fullReports)},
	{"promoted-standby-dies-before-route", promotedStandbyDiesBeforeItsRoute, requires(selected, synchronous, candidate)},
	{"power-fails-during-savepoints", powerFailsDuringSavepoints, requires(selected, synchronous, candidate)},

	// The store doesn't know how far the standbys are behind (lag.go).
	{"standbys-lag-in-store-outage", standbysLagInStoreOutage, requires(selected, asynchronous, smallMaxLag)},
	{
		"master-rolled-back-in-store-outage", masterRolledBackInStoreOutage,
		requires(selected, asynchronous, smallMaxLag, fullReports),
	},

	// All processes run and are connected, but commits wait (stalls.go).
	{"sync-standby-stalls", syncStandbyStalls, requires(selected, synchronous, twoStandbys)},
	{"master-wal-hangs", masterWALHangs, requires(selected)},
	{"promotion-is-slow", promotionIsSlow, requires(selected, asynchronous, twoStandbys)},
	{"replay-is-paused", replayIsPaused, requires(selected, asynchronous, candidate)},
	{"standbys-slow", standbysSlow, requires(selected, synchronous, twoStandbys)},

	// A standby that can't be elected is ahead of all that can (catchup.go).
	{"standby-ahead", withStandbyAhead(masterDies), requiresStandbyAhead},
	{"standby-ahead-keeps-streaming", withStandbyAhead(masterKeepsStreaming), requiresStandbyAhead},
	{"standby-ahead-sends-nothing", withStandbyAhead(standbySendsNothing), requiresStandbyAhead},
	// The simulated pg_rewind reports two histories with one timeline ID as a violation of I7.
	{"standby-ahead-diverged", withStandbyAhead(standbyDiverges), append(requires(noRewind), requiresStandbyAhead...)},
}

// sleepBriefly waits for well under failInterval, even with the time between two heartbeats added.
func sleepBriefly(n *faults.Nemesis) { n.World.Sleep(briefDuration(n)) }

// sleepBrieflyInSilence is sleepBriefly for a master of which no process has a sign of life.
func sleepBrieflyInSilence(n *faults.Nemesis) { n.World.Sleep(n.BelowSilenceTimeout(briefDuration(n))) }

func briefDuration(n *faults.Nemesis) time.Duration {
	failInterval := n.World.Config.FailInterval()
	return n.RNG.Duration(failInterval*2/5, failInterval*11/20)
}

// rejectConnections has a firewall reject all new connections to the master, except the standbys'.
func rejectConnections(n *faults.Nemesis, master *world.Process) (heal func()) {
	return n.World.Network.Reject(n.LinksToPostgres(master, world.Proxy, world.Sentinel, world.Keeper)...)
}

// disconnectStandbys ends all replication connections, and has the master reject new ones.
func disconnectStandbys(n *faults.Nemesis, master *world.Process) (heal func()) {
	master.Host.Instance.RejectStandbys(true)
	for _, h := range n.World.Hosts() {
		if h != master.Host {
			h.Instance.DisconnectReceiver()
		}
	}
	return func() { master.Host.Instance.RejectStandbys(false) }
}

// onlyClientsReachMaster leaves the sessions of the clients as the only sign of life.
func onlyClientsReachMaster(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	if !n.Check.Await(5*time.Second, func() bool { return w.Network.Sessions(master.Host) == w.Config.Clients }) {
		return
	}

	defer rejectConnections(n, master)()
	defer disconnectStandbys(n, master)()
	defer n.Pause(master)()
	n.ConnectToProxies()
	sleepBriefly(n)
}

// onlyStandbysReachMaster leaves the replication connections as the only sign of life.
func onlyStandbysReachMaster(n *faults.Nemesis) {
	master := n.World.Master()
	defer rejectConnections(n, master)()
	n.World.Network.ResetSessions(master.Host)
	defer n.Pause(master)()
	sleepBriefly(n)
}

// storeOutageDuringStart stops the store at the instant that the master's keeper is first suspected.
func storeOutageDuringStart(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	suspected := w.Events.Next(world.OfKind(world.MasterSuspected))
	master.SetStartDelay(n.RNG.Duration(1500*time.Millisecond, 2*time.Second))
	defer master.SetStartDelay(0)
	n.KillPostgres(master, true)
	n.ConnectToProxies()
	awaitEvent(suspected, time.Second)

	defer n.DisconnectFromStore(master)()
	w.Sleep(6 * time.Millisecond) // until the writer has its response
	startStore := n.StopStore()
	w.Sleep(n.RNG.Duration(500*time.Millisecond, 900*time.Millisecond))
	startStore()
	w.Sleep(n.RNG.Duration(time.Millisecond, 150*time.Millisecond))
}

func keeperPausedDuringRestart(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	announced := w.Events.Next(func(e world.Event) bool {
		return e.Kind == world.DowntimeAnnounced && e.Keeper == master.Name
	})
	w.Operator.UpdateSpec("enable automaticPgRestart", func(spec *cluster.Spec) { spec.AutomaticPgRestart = new(true) })
	w.Operator.SetParameter("max_connections", strconv.Itoa(100+n.RNG.IntN(50)))
	if !awaitEvent(announced, 20*time.Second) {
		return // the value was the same
	}

	w.Sleep(n.RNG.Duration(time.Millisecond, 200*time.Millisecond))
	defer n.Pause(master)()
	n.ConnectToProxies()
	sleepBriefly(n)
}

func keeperRestarts(n *faults.Nemesis) {
	master := n.World.Master()
	defer n.Terminate(master)()
	master.Wait()
	n.ConnectToProxies()
	sleepBriefly(n)
}

func keeperOrPostgresKilled(n *faults.Nemesis) {
	master := n.World.Master()
	if n.RNG.Chance(50) {
		defer n.Kill(master)()
		master.Wait()
		sleepBriefly(n)
		return
	}

	// The start may take longer than a suspicion needs to be confirmed.
	master.SetStartDelay(n.RNG.Duration(0, 1500*time.Millisecond))
	defer master.SetStartDelay(0)
	n.KillPostgres(master, n.RNG.Chance(50))
	n.ConnectToProxies()
	n.World.Sleep(2 * time.Second)
}

func masterPaused(n *faults.Nemesis) {
	master := n.World.Master()
	if n.RNG.Chance(50) {
		defer n.FreezePostgres(master)()
	}
	defer n.Pause(master)()
	sleepBrieflyInSilence(n)
}

// allKeepersPaused expects no fence, in whatever order they resume (protocol.md F2).
func allKeepersPaused(n *faults.Nemesis) {
	w := n.World
	route := w.ClusterData().Proxy.Generation
	var resumes []func()
	for _, keeper := range w.Processes(world.Keeper) {
		resumes = append(resumes, n.Pause(keeper))
	}

	w.Sleep(n.RNG.Duration(w.Config.FailInterval()/2, 3*w.Config.SilenceTimeout()))
	step := w.Config.FailInterval() / time.Duration(2*len(resumes))
	for len(resumes) > 0 {
		i := n.RNG.IntN(len(resumes))
		resumes[i]()
		resumes = slices.Delete(resumes, i, i+1)
		w.Sleep(n.RNG.Duration(time.Millisecond, step))
	}
	if w.ClusterData().Proxy.Generation != route {
		n.Check.Failf(invariants.NoNeedlessFailover, "the route was changed while only the keepers were paused")
	}
}

// leaderFreezesWithMaster expects a failover before the leader's session expires.
func leaderFreezesWithMaster(n *faults.Nemesis) {
	const limit = deposeLimit + confirmationLimit + electionLimit

	master := n.World.Master()
	defer allowFailover(n)()
	defer pauseLeader(n)()
	defer n.KillHost(master)()
	expectFailover(n, master, "it died while the leader was frozen", limit)
}

// pauseLeader pauses the leading sentinel.
func pauseLeader(n *faults.Nemesis) (resume func()) {
	for _, sentinel := range n.World.Processes(world.Sentinel) {
		if sentinel.UID == n.World.Store.Leader() {
			return n.Pause(sentinel)
		}
	}
	return func() {}
}

func oneLinkDown(n *faults.Nemesis) {
	master, keeper := n.World.Master(), n.Pick(world.Keeper)
	proxy, sentinel := n.Pick(world.Proxy), n.Pick(world.Sentinel)
	defer n.World.Network.Partition(rng.Pick(n.RNG,
		world.NewLink(master.Name, world.StoreNode),
		world.NewLink(keeper.Name, world.StoreNode),
		world.NewLink(proxy.Name, world.StoreNode),
		world.NewLink(sentinel.Name, world.StoreNode),
		world.NewLink(proxy.Name, master.Host.Node),
		world.NewLink(sentinel.Name, master.Host.Node),
		world.NewLink(sentinel.Name, keeper.Host.Node),
		world.NewLink(keeper.Name, master.Host.Node),
		world.NewLink(keeper.Host.Node, master.Host.Node),
	))()
	sleepBriefly(n)
}

// containerPartitioned looks like a killed container, except that no connection is closed.
func containerPartitioned(n *faults.Nemesis) {
	master := n.World.Master()
	defer disconnectStandbys(n, master)()
	defer n.World.Network.Partition(append(n.HostLinks(master), world.NewLink(master.Name, world.StoreNode))...)()
	n.ConnectToProxies()
	sleepBrieflyInSilence(n)
}

// keeperKilledInContainer leaves PostgreSQL serving its clients, which no other process can see.
func keeperKilledInContainer(n *faults.Nemesis) {
	master := n.World.Master()
	reconnect := disconnectStandbys(n, master)
	defer n.Kill(master)()
	master.Wait()
	sleepBriefly(n)
	reconnect()
}

// postgresKilledDuringPause keeps the master down until the pause ends. Its keeper then starts it,
// so no election is needed (protocol.md S18).
func postgresKilledDuringPause(n *faults.Nemesis) {
	w := n.World
	if !w.Operator.Pause(0) {
		return
	}
	defer w.Operator.Resume()
	n.KillPostgres(w.Master(), true)
	w.Sleep(w.Config.SilenceTimeout() + n.RNG.Duration(2*time.Second, 10*time.Second))
}

func storeSlow(n *faults.Nemesis) {
	latency := n.RNG.Duration(20*time.Millisecond, 400*time.Millisecond)
	defer faults.SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.Latency }, latency)()
	maybeKillPostgres(n, 50)
}

func storeErrors(n *faults.Nemesis) {
	// If the store failed only for a keeper whose PostgreSQL is down, and not for the sentinel, that
	// keeper would be indistinguishable from a dead one.
	errorPercent, killPercent := 20+n.RNG.IntN(80), 0
	if n.RNG.Chance(40) {
		errorPercent, killPercent = 100, 70
	}
	defer faults.SetStoreFault(n, func(f *world.StoreFaults) *int { return &f.ErrorPercent }, errorPercent)()
	maybeKillPostgres(n, killPercent)
}

func maybeKillPostgres(n *faults.Nemesis, percent int) {
	if n.RNG.Chance(percent) {
		n.KillPostgres(n.World.Master(), true)
		n.ConnectToProxies()
	}
	n.World.Sleep(n.RNG.Duration(500*time.Millisecond, 2*time.Second))
}

// storeReadOnly keeps all keepers from reporting, and the master's a little longer (protocol.md S7).
func storeReadOnly(n *faults.Nemesis) {
	repair := n.BreakStoreWrites(world.WritesFail)
	n.World.Sleep(n.World.Config.SilenceTimeout() + n.RNG.Duration(time.Second, 5*time.Second))
	defer n.DisconnectFromStore(n.World.Master())()
	repair()
	sleepBriefly(n)
}

// startFails expects a failover before failInterval: there is nothing to wait for.
func startFails(n *faults.Nemesis) {
	master := n.World.Master()
	defer n.Check.AllowElection()()
	defer n.BreakPostgres(master)()

	if timeout := n.World.Config.FailInterval(); !awaitFailover(n, master, timeout) {
		n.Check.Failf(invariants.FastStartFailover, "%s can't start PostgreSQL and is not replaced within %s",
			master.Name, timeout)
	}
}

// storeLostDuringLockout disconnects the master's keeper from the store when it has started PostgreSQL, which admits no
// users yet. Without the store it never will, so the master must be replaced (protocol.md F2, K10).
func storeLostDuringLockout(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	defer allowFailover(n)()
	n.KillPostgres(master, true)
	for !master.Host.Instance.State().Running && !n.Check.Violated() {
		w.Sleep(time.Millisecond)
	}

	// Until the keeper has reported that PostgreSQL answers again, the crash alone causes a failover.
	afterReport := n.RNG.Duration(0, time.Second) < 750*time.Millisecond
	if afterReport {
		for i := 0; i < 5000 && !master.Host.Instance.State().Ready; i++ {
			w.Sleep(time.Millisecond)
		}
		w.Sleep(n.RNG.Duration(0, 150*time.Millisecond))
	}

	defer n.DisconnectFromStore(master)()
	limit := 2*w.Config.FailInterval() + 20*time.Second
	replaced := awaitFailover(n, master, limit)
	if serves := afterReport && master.Host.Instance.State().AdmitsUsers; !replaced && !serves {
		n.Check.Failf(invariants.BoundedOutage,
			"%s is not replaced within %s after its keeper lost the store during a start", master.Name, limit)
	}
}

func postmasterHangs(n *faults.Nemesis) {
	const detectionTimeout = 15 * time.Second

	// Its sessions still commit, so an asynchronous standby's keeper needs one to read its position (protocol.md S22).
	n.World.Sleep(2 * time.Second)

	master := n.World.Master()
	defer n.Check.AllowElection()()
	defer n.HangPostmaster(master)()

	if timeout := detectionTimeout + n.World.Config.FailInterval(); !awaitFailover(n, master, timeout) {
		n.Check.Failf(invariants.Recovery, "%s accepts no connections and is not replaced within %s", master.Name, timeout)
	}
}

// switchoverWithFrozenStandby expects the master's shutdown not to wait for it.
func switchoverWithFrozenStandby(n *faults.Nemesis) {
	const timeout = 8 * time.Second

	w := n.World
	target, frozen := candidateAndOther(w)
	defer n.FreezePostgres(frozen)()
	w.Sleep(n.RNG.Duration(100*time.Millisecond, time.Second))
	w.Operator.SwitchoverTo(target.Name)

	switched := n.Check.Await(timeout, func() bool { return w.MasterKeeper() == target.Name })
	if !switched && invariants.Healthy(w) == nil {
		n.Check.Failf(invariants.SwitchoverIgnoresLag, "no switchover to %s within %s while %s is frozen",
			target.Name, timeout, frozen.Name)
	}
}

// sentinelsDieInSwitchover expects the master to start again when the leader's session ends, long
// before a sentinel of 0.17 would elect another (protocol.md W1).
func sentinelsDieInSwitchover(n *faults.Nemesis) {
	const timeout = cluster.LeaderSessionTTL + 4*time.Second // and time to notice, and a slow start

	w, master := n.World, n.World.Master()
	defer n.Check.AllowElection()() // the session may last longer than failInterval
	stopping := w.Events.Next(world.OfKind(world.SwitchoverStopping))
	w.Operator.SwitchoverTo("")
	if !awaitEvent(stopping, 5*time.Second) {
		return // it was refused
	}

	w.Sleep(n.RNG.Duration(time.Millisecond, 50*time.Millisecond))
	for _, sentinel := range w.Processes(world.Sentinel) {
		n.Kill(sentinel)
	}
	defer n.RestartDead(world.Sentinel)

	instance := master.Host.Instance
	n.Check.Await(3*time.Second, func() bool { return !instance.State().Running })
	if !n.Check.Await(timeout, func() bool {
		state := instance.State()
		return (state.Primary && state.Ready) || w.MasterKeeper() != master.Name // the election may have come first
	}) {
		n.Check.Failf(invariants.SwitchoverRollback, "%s is still down %s after the leader of its switchover died",
			master.Name, timeout)
	}
}

// Package bugs holds the injected bugs, which test the simulator: it must catch each of them.
//
// The programs under test are not modified. A bug wraps their [world.Dependencies], so that a
// correct process behaves like one that lacks a rule of protocol.md. [All] is the table.
package bugs

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/scenarios"
	"stolon/tests/sim/world"
)

// A Bug is a deliberate violation of a rule.
type Bug struct {
	Name string // by which protocol.md refers to it
	// CaughtBy lists the invariants that it may break first.
	CaughtBy []invariants.ID
	// Conditions direct every seed toward the faults that expose it.
	Conditions []Condition
	Inject     Injection
}

// A Condition changes the configuration of a run.
type Condition func(*world.Config) error

// An Injection changes the dependencies of each process that starts.
type Injection func(*world.Process, *world.Dependencies)

// All returns the table of bugs.
func All() []Bug { return slices.Clone(table) }

// The sets of invariants that several bugs break.
var (
	splitBrain       = by(invariants.CommitOnMaster, invariants.Fencing)
	lostCommit       = by(invariants.Durability, invariants.InSyncHasCommits, invariants.ReadDurability)
	unreplicated     = append(by(invariants.CommitReplicated), lostCommit...)
	needlessFailover = by(invariants.NoNeedlessFailover, invariants.ServingMasterStays)
	destroyedData    = by(invariants.NoDataDestroyed)
)

var table = []Bug{
	// Fencing.
	{ // S2, S4
		"election-without-fencing", splitBrain, when(scenario("proxy-paused-in-failover"), withoutGrants),
		forgeForSentinels(confirmFencing),
	},
	{ // S4
		"missing-proxy-counts-as-fenced", splitBrain, when(scenario("proxy-partitioned"), withoutGrants),
		addForSentinels(missingProxiesAsFenced),
	},
	{ // S4, L1
		"lease-length-ignored", splitBrain, when(scenario("proxy-slow-in-failover"), longProxyTimeout, withoutGrants),
		editProxyInfos(func(info *cluster.ProxyInfo) { info.Lease = cluster.LeaseDuration }),
	},
	{ // L8
		"disconnect-at-lease-expiry", by(invariants.SessionsOutliveLease), when(scenario("lease-expires-briefly")),
		editDataForProxies(func(cd *cluster.ClusterData) {
			cd.Cluster.Spec.ProxyTimeout = world.SpecDuration(cluster.LeaseDuration)
		}),
	},
	{"only-master-grants", splitBrain, when(scenario("proxies-on-grants"), asynchronous), onlyMasterGrants}, // L3
	{ // P12
		"server-not-identified", by(invariants.CommitOnMaster), when(scenario("address-taken")),
		editDataForProxies(erasePeers),
	},
	{ // S4, V1: the check of a proxy of 0.17 is not atomic, and its timeout counts from the end
		"legacy-proxy-trusted", splitBrain, when(scenario("proxy-slow-in-failover"), longProxyTimeout, legacyProxies),
		editProxyInfos(claimAtomicCheck),
	},
	{ // the same for a proxy of 0.17 that replaces a current one
		"downgraded-proxy-trusted", splitBrain, when(scenario("proxy-downgraded-before-failover"), longProxyTimeout),
		editProxyInfos(claimAtomicCheck),
	},
	{ // P1
		"non-atomic-proxy-check", splitBrain, when(scenario("proxy-watches-stall-in-failover"), withoutGrants),
		splitProxyCheck,
	},
	{ // P1
		"deadline-from-response", splitBrain, when(scenario("proxy-slow-in-failover"), longProxyTimeout, withoutGrants),
		countFromResponse,
	},
	{"clock-stops-during-pause", splitBrain, when(scenario("proxy-paused-in-failover")), stopClockInPause}, // C2
	{ // P12
		"address-cached-forever", by(invariants.Fencing, invariants.Recovery),
		when(profile(world.Crashes), fault(faults.AddressChange)), cacheAddresses,
	},
	{ // S1
		"deposed-leader-writes", by(invariants.Monotonicity), when(profile(world.Partitions)), dropLeaderCondition,
	},
	{"no-read-lease", by(invariants.NoStaleAnswer), directClients, omitReadLease},                // L9
	{"read-lease-not-awaited", by(invariants.NoStaleAnswer), directClients, skipWaitWhenElected}, // L10

	// Failure detection.
	{ // S3
		"suspicions-ignored", by(invariants.BoundedOutage), when(scenario("leader-freezes-with-master")),
		hideRecords(store.ExtSuspicions),
	},
	{"refutation-ignored", needlessFailover, when(scenario("keeper-or-postgres-killed")), keepSuspicions}, // S3
	{ // D1
		"new-wal-ignored", needlessFailover, when(scenario("only-wal-leaves-master")),
		editSamples(func(sample *postgresql.Sample) { sample.ReceiverUp = false }),
	},
	{"suspicion-without-gaps", needlessFailover, when(scenario("master-reconnects-late")), skipGaps}, // D2
	{ // D3
		"keepers-never-refute", needlessFailover, when(scenario("only-keeper-knows-master")), neverRefute(world.Keeper),
	},
	{ // D4
		"suspicion-counts-for-any-process", needlessFailover, when(scenario("keeper-returns-to-suspicion")),
		forgeForSentinels(eraseSuspectedProcess),
	},
	{ // D3
		"proxies-never-refute", needlessFailover, when(scenario("only-proxies-reach-master")), neverRefute(world.Proxy),
	},
	{ // F1, F2
		"unreachable-master-kept", by(invariants.CommitsResume), when(scenario(scenarios.LastingFaults)),
		editProxyInfos(func(info *cluster.ProxyInfo) { info.Probe.Result = cluster.ProbeAdmitted }),
	},
	{ // F2
		"no-standby-is-eligible", by(invariants.CommitsResume), when(scenario(scenarios.LastingFaults)), forbidPromotions,
	},
	{
		"announced-downtime-ignored", needlessFailover, when(scenario("keeper-paused-during-restart"), shortSilence),
		editKeeperInfos(func(info *cluster.KeeperInfo) { info.Downtime = "" }),
	},
	{
		"announced-shutdown-ignored", needlessFailover, when(scenario("keeper-restarts"), shortSilence),
		editKeeperInfos(func(info *cluster.KeeperInfo) { info.Stopping = false }),
	},
	{"silent-leader-kept", by(invariants.BoundedOutage), when(scenario("leader-freezes-with-master")), neverDepose},
	{ // F2
		"silent-candidate-counts", needlessFailover, when(scenario("all-keepers-paused")),
		all(forgeStandbyHeartbeats, eraseProbes),
	},
	{"probes-ignored", needlessFailover, when(scenario("silent-master-loses-standbys")), eraseProbes}, // F1, F2
	{ // F1, F2
		"locked-out-master-admits", by(invariants.BoundedOutage), when(scenario("store-lost-during-lockout")),
		editProxyInfos(func(info *cluster.ProxyInfo) { info.Probe.Result = cluster.ProbeAdmitted }),
	},
	{
		"only-first-endpoint-used", needlessFailover, when(disturbances("broken-member-link"), allEndpoints),
		all(func(p *world.Process, _ *world.Dependencies) { p.World.Config.OnlyFirstEndpoint = true }, eraseProbes),
	},
	{
		"start-failures-ignored", by(invariants.FastStartFailover), when(scenario("start-fails")),
		editReports(func(state *cluster.PostgresState) { state.StartFailures = 0 }),
	},
	{ // S7
		"new-connections-not-probed", by(invariants.Recovery), when(scenario("postmaster-hangs")),
		wrapInstance(func(i world.Instance) world.Instance { return alwaysAccepting{i} }),
	},

	// Grants.
	{ // L4
		"grant-for-any-route", splitBrain, when(scenario("proxies-on-grants"), asynchronous),
		editPeerMessages(editedConn{response: grantAnything}),
	},
	{ // L5
		"grant-released-by-any-epoch", splitBrain, when(scenario("proxies-on-grants"), asynchronous),
		editPeerMessages(editedConn{request: claimFirstEpoch}),
	},
	{ // L5
		"no-wait-after-start-if-routed", splitBrain, when(scenario("elected-db-routed-early")), backdateStart,
	},
	{"no-wait-after-start", splitBrain, when(scenario("elected-keeper-forgets-grants")), backdateStart},    // L5
	{"no-wait-after-join", splitBrain, when(scenario("new-db-elected-during-lease")), skipWaitWhenElected}, // L5
	{"unauthenticated-grant", splitBrain, when(scenario("impostors-grant")), acceptAnyPeer},                // L4

	// Synchronous replication.
	{ // S8
		"in-sync-without-generation", lostCommit, when(scenario("sync-replication-toggled")),
		forgeForSentinels(claimListedInSync),
	},
	{"in-sync-without-flush", lostCommit, when(scenario("sync-replication-toggled")), editSamples(claimFlushed)}, // K8
	{"no-proof-after-reload", lostCommit, when(scenario("sync-replication-toggled")), assumeWaitingCommit},       // K29
	{"one-checkpoint-after-reload", lostCommit, when(scenario("sync-replication-toggled")), limitCheckpoints(1)}, // K29
	{ // K5, S10
		"placeholder-omitted", unreplicated, when(profile(world.Crashes), synchronous),
		omitPlaceholder(func(conf.Config) bool { return true }),
	},
	{ // K5: as in 0.17
		"sync-list-after-promotion", unreplicated, when(profile(world.Crashes), synchronous),
		omitPlaceholder(func(config conf.Config) bool { return config.Recovery != nil }),
	},
	{ // K10
		"users-admitted-after-crash", by(invariants.InSyncHasCommits, invariants.ReadDurability),
		when(profile(world.Mixed), synchronous), admitUsers,
	},
	{
		"stalled-standby-stays-listed", by(invariants.BoundedOutage), when(scenario("sync-standby-stalls")),
		editReports(func(state *cluster.PostgresState) { state.Stages = nil }),
	},
	{
		"slow-standby-counts-as-steady", by(invariants.StableSyncList), when(scenario("standbys-slow")),
		editReports(func(state *cluster.PostgresState) {
			state.Stages = slices.DeleteFunc(state.Stages, func(s cluster.Stage) bool { return s.State == cluster.Resumed })
		}),
	},
	{
		"waiting-commits-unreported", by(invariants.HonestStatus), when(scenario("master-wal-hangs")),
		editSamples(func(sample *postgresql.Sample) { sample.AwaitsDisk = false }),
	},
	{
		"progress-ignored", needlessFailover, when(scenario("promotion-is-slow")),
		editKeeperInfos(func(info *cluster.KeeperInfo) { info.Progress = 0 }),
	},
	{ // K21
		"paused-replay-ignored", by(invariants.BoundedOutage), when(scenario("replay-is-paused")),
		editSamples(func(sample *postgresql.Sample) { sample.ReplayWait = "" }),
	},

	// WAL and timelines.
	{ // K14
		"disk-rollback-undetected", append(by(invariants.NoDataDestroyed), lostCommit...),
		when(scenario("standby-disk-rolled-back")), all(assumeWALComplete, hideReplayRegression),
	},
	{ // K14, S9
		"partial-record-counts", by(invariants.Recovery),
		when(scenario("master-dies-within-record")), editSamples(claimReplayed),
	},
	{"old-data-always-deleted", destroyedData, when(profile(world.Partitions), asynchronous), hideAsideCommits}, // K9
	{ // K7
		"timeline-creator-ignored", destroyedData, when(scenario("promotion-never-reported"), rewind),
		all(hideOtherTimelineCreators, hideForkedMarks()),
	},
	{ // S11
		"promotion-before-route-ignored", lostCommit, when(scenario("promoted-standby-dies-before-route")),
		forgeForSentinels(hidePromotions),
	},
	{ // K7
		"pending-timeline-ignored", destroyedData, when(scenario("promotion-completes-late")),
		hideSoleTimelineCreator,
	},
	{ // K17
		"standby-ahead-ignored", by(invariants.CatchUp), when(scenario("standby-ahead"), noRewind),
		editPeers(func(peer *postgresql.PeerState) { peer.Position = 0 }),
	},
	{ // K17
		"peer-position-assumed-final", by(invariants.CatchUp), when(scenario("standby-ahead-keeps-streaming"), noRewind),
		editPeers(func(peer *postgresql.PeerState) { peer.Upstream = "" }),
	},
	{ // K17
		"peer-history-unchecked", destroyedData, when(scenario("standby-ahead-diverged")),
		wrapInstance(func(i world.Instance) world.Instance { return alwaysPrefix{i} }),
	},
	{ // K17
		"stalled-fetch-undetected", by(invariants.CatchUp), when(scenario("standby-ahead-sends-nothing"), noRewind),
		editSamples(func(sample *postgresql.Sample) { sample.AwaitsWAL = false }),
	},
	{"standby-cluster-promoted", by(invariants.StandbyCluster), when(standbyCluster), treatMasterAsPrimary},

	// Switchover.
	{ // W1
		"rollback-without-read", by(invariants.PromotionAfterRead, invariants.Fencing),
		when(profile(world.Transitions)), forgetSwitchover,
	},
	{ // W1
		"no-rollback-without-leader", by(invariants.SwitchoverRollback), when(scenario("sentinels-die-in-switchover")),
		rememberSwitchover,
	},
	{ // like pg_ctl; the master may be down for so long that it is replaced
		"shutdown-waits-for-all-standbys", by(invariants.SwitchoverIgnoresLag, invariants.NoNeedlessFailover),
		when(scenario("switchover-with-frozen-standby")),
		wrapInstance(func(i world.Instance) world.Instance { return plainShutdown{i} }),
	},
	{ // W4
		"switchover-before-catch-up", lostCommit, when(profile(world.Transitions), asynchronous),
		all(editReports(func(state *cluster.PostgresState) { state.ReplayPos = 1 << 60 }), forgeForSentinels(claimStopped)),
	},
	{ // S6
		"shutdown-assumed-complete", slices.Concat(splitBrain, lostCommit), when(scenario("proxy-paused-in-failover")),
		forgeForSentinels(claimStopped),
	},

	// Maintenance.
	{ // S18
		"pause-ignored", by(invariants.NoElectionInPause), when(profile(world.Crashes), fault(faults.ClusterPause)),
		hideRecords(store.ExtPause),
	},
	{ // S18
		"health-not-reset-on-resume", needlessFailover, when(scenario("postgres-killed-during-pause")), keepHealthOnResume,
	},
	{ // S19
		"last-standby-reinitialized", by(invariants.ReinitKeepsStandby),
		when(profile(world.Crashes), twoKeepers, fault(faults.Reinit)), allowReinitOfLast,
	},
}

func by(ids ...invariants.ID) []invariants.ID { return ids }

func when(conditions ...Condition) []Condition { return conditions }

func all(injections ...Injection) Injection {
	return func(p *world.Process, deps *world.Dependencies) {
		for _, inject := range injections {
			inject(p, deps)
		}
	}
}

func scenario(name string) Condition {
	return func(c *world.Config) error { return scenarios.Select(c, name) }
}

func disturbances(only string) Condition {
	return func(c *world.Config) error { return scenarios.ConfigureDisturbances(c, only) }
}

func fault(name string) Condition {
	return func(c *world.Config) error { return faults.Enable(c, name) }
}

func profile(p world.Profile) Condition { return set(func(c *world.Config) { c.Profile = p }) }

func set(edit func(*world.Config)) Condition {
	return func(c *world.Config) error {
		edit(c)
		return nil
	}
}

// The other conditions. withoutGrants keeps the keepers' wait for their grants from hiding a bug of the fence.
var (
	asynchronous     = set((*world.Config).UseAsynchronous)
	synchronous      = set(func(c *world.Config) { c.UseSynchronous(1, 1) })
	twoKeepers       = set(func(c *world.Config) { c.Keepers = 2 })
	allEndpoints     = set(func(c *world.Config) { c.StoreEndpoints = world.StoreMembers })
	rewind           = set(func(c *world.Config) { c.Spec.UsePgrewind = new(true) })
	noRewind         = set(func(c *world.Config) { c.Spec.UsePgrewind = new(false) })
	standbyCluster   = set(func(c *world.Config) { c.Profile, c.StandbyCluster = world.Mixed, true })
	withoutGrants    = set(func(c *world.Config) { c.Spec.LeaseGrants = new(false) })
	legacyProxies    = set(func(c *world.Config) { c.LegacyProxies = true })
	longProxyTimeout = set(func(c *world.Config) { c.Spec.ProxyTimeout = world.SpecDuration(12 * time.Second) })
	shortSilence     = set(func(c *world.Config) { c.Spec.SilenceTimeout = world.SpecDuration(time.Second) })
)

var directClients = when(synchronous, withoutGrants, profile(world.Partitions), fault(faults.DirectClients))

// Configure applies the bug's conditions to a configuration.
func (b Bug) Configure(c *world.Config) error {
	c.RemoveRestrictions()
	c.UseShortIntervals()
	c.StandbyCluster = false
	for _, condition := range b.Conditions {
		if err := condition(c); err != nil {
			return err
		}
	}
	return nil
}

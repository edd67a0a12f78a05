package leasemodel

// keeperCount is the number of keepers. Keeper 0 is the first master.
const keeperCount = 3

// keeperNames has the letter of each keeper in traces.
const keeperNames = "MSB"

type (
	// revision is an index into the history of the cluster data.
	revision uint8
	// ticks is a remaining time.
	ticks uint8
	// keeperSet has one bit for each keeper.
	keeperSet uint8
)

func (t ticks) next() ticks { return max(t, 1) - 1 }

func (s keeperSet) has(k int) bool { return s&only(k) != 0 }

func only(k int) keeperSet { return 1 << k }

// clusterData is one revision of the cluster data.
type clusterData struct {
	master     int
	routed     bool
	dbs        keeperSet             // the keepers that have a DB
	added      [keeperCount]revision // the revision that added each DB
	election   revision              // the revision that elected the master
	switchover bool                  // that election ended a switchover
	generation revision              // of the route; a restore sets it back
	// epoch is the revision that last changed the generation. It stands for the counter that the
	// proxy increments whenever it applies another generation, so it never decreases.
	epoch revision
}

// history is the sequence of all writes of the cluster data.
type history []clusterData

func (h history) last() revision { return revision(len(h) - 1) }

type keeper struct {
	view    revision // the newest cluster data that it knows
	primary bool
	joined  bool // its DB has data and may be elected
	// shutDown reports that a switchover has stopped its primary, and that it has not been promoted since.
	shutDown bool
	legacy   bool     // it runs 0.17
	granted  revision // the epoch of its unexpired grant
}

type proxy struct {
	view  revision
	lease ticks

	// The grant request in progress.
	request ticks
	grants  keeperSet

	// The check in progress.
	check       ticks
	checkLength ticks // the length of the lease that it publishes
	checkCalls  uint8 // how many of its two store calls have completed

	// Its info in the store.
	publishedGeneration revision
	publishedEpoch      revision
}

// processes is the state of all processes, apart from their waits.
type processes struct {
	keepers  [keeperCount]keeper
	proxy    proxy
	promoted revision // the latest election that a keeper has carried out
}

// waits are the timers that only forbid steps.
type waits struct {
	grant    [keeperCount]ticks // until the keeper's grant expires (L5)
	startup  [keeperCount]ticks // since the keeper started or its DB joined (L5)
	sentinel ticks              // until the proxy's last check expires (L1)
}

// atMost reports whether no wait of w is longer than that of other.
func (w waits) atMost(other waits) bool {
	for k := range keeperCount {
		if w.startup[k] > other.startup[k] || w.grant[k] > max(other.grant[k], other.startup[k]) {
			return false
		}
	}
	return w.sentinel <= other.sentinel
}

type state struct {
	processes
	waits waits
}

// safe is the invariant.
func (s state) safe(h history) bool {
	target := h[s.proxy.view].master
	return s.proxy.lease == 0 || target == h[s.promoted].master || s.keepers[target].shutDown
}

// config bounds a search and selects its faults.
type config struct {
	dbs    keeperSet // at the start
	writes int       // of the cluster data
	lease  ticks     // the length of a grant, and of a short check

	// drift makes each of the proxy's leases last one tick longer than it believes, which is the
	// worst case of different clock rates. All waits then include a margin of one tick (C2).
	drift bool
	// longChecks lets each check choose between the short lease and one that is a tick longer, as
	// when the proxy falls back to proxyTimeout.
	longChecks bool
	// restores lets the store return to any earlier revision since the last election.
	restores bool
	// legacyKeepers lets any keeper restart as 0.17, which neither grants nor waits.
	legacyKeepers bool
	// legacySentinel makes a sentinel of 0.17 the leader. It elects without fencing or waiting, which
	// checks have never been safe against, so only grants renew the lease.
	legacySentinel bool
	// switchovers lets the sentinel shut the master down and elect a keeper, without waiting for the proxy.
	switchovers bool
	// grantsOnly omits checks, to make a search smaller.
	grantsOnly bool

	bug bug
}

// held returns how long the proxy really keeps a lease of the given length.
func (c config) held(length ticks) ticks {
	if c.drift {
		return length + 1
	}
	return length
}

// awaited returns how long other processes wait for a lease of the given length.
func (c config) awaited(length ticks) ticks {
	if c.drift && c.bug != noMargin {
		return length + 1
	}
	return length
}

// bug is a deliberate violation of one rule. The search must find a counterexample for each.
type bug string

const (
	readBeforeWrite     bug = "L1: a check reads before it writes"
	sentinelDoesNotWait bug = "L1: the sentinel doesn't wait for the proxy"
	noMargin            bug = "L1: waits have no margin for clock rates"
	longLeaseKept       bug = "L1: a short check keeps the previous, longer lease"

	majoritySuffices        bug = "L3: a majority of the keepers suffices"
	masterNotAsked          bug = "L3: the master's keeper isn't asked"
	leaseFromResponse       bug = "L3: the lease counts from the response"
	staleGrants             bug = "L3: grants of an earlier request count"
	leaseOutlivesGeneration bug = "L3: the lease outlives its generation"

	grantForAnyRoute bug = "L4: a keeper grants for any route"
	grantForAnyDBs   bug = "L4: a keeper grants although the request omits a DB"
	grantBeforeRead  bug = "L4: a restarted keeper grants before it has read the store"
	primaryGrants    bug = "L4: a former master grants while it is a primary"

	grantIgnored        bug = "L5: a keeper promotes despite its grant"
	silenceReleases     bug = "L5: the expiry of the proxy's check releases grants"
	fenceReleasesAll    bug = "L5: a published fence releases grants for later epochs"
	releaseByGeneration bug = "L5: grants are released by generation instead of epoch"

	ownGrantIgnored           bug = "L5: the master's keeper ignores grants for its own DB"
	switchoverWithoutShutdown bug = "L5: a switchover skips the waits although the old master runs"

	noWaitAfterStart bug = "L5: no wait after a keeper's start"
	noWaitAfterJoin  bug = "L5: no wait after a DB has joined"
	joinWithoutSlot  bug = "L5: a DB joins before the master's keeper knows it"
	legacyNotAwaited bug = "L5: the sentinel doesn't wait on behalf of a keeper of 0.17"

	forgedGrant bug = "L4: another server grants in a keeper's name"
)

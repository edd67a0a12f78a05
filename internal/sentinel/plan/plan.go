// Package plan makes the leading sentinel's decisions: from the content of the store and the evidence of the failure
// detector, it derives the next cluster data. It is pure. The caller reads the store and the clocks, and writes the
// result.
//
// Start with [Next], which lists the steps of a pass in their order. The steps apply what the packages detector, judge,
// election, syncrep and switchover decide. This package itself decides about the proxies' route and their fence, the
// number of standbys, the order of restarts, and the initialization of a cluster.
package plan

import (
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/judge"
)

// Input is the input of a pass.
type Input struct {
	cluster.View
	Now mono.Time
	// Wall is Now on the wall clock. It is used for records and schedules, never for timeouts.
	Wall         time.Time
	StoreTimeout time.Duration
	// MaxDataSize is the store's room for the cluster data, in bytes; 0 for no limit.
	MaxDataSize int `json:",omitempty"`
	// NewLeader is true if this sentinel has written nothing since it became the leader. The stored
	// positions and times may then be as old as the previous leader's last write.
	NewLeader bool

	NewUID func() string `json:"-"`
	// Pick returns a random number in [0, n).
	Pick func(n int) int `json:"-"`
}

// Decision is the result of a pass.
type Decision struct {
	// Data is the cluster data to write, or nil if there is nothing to write.
	Data *cluster.ClusterData
	// Records must be written in the same transaction as Data. They are unset if Data is nil.
	Records cluster.Records
	// Events describe the write. They are true only if it succeeds.
	Events []event.Event
	// Waiting says what is not done yet, and why.
	Waiting []event.Event
	// Wake is when to decide again even if nothing changes, or zero for never.
	Wake mono.Time
}

// Validated returns d if its cluster data is valid. Otherwise it returns a decision that only reports
// the error, because no sentinel could repair invalid data in the store.
func (d Decision) Validated() Decision {
	if d.Data == nil {
		return d
	}
	err := d.Data.Validate()
	if err == nil {
		return d
	}

	invalid := event.Event{Code: event.InvalidDecision, Why: err.Error()}
	return Decision{Wake: d.Wake, Waiting: append(slices.Clone(d.Waiting), invalid)}
}

// Urgent reports whether clients wait for d, which was decided on v: it changes the route, the master or its
// synchronous standbys, advances a switchover that has fenced the proxies, or lets the master start.
func Urgent(v cluster.View, d Decision) bool {
	if d.Data == nil || v.Data.Master() == nil || d.Data.Master() == nil {
		return false
	}

	before, after := v.Data.Master(), d.Data.Master()
	switch {
	case before.UID != after.UID, v.Data.RoutedDB() != d.Data.RoutedDB(): // an election, a fence or its end
		return true
	case v.Data.IsFenced() && !equalJSON(v.Switchover, d.Records.Switchover):
		return true
	case letsMasterStart(v, d):
		return true
	}
	return !cluster.SameSet(before.Spec.SynchronousStandbys, after.Spec.SynchronousStandbys)
}

// letsMasterStart reports whether d records a new process of the master's keeper while the master is down, as after a
// power cut. The keeper starts PostgreSQL only after that (protocol.md K3). No client waits for the record of a process
// that has adopted a running instance.
func letsMasterStart(v cluster.View, d Decision) bool {
	uid := d.Data.Master().Spec.KeeperUID
	before, after := v.Data.Keepers[uid], d.Data.Keepers[uid]
	isNewProcess := before != nil && after != nil && before.Status.BootUUID != after.Status.BootUUID

	report := v.Keepers[uid].PostgresState
	return isNewProcess && (report == nil || !report.Healthy)
}

// Next decides the next step. It doesn't modify its arguments. in.Data must be valid, and state must
// have observed in.View.
func Next(in Input, state detector.State) Decision {
	d := newDraft(in, state)
	recordKeepers(d)
	recordDBs(d)

	if overrides := d.data.Cluster.Spec.Overrides(); len(overrides) > 0 {
		why := strings.Join(overrides, "; ")
		d.wait(event.Event{Level: event.Warning, Message: "cluster spec has invalid values", Why: why})
	}
	reportRefusals(d)
	if storeContradicted(d) {
		return freeze(d)
	}
	recordOutageEnd(d)
	recordLogicalSlots(d)
	recordUnarchivedWAL(d)

	switch phase := d.data.Cluster.Status.Phase; {
	case phase == cluster.Initializing:
		initialize(d)
	case phase != cluster.Normal:
		d.wait(event.Event{Code: event.InconsistentClusterData, Why: "unknown cluster phase " + string(phase)})
	case in.Pause != nil:
		reconcilePaused(d)
	default:
		reconcile(d)
	}

	return finish(d)
}

// reconcile moves an initialized cluster one step towards its spec. A change of the master takes
// precedence over everything else.
func reconcile(d *draft) {
	removeDeadKeepers(d)
	if d.data.Master() == nil {
		const why = "it names a master db that it doesn't contain"
		d.wait(event.Event{Code: event.InconsistentClusterData, DB: d.data.Cluster.Status.Master, Why: why})
		return
	}
	if advanceUpgrade(d) {
		return
	}

	j, verdict := assess(d)
	c := j.Cluster
	if advanceSwitchover(d, j, verdict) {
		clearForceFailExceptOf(d, c.Master.DB)
		return
	}

	if verdict.Failure != "" {
		wasRouted := c.Routed()
		failOver(d, j, verdict)
		// If the failover has to wait, PostgreSQL may still serve, and a new proxy must be enabled. That is left to the next
		// pass if this one has restored the route, because one write changes the route only once.
		if wasRouted && d.data.IsMasterRouted() {
			updateEnabledProxies(d)
		}
		clearForceFailExceptOf(d, c.Master.DB)
		return
	}

	if verdict.Tolerated != "" {
		d.wait(c.Master.Notice(event.Warning, string(verdict.WhyTolerated), string(verdict.Tolerated)))
	}
	maintain(d, c)
	clearForceFail(d)
}

// assess records the WAL positions, judges the master, and reports the problems that no step resolves.
func assess(d *draft) (*judge.Judge, judge.Verdict) {
	recordWALProgress(d)
	reportProxyProblems(d)

	j := judge.New(d.members())
	verdict := feasibleVerdict(d, j)
	if verdict.Failure == "" && j.Master.ConvergenceTimedOut {
		d.wait(j.Master.Event(event.MasterNotConverged, ""))
	}
	return j, verdict
}

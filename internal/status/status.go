// Package status describes a cluster from one read of the store: the role and state of each process, which keeper
// would take over if the master died now, and each problem with its remedy.
//
// The package is pure; package live reads its input. It detects no failures and ranks no candidates. Instead it shows
// the verdicts of the leading sentinel, which also say whether clients are served (protocol.md F4).
//
// Start with Build, which returns the Status of "stolonctl status". Its parts come from these files:
//
//   - verdicts.go decides whether the leader's verdicts are current.
//   - keeper.go, process.go and failover.go describe the processes, and what would happen if the master failed.
//   - problems.go has the table of checks and the table of suppressions. The checks are in problems_*.go, and the
//     actions that they suggest are in remedy.go.
//   - summary.go computes the condition and the summary, which are the first line of "stolonctl status".
//
// Examine (doctor.go) adds the checks of "stolonctl doctor" to a Status. The Render functions (render_*.go) format the
// results for terminals, and escape control sequences in text from the store.
package status

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Input is what a Status is built from.
type Input struct {
	cluster.View // Data must not be nil

	ClusterName string
	Sentinels   map[string]cluster.SentinelInfo
	Leader      string   // UID of the leading sentinel; "" if there is none
	StrayKeys   []string // keys in the leader election that have no lease
	History     cluster.History

	Now time.Time
	// SinceLastWrite is how long the caller has watched the store without seeing a write. It is 0 if
	// the caller has read the store only once.
	SinceLastWrite time.Duration
	// SinceHeartbeat is the same for the info of each keeper and proxy. It may be nil.
	SinceHeartbeat map[Process]time.Duration
}

// Status is the state of a cluster at one moment. doc/reference/status.md documents its JSON.
type Status struct {
	Cluster   string    `json:"cluster"`
	Time      time.Time `json:"time"`
	Condition Condition `json:"condition"`
	Summary   string    `json:"summary"`
	// Outage says why no client is served, unless the cluster is being initialized or upgraded.
	Outage cluster.Outage `json:"outage,omitempty"`
	Master string         `json:"master,omitempty"` // keeper UID
	// Switchover is the phase of the switchover in progress.
	Switchover cluster.SwitchoverPhase `json:"switchover,omitempty"`
	// StandbyCluster reports that the master is itself a standby of an external primary.
	StandbyCluster bool          `json:"standbyCluster,omitempty"`
	DirectClients  DirectClients `json:"directClients,omitempty"`
	// Upstream is nil unless this is a standby cluster.
	Upstream *Upstream `json:"upstream,omitempty"`
	// Token is the token with which the other site is promoted, after this cluster was demoted.
	Token       string                       `json:"token,omitempty"`
	Paused      *cluster.Pause               `json:"paused,omitempty"`
	Scheduled   *cluster.ScheduledSwitchover `json:"scheduledSwitchover,omitempty"`
	Cooldowns   Cooldowns                    `json:"cooldowns,omitempty"`
	Upgrade     string                       `json:"upgrade,omitempty"` // see UpgradeNote
	Keepers     []Keeper                     `json:"keepers"`
	Sentinels   []Sentinel                   `json:"sentinels"`
	Proxies     []Proxy                      `json:"proxies"`
	Failover    Failover                     `json:"failover"`
	RetainedWAL []RetainedWAL                `json:"retainedWal,omitempty"`
	Problems    []event.Problem              `json:"problems"`
	Verdicts    Verdicts                     `json:"verdicts,omitempty"`

	// MayLackWrites is true if every heartbeat seems late, but the caller has not watched the store for long enough to
	// know whether the cause is its own clock.
	MayLackWrites bool `json:"-"`
	// MayBeSilent has the processes whose heartbeats seem much older than those of others, but that the caller has not
	// watched for long enough to know whether the cause is a clock.
	MayBeSilent []Process `json:"-"`
}

// Condition summarizes the state of a cluster in one word.
type Condition string

// The conditions of a cluster.
const (
	Healthy     Condition = "healthy"
	Impaired    Condition = "impaired"    // clients are served, but there is a problem
	Interrupted Condition = "interrupted" // clients are not served, and the cluster is expected to recover
	Down        Condition = "down"        // clients are not served until an operator acts
	Unknown     Condition = "unknown"     // the processes that could serve clients don't report
)

// Health is a coarse rating of a state, from which renderers choose a color.
type Health string

// The ratings.
const (
	Good     Health = "good"
	Degraded Health = "degraded"
	Bad      Health = "bad"
)

// Health rates the condition.
func (c Condition) Health() Health {
	switch c {
	case Healthy:
		return Good
	case Down:
		return Bad
	}
	return Degraded
}

// Build returns the status for a cluster whose data has passed cluster.ClusterData.Validate. Each step uses the parts
// of the status that the earlier steps have filled in.
func Build(in Input) Status {
	b := newBuilder(in)
	st := &b.status

	st.DirectClients = b.directClients()
	st.Failover = b.failover()
	st.Failover.Text += b.describeDirectClients()
	st.Upstream = b.upstream()
	st.RetainedWAL = b.retainedWAL()
	st.Problems = findProblems(b)
	st.Condition, st.Summary = summarize(b)
	if st.Condition == Unknown {
		st.Outage = cluster.NoOutage
	}

	switch u := in.Data.Upgrade(); {
	case b.situation == upgrading && u.HoldsMaster():
		const why = "the master is not replaced during this phase of an upgrade"
		st.Failover = Failover{Impossible: true, Why: why, Text: Sentence(why), Synchronous: st.Failover.Synchronous}
	case (normal | initializing).includes(b.situation) && u != nil:
		st.Upgrade = UpgradeNote(in.Data)
	}
	return *st
}

// BuildInvalid returns the status for a cluster whose data no process can use. why says what is wrong with the data.
func BuildInvalid(in Input, why string) Status {
	b := &builder{Input: in, settings: in.Data.Cluster.Spec.Settings(), situation: dataInvalid, status: emptyStatus(in)}
	st := &b.status

	st.Problems = append(findProblems(b), event.NewProblem(event.ClusterDataInvalid, why))
	st.Condition, st.Summary = summarize(b)
	return *st
}

// emptyStatus returns a status whose lists are [] rather than null in JSON.
func emptyStatus(in Input) Status {
	return Status{
		Cluster:   in.ClusterName,
		Time:      in.Now.UTC().Truncate(time.Millisecond),
		Keepers:   []Keeper{},
		Sentinels: []Sentinel{},
		Proxies:   []Proxy{},
		Problems:  []event.Problem{},
	}
}

// masterKeeper returns the keeper of the elected master, and false if there is none.
func (st Status) masterKeeper() (Keeper, bool) {
	k := st.Keeper(st.Master)
	return k, k.Role == Master
}

// Keeper returns the keeper with that UID, or the zero value.
func (st Status) Keeper(uid string) Keeper {
	if i := slices.IndexFunc(st.Keepers, func(k Keeper) bool { return k.UID == uid }); i >= 0 {
		return st.Keepers[i]
	}
	return Keeper{}
}

// presentKeepers returns the keepers that report, including spares.
func (st Status) presentKeepers() []Keeper {
	return slices.DeleteFunc(slices.Clone(st.Keepers), Keeper.IsAbsent)
}

// builder holds the input of Build, the values derived from it, and the status so far.
type builder struct {
	Input
	settings  cluster.Settings
	master    *cluster.DB      // nil if there is none
	verdicts  cluster.Verdicts // see readVerdicts
	situation situation
	status    Status
}

// newBuilder returns a builder whose report describes the processes, but has no conclusions yet.
func newBuilder(in Input) *builder {
	b := &builder{
		Input:    in,
		settings: in.Data.Cluster.Spec.Settings(),
		master:   in.Data.Master(),
		status:   emptyStatus(in),
	}

	b.readVerdicts()
	b.situation = b.classify()

	st := &b.status
	st.Outage = b.verdicts.Outage
	if in.Switchover != nil {
		st.Switchover = in.Switchover.Phase
	}
	st.MayLackWrites = b.isOverdue(b.newestHeartbeatAge()) && st.Verdicts != Unpublishable
	if b.master != nil {
		st.Master = b.master.Spec.KeeperUID
		st.StandbyCluster = b.master.Spec.Role == cluster.RoleStandby
	}
	st.Token = cluster.Printable(in.Data.UnusedToken())
	st.Paused, st.Scheduled = in.Pause, in.Scheduled
	st.Cooldowns = cooldownsOf(in.Data.Cluster.Status, st.Time)

	for _, uid := range cluster.SortedKeys(in.Data.Keepers) {
		st.Keepers = append(st.Keepers, b.keeper(uid))
	}
	for _, uid := range cluster.SortedKeys(in.Sentinels) {
		st.Sentinels = append(st.Sentinels, b.sentinel(uid))
	}
	for _, uid := range cluster.SortedKeys(in.Proxies) {
		st.Proxies = append(st.Proxies, b.proxy(in.Proxies[uid]))
	}
	return b
}

// A situation decides which problems are looked for, and how the cluster is summarized. A cluster is in exactly one
// situation. The values are bits, so that the tables in problems.go can name sets of them.
type situation uint8

const (
	normal             situation = 1 << iota // none of the following
	initializing                             // the cluster has not had its first master
	upgrading                                // an upgrade has stopped the master on purpose
	storeWithoutWrites                       // no process writes to the store, so all heartbeats are outdated
	dataInvalid                              // no process can use the cluster data

	always = normal | initializing | upgrading | storeWithoutWrites | dataInvalid
)

// includes reports whether the set s contains the situation.
func (s situation) includes(one situation) bool { return s&one != 0 }

// classify returns the situation of a cluster whose data is valid.
func (b *builder) classify() situation {
	switch {
	case b.status.Verdicts == Unpublishable, b.allHeartbeatsExpired():
		return storeWithoutWrites
	case b.isInterruptedByUpgrade():
		return upgrading
	case !b.isInitialized():
		return initializing
	}
	return normal
}

// isInitialized reports whether the cluster has had its first master.
func (b *builder) isInitialized() bool {
	return b.master != nil && b.Data.Cluster.Status.Phase == cluster.Normal
}

// Package status derives the state of a cluster from one read of the store: the role and state of each
// process, what would happen if the master died now, and each problem with its remedy. It is pure.
// The failover forecast runs the sentinel's own decision code, so the two can't disagree.
//
// Start with Build, which returns the Report of "stolonctl status". Examine adds the checks of
// "stolonctl doctor". Both describe what they find as an event.Problem. Package loader reads the input,
// and packages text and web render the result.
package status

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Input is what a Report is built from.
type Input struct {
	cluster.View // Data must not be nil

	ClusterName string
	Sentinels   map[string]cluster.SentinelInfo
	Leader      string   // UID of the leading sentinel; "" if there is none
	StrayKeys   []string // keys in the leader election that have no lease
	History     cluster.History
	// Revisions has the store revision at which each process last published its info.
	Revisions map[Process]int64

	Now          time.Time
	StoreTimeout time.Duration
	// SinceLastWrite is how long the caller has watched the store without seeing a write. It is 0 if
	// the caller has read the store only once.
	SinceLastWrite time.Duration
	// SinceRecovery is the time since the end of a store outage that the caller has seen, or 0.
	SinceRecovery time.Duration
}

// Report is the state of a cluster at one moment. doc/operations/status.md documents its JSON.
type Report struct {
	Cluster   string    `json:"cluster"`
	Time      time.Time `json:"time"`
	Condition Condition `json:"condition"`
	Summary   string    `json:"summary"`
	Master    string    `json:"master,omitempty"` // keeper UID
	// StandbyCluster reports that the master is itself a standby of an external primary.
	StandbyCluster bool            `json:"standbyCluster,omitempty"`
	Paused         *Pause          `json:"paused,omitempty"`
	Scheduled      *Scheduled      `json:"scheduledSwitchover,omitempty"`
	Keepers        []Keeper        `json:"keepers"`
	Sentinels      []Sentinel      `json:"sentinels"`
	Proxies        []Proxy         `json:"proxies"`
	Failover       Failover        `json:"ifMasterDied"`
	Problems       []event.Problem `json:"problems"`
	// ClockOffset is how far the caller's clock is ahead of the cluster's, or 0 if they agree within a
	// few seconds. All times in the report are corrected for it.
	ClockOffset Seconds `json:"clockOffsetSeconds,omitempty"`

	// Situation is Summary without its ages. It changes with the state of the cluster, but not with time.
	Situation string `json:"-"`
}

// Condition summarizes the state of a cluster in one word.
type Condition string

// The conditions of a cluster.
const (
	Healthy     Condition = "healthy"
	Impaired    Condition = "impaired"    // clients are served, but there is a problem
	Interrupted Condition = "interrupted" // clients wait, and the cluster will recover by itself
	Down        Condition = "down"        // clients are not served until an operator acts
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

// Scheduled is a switchover that an operator has scheduled.
type Scheduled struct {
	At time.Time `json:"at"`
	To string    `json:"to,omitempty"` // keeper UID; "" for the best standby
	By string    `json:"by"`
}

// Build returns the report for a cluster whose data has passed cluster.ClusterData.Validate.
func Build(in Input) Report {
	b := newBuilder(in)
	rep := &b.report

	var describe func(ageFormatter) (Condition, string)
	switch silence, silent := b.storeSilence(); {
	case b.storeJustRecovered():
		rep.Failover = failoverAfterStoreRecovery()
		rep.Problems = append(rep.Problems, recordedProblems(b.Input)...)
		describe = func(ageFormatter) (Condition, string) { return summarizeStoreRecovery(b) }
	case silent:
		rep.Failover = failoverWithoutWrites()
		rep.Problems = append([]event.Problem{noStoreWrites(silence)}, recordedProblems(b.Input)...)
		describe = func(age ageFormatter) (Condition, string) { return summarizeStoreSilence(b, silence, age) }
	default:
		rep.Failover = b.forecast()
		rep.Problems = append(rep.Problems, findProblems(b)...)
		describe = func(age ageFormatter) (Condition, string) { return summarize(b, age) }
	}

	rep.Condition, rep.Summary = describe(FormatDuration)
	_, rep.Situation = describe(func(time.Duration) string { return "" })
	return *rep
}

// BuildInvalid returns the report for a cluster whose data no process can use.
func BuildInvalid(in Input, why string) Report {
	rep := emptyReport(in)
	rep.Condition = Down
	rep.Summary = "The cluster data is invalid. Every process ignores it and continues as before."
	rep.Situation = rep.Summary
	rep.Problems = append(recordedProblems(in), event.NewProblem(event.ClusterDataInvalid, why))
	return rep
}

// emptyReport returns a report whose lists are [] rather than null in JSON.
func emptyReport(in Input) Report {
	return Report{
		Cluster:   in.ClusterName,
		Time:      in.Now.UTC().Truncate(time.Millisecond),
		Keepers:   []Keeper{},
		Sentinels: []Sentinel{},
		Proxies:   []Proxy{},
		Problems:  []event.Problem{},
	}
}

// masterKeeper returns the keeper of the elected master, and false if there is none.
func (rep Report) masterKeeper() (Keeper, bool) {
	i := slices.IndexFunc(rep.Keepers, func(k Keeper) bool { return k.Role == Master })
	if i < 0 {
		return Keeper{}, false
	}
	return rep.Keepers[i], true
}

// presentKeepers returns the keepers that report, including spares.
func (rep Report) presentKeepers() []Keeper {
	return slices.DeleteFunc(slices.Clone(rep.Keepers), Keeper.IsAbsent)
}

// builder holds the input of Build, the values derived from it, and the report so far.
type builder struct {
	Input
	settings cluster.Settings
	master   *cluster.DB               // nil if there is none
	ages     map[Process]time.Duration // since the last publication, if that is known
	report   Report
}

// newBuilder returns a builder whose report describes the processes, but has no conclusions yet.
func newBuilder(in Input) *builder {
	offset := clockOffset(in)
	in.Now = in.Now.Add(-offset)
	b := &builder{
		Input:    in,
		settings: in.Data.Cluster.Spec.Settings(),
		master:   in.Data.Master(),
		ages:     publicationAges(in),
		report:   emptyReport(in),
	}

	rep := &b.report
	rep.ClockOffset = Seconds(offset)
	if b.master != nil {
		rep.Master = b.master.Spec.KeeperUID
		rep.StandbyCluster = b.master.Spec.Role == cluster.RoleStandby
	}
	if p := in.Pause; p != nil {
		rep.Paused = &Pause{Since: p.Since, Until: p.Until, By: p.By}
	}
	if s := in.Scheduled; s != nil {
		rep.Scheduled = &Scheduled{At: s.At, To: s.Target, By: s.By}
	}

	for _, uid := range cluster.SortedKeys(in.Data.Keepers) {
		rep.Keepers = append(rep.Keepers, b.keeper(uid))
	}
	for _, uid := range cluster.SortedKeys(in.Sentinels) {
		rep.Sentinels = append(rep.Sentinels, b.sentinel(uid))
	}
	for _, uid := range cluster.SortedKeys(in.Proxies) {
		rep.Proxies = append(rep.Proxies, b.proxy(in.Proxies[uid]))
	}
	return b
}

// isInitialized reports whether the cluster has had its first master.
func (b *builder) isInitialized() bool {
	return b.master != nil && b.Data.Cluster.Status.Phase == cluster.Normal
}

// Package report describes the state of a cluster, from one read of the store: the role of each
// process, what would happen if the master died now, and each problem with the next command. It
// is pure. Which keeper could become master it asks internal/sentinel/plan, so it can't
// disagree with the sentinels.
//
// Start with Of. table.go makes the text for terminals. Programs get the Report itself.
package report

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
)

// In is the input of a report.
type In struct {
	plan.View // Data must not be nil and must have passed cluster.ClusterData.Check
	Name      string
	Sentinels map[string]cluster.SentinelInfo
	Leader    string   // the leading sentinel, "" for none
	Strays    []string // see store.State
	Written   map[Process]int64
	Now       time.Time
	// Quiet is how long the reader has been waiting for a write of any process, by its own clock;
	// 0 if it has read the store only once.
	Quiet time.Duration
	// Back is how long the store has been answering and accepting writes again, if the reader has
	// seen an outage; 0 if it has seen none.
	Back         time.Duration
	History      cluster.History
	StoreTimeout time.Duration
}

// Process identifies a process that publishes an info. In.Written has the info's revision.
type Process struct {
	Kind Kind
	UID  string
}

// Kind is the kind of a process.
type Kind string

const (
	KeeperKind   Kind = "keeper"
	SentinelKind Kind = "sentinel"
	ProxyKind    Kind = "proxy"
)

// Report is the state of a cluster at one moment. doc/status.md documents its JSON.
type Report struct {
	Cluster   string     `json:"cluster"`
	Time      time.Time  `json:"time"`
	Condition Condition  `json:"condition"`
	Summary   string     `json:"summary"`
	Master    string     `json:"master,omitempty"` // keeper UID
	Paused    *Pause     `json:"paused,omitempty"`
	Scheduled *Scheduled `json:"scheduledSwitchover,omitempty"`
	Keepers   []Keeper   `json:"keepers"`
	Sentinels []Sentinel `json:"sentinels"`
	Proxies   []Proxy    `json:"proxies"`
	Failover  Failover   `json:"ifMasterDied"`
	Problems  []Problem  `json:"problems"`
	// ClockOffset is by how much the reader's clock is ahead of the cluster's, if that is more
	// than a few seconds. All times in the report are corrected for it.
	ClockOffset Seconds `json:"clockOffsetSeconds,omitempty"`

	supervisors supervisors
}

// Condition summarizes the state of a cluster in a word.
type Condition string

const (
	Healthy     Condition = "healthy"
	Impaired    Condition = "impaired"    // clients are served, and something is wrong
	Interrupted Condition = "interrupted" // clients wait, and this ends by itself
	Down        Condition = "down"        // clients are not served until an operator acts
)

// Sentinel describes a sentinel.
type Sentinel struct {
	UID      string       `json:"uid"`
	State    ProcessState `json:"state"`
	LastSeen *Seconds     `json:"lastSeenSeconds,omitempty"`
}

// Proxy describes a proxy.
type Proxy struct {
	UID        string       `json:"uid"`
	State      ProcessState `json:"state"`
	Generation int64        `json:"generation"`
	Clients    int          `json:"clients"`
	Waiting    int          `json:"waitingClients"`
	LastSeen   *Seconds     `json:"lastSeenSeconds,omitempty"`
}

// ProcessState is the state of a sentinel or a proxy.
type ProcessState string

const (
	Leading     ProcessState = "leading"     // of sentinels
	StandingBy  ProcessState = "standing by" // ready to lead
	Forwarding  ProcessState = "forwarding"  // it forwards clients to the master
	Holding     ProcessState = "holding"     // clients wait for a master, or for the master to answer
	Outdated    ProcessState = "outdated"    // it has not applied the current route yet
	NotEnabled  ProcessState = "not enabled" // no sentinel has allowed it to forward clients yet
	Unreachable ProcessState = "can't reach" // the master refuses its connections, or doesn't answer
	SilentState ProcessState = "silent"      // not heard of for longer than its interval
	Gone        ProcessState = "gone"        // silent for longer than its key lives
)

// Of returns the report for in.
func Of(in In) Report {
	offset := clockOffset(in)
	in.Now = in.Now.Add(-offset)
	r := reader{In: in, set: in.Data.Cluster.Spec.Settings(), master: in.Data.Master()}
	r.ages = ages(in)
	out := Report{Cluster: in.Name, Time: in.Now.UTC().Truncate(time.Millisecond), Keepers: []Keeper{}, Sentinels: []Sentinel{}, Proxies: []Proxy{}, Problems: []Problem{}, ClockOffset: Seconds(offset)}
	out.supervisors = supervisorsOf(in)
	out.Paused, out.Scheduled = r.paused(), r.scheduled()
	if r.master != nil {
		out.Master = r.master.Spec.KeeperUID
	}
	for _, uid := range cluster.SortedKeys(in.Data.Keepers) {
		k := r.keeper(uid)
		k.Location = out.supervisors.resolve(KeeperKind, uid, k.Address)
		k.detailTold = r.tellsDetail(k)
		out.Keepers = append(out.Keepers, k)
	}
	for _, uid := range cluster.SortedKeys(in.Sentinels) {
		out.Sentinels = append(out.Sentinels, r.sentinel(uid))
	}
	for _, uid := range cluster.SortedKeys(in.Proxies) {
		out.Proxies = append(out.Proxies, r.proxy(in.Proxies[uid]))
	}
	if r.justBack(out) {
		out.Condition, out.Summary, out.Failover = r.beforeAllHaveWritten()
		out.Problems = append(out.Problems, Recorded(in)...)
		return out
	}
	if since, silent := r.silence(out); silent {
		out.Condition, out.Summary, out.Failover = r.withoutWrites(since)
		out.Problems = append(out.Problems, noWrites(since, out.Locate(KeeperKind, "")))
		out.Problems = append(out.Problems, Recorded(in)...)
		return out
	}
	out.Failover = r.failover(out)
	out.Problems = append(out.Problems, r.problems(out)...)
	out.Condition, out.Summary = r.summary(out)
	r.whilePaused(&out)
	return out
}

// master returns the keeper that has the elected master, and false if there is none.
func (rep Report) master() (Keeper, bool) {
	i := slices.IndexFunc(rep.Keepers, func(k Keeper) bool { return k.Role == Master })
	if i < 0 {
		return Keeper{}, false
	}
	return rep.Keepers[i], true
}

// reader has the state of one call of Of.
type reader struct {
	In
	set    cluster.Settings
	master *cluster.DB // nil when there is none
	ages   map[Process]time.Duration
}

func (r *reader) sentinel(uid string) Sentinel {
	s := Sentinel{UID: uid, State: StandingBy}
	if uid == r.Leader {
		s.State = Leading // its lease proves that it is alive; it publishes hardly anything
		return s
	}
	r.endLead(uid)
	s.State, s.LastSeen = r.heard(Process{SentinelKind, uid}, r.set.SleepInterval.Duration, StandingBy)
	return s
}

func (r *reader) proxy(info cluster.ProxyInfo) Proxy {
	p := Proxy{UID: info.UID, Generation: info.Generation, Clients: info.Clients, Waiting: info.Waiting}
	p.State, p.LastSeen = r.heard(Process{ProxyKind, info.UID}, r.set.ProxyCheckInterval.Duration, r.route(info))
	return p
}

// route returns the state of a proxy that is running.
func (r *reader) route(info cluster.ProxyInfo) ProcessState {
	px := r.Data.Proxy
	switch {
	case px == nil || px.Spec.MasterDBUID == "":
		return Holding
	case info.Generation != px.Generation:
		return Outdated
	case !slices.Contains(px.Spec.EnabledProxies, info.UID):
		return NotEnabled
	case info.Waiting > 0:
		return Holding
	case info.Suspect == px.Spec.MasterDBUID || info.Unanswered == px.Spec.MasterDBUID:
		return Unreachable
	}
	return Forwarding
}

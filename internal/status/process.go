package status

import (
	"slices"
	"time"

	"stolon/internal/cluster"
)

// Process identifies a process that publishes an info.
type Process struct {
	Kind ProcessKind
	UID  string
}

// ProcessKind is the daemon that a process runs.
type ProcessKind string

// The kinds of processes.
const (
	KindKeeper   ProcessKind = "keeper"
	KindSentinel ProcessKind = "sentinel"
	KindProxy    ProcessKind = "proxy"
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
	Lease      *Lease       `json:"lease,omitempty"`
	// Replicas is nil unless the proxy has a read-only port.
	Replicas *cluster.ReplicaPort `json:"replicaPort,omitempty"`
	LastSeen *Seconds             `json:"lastSeenSeconds,omitempty"`
}

// ProcessState is the state of a sentinel or a proxy.
type ProcessState string

// States of a sentinel.
const (
	Leading    ProcessState = "leading"
	StandingBy ProcessState = "standing by"
)

// States of a proxy.
const (
	Forwarding  ProcessState = "forwarding"  // it forwards clients to the master
	Holding     ProcessState = "holding"     // clients wait for a master, or for the master to answer
	Outdated    ProcessState = "outdated"    // it has not applied the current route yet
	NotEnabled  ProcessState = "not enabled" // no sentinel has allowed it to forward clients yet
	Unreachable ProcessState = "can't reach" // the master refuses its connections, or doesn't answer
)

// States of both.
const (
	ProcessSilent ProcessState = "silent" // it has missed a heartbeat
	ProcessGone   ProcessState = "gone"   // it has been silent for longer than the TTL of its info
)

// IsAbsent reports whether the process has stopped publishing.
func (s ProcessState) IsAbsent() bool { return s == ProcessSilent || s == ProcessGone }

// Health rates the state.
func (s ProcessState) Health() Health {
	switch s {
	case Leading, StandingBy, Forwarding:
		return Good
	case ProcessSilent, ProcessGone, Unreachable:
		return Bad
	}
	return Degraded
}

func (b *builder) sentinel(uid string) Sentinel {
	s := Sentinel{UID: uid, State: StandingBy}
	if uid == b.Leader {
		s.State = Leading // it rarely publishes, but its lease proves that it is alive
		return s
	}

	if age, known := b.ages[Process{KindSentinel, uid}]; known {
		age = min(age, b.maxAgeOfFormerLeader(uid))
		s.State = stateByAge(age, b.settings.SleepInterval.Duration, StandingBy)
		s.LastSeen = seconds(age)
	}
	return s
}

// maxAgeOfFormerLeader bounds the silence of a sentinel that led when it last published. That may be
// long ago, but it was alive until one session TTL before it lost the leadership.
func (b *builder) maxAgeOfFormerLeader(uid string) time.Duration {
	elected := b.Sentinels[uid].LeadingSince
	if elected.IsZero() {
		return maxAge
	}

	var sinceDeposed time.Duration // 0 if its successor has not published yet
	if next := b.Sentinels[b.Leader].LeadingSince; next.After(elected) {
		sinceDeposed = max(0, b.Now.Sub(next))
	}
	return sinceDeposed + cluster.LeaderSessionTTL
}

func (b *builder) proxy(info cluster.ProxyInfo) Proxy {
	p := Proxy{
		UID:        info.UID,
		State:      routeState(b.Data, info),
		Generation: info.Generation,
		Clients:    info.Clients,
		Waiting:    info.Waiting,
		Lease:      leaseOf(info),
		Replicas:   info.Replicas,
	}
	if age, known := b.ages[Process{KindProxy, info.UID}]; known {
		p.State = stateByAge(age, b.settings.ProxyCheckInterval.Duration, p.State)
		p.LastSeen = seconds(age)
	}
	return p
}

// routeState returns the state of a running proxy.
func routeState(cd *cluster.ClusterData, info cluster.ProxyInfo) ProcessState {
	switch {
	case cd.IsFenced():
		return Holding
	case info.Generation != cd.Proxy.Generation:
		return Outdated
	case !slices.Contains(cd.Proxy.Spec.EnabledProxies, info.UID):
		return NotEnabled
	case info.Waiting > 0:
		return Holding
	case slices.Contains([]string{info.Refused, info.Unreachable, info.Unanswered}, cd.RoutedDB()):
		return Unreachable
	}
	return Forwarding
}

// stateByAge returns the state of a process that publishes once per interval. alive is its state if it
// is not overdue.
func stateByAge(age, interval time.Duration, alive ProcessState) ProcessState {
	switch {
	case isOverdue(age, max(interval, cluster.MinInfoTTL)):
		return ProcessGone // its info would have expired, had the store been available
	case isOverdue(age, interval):
		return ProcessSilent
	}
	return alive
}

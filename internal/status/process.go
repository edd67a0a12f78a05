package status

import (
	"slices"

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
	Forwarding   ProcessState = "forwarding"  // the proxy forwards clients to the master
	Holding      ProcessState = "holding"     // clients wait for a master, or for the master to answer
	Outdated     ProcessState = "outdated"    // the proxy has not applied the current route yet
	NotEnabled   ProcessState = "not enabled" // no sentinel has allowed the proxy to forward clients yet
	Unreachable  ProcessState = "can't reach" // the master refuses the proxy's connections, or doesn't answer
	NotListening ProcessState = "no port"     // the proxy can't open its port
	ProxySilent  ProcessState = "silent"      // the proxy has missed two heartbeats
)

// Health rates the state.
func (s ProcessState) Health() Health {
	switch s {
	case Leading, StandingBy, Forwarding:
		return Good
	case ProxySilent, Unreachable, NotListening:
		return Bad
	}
	return Degraded
}

func (b *builder) sentinel(uid string) Sentinel {
	if uid == b.Leader {
		return Sentinel{UID: uid, State: Leading} // the leader rarely publishes, but its lease proves it alive
	}
	return Sentinel{UID: uid, State: StandingBy, LastSeen: b.age(b.Sentinels[uid].Published)}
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
		LastSeen:   b.age(info.Published),
	}
	if b.CannotListen(info) {
		p.State = NotListening
	}
	if slices.Contains(b.verdicts.SilentProxies, info.UID) {
		p.State = ProxySilent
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
	case info.Waiting > 0, info.Provisional:
		return Holding
	case slices.Contains([]string{info.Refused, info.Unreachable, info.Unanswered}, cd.RoutedDB()):
		return Unreachable
	}
	return Forwarding
}

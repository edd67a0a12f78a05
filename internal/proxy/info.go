package proxy

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
)

// infoSource has the parts of the ProxyInfo that depend neither on the lease nor on the route.
type infoSource struct {
	program      cluster.Program
	dependencies *health.DependencyWatcher
	hookTimeout  time.Duration // 0 without a pause hook
	newUID       func() string
	clock        mono.Clock

	lastProbe func() (cluster.Probe, mono.Time)
	progress  func() (progress cluster.ProxyProgress, drains bool)
	tests     func() cluster.ConnectionTests
	source    func() string
}

func newInfoSource(o Options, p *Proxy) infoSource {
	s := infoSource{
		program:      o.Program,
		dependencies: o.Dependencies,
		newUID:       o.NewUID,
		clock:        o.Clock,
		lastProbe:    p.prober.latest,
		progress:     p.switchovers.status,
		tests:        p.standbyProber.latest,
		source:       p.dialer.Source,
	}
	if o.Hooks.Pause != nil {
		s.hookTimeout = o.Hooks.Timeout
	}
	return s
}

// newInfo returns a ProxyInfo with a new InfoUID.
func (s infoSource) newInfo() cluster.ProxyInfo {
	info := cluster.ProxyInfo{
		InfoUID:      s.newUID(),
		Protocol:     cluster.CurrentProtocol,
		Program:      s.program,
		Dependencies: s.dependencies.Current(),
		Published:    cluster.Published(time.Now()),
		HookTimeout:  s.hookTimeout,
		Source:       s.source(),
	}
	info.SwitchoverProgress, info.Drains = s.progress()
	if info.Drains { // otherwise it would miss the request of a switchover
		info.Connections = s.tests()
	}
	if probe, observedAt := s.lastProbe(); probe.DB != "" {
		info.Probe = probe
		info.Probe.Age = s.clock.Since(observedAt)
	}
	return info
}

// describe adds to info the numbers of clients, and what their connections have shown of the master (protocol.md F1).
// The caller holds mu.
func (r *router) describe(info *cluster.ProxyInfo) {
	stats := r.relay.Stats()
	info.Clients = stats.Sessions - stats.Standby
	info.Waiting = stats.Held
	info.PortClosed = !r.ports.master.isOpen()
	info.Events = r.events
	if r.ports.readOnly != nil {
		info.Replicas = &cluster.ReplicaPort{Keepers: r.standbys.withNewClients(), Clients: stats.Standby}
	}

	route := r.route()
	if !route.Enabled {
		return
	}
	fault, sinceAlive := r.relay.TargetStatus()
	info.MasterSeen = sinceAlive
	if answered := r.relay.LastAnswered(); !answered.IsZero() {
		info.Served = max(r.clock.Since(answered), 1)
	}
	switch fault {
	case relay.Refused:
		info.Refused = route.DB
	case relay.Unanswered:
		info.Unanswered = route.DB
	case relay.Unreachable:
		info.Unreachable = route.DB
	case relay.NoFault:
	}
}

package cluster

import (
	"slices"
	"time"
)

// Outage says why no client is served (protocol.md F4). Clients are served if one can commit through a proxy or, in a
// standby cluster, read through one.
type Outage string

// The outages, in the order in which they are checked.
const (
	NoOutage          Outage = ""
	OutageFenced      Outage = "fenced"      // the proxies hold all clients for a change of master
	OutageNotReady    Outage = "notReady"    // the master's PostgreSQL is down or starting, or doesn't answer
	OutageNoProxy     Outage = "noProxy"     // no proxy reports and listens
	OutageNotEnabled  Outage = "notEnabled"  // no proxy forwards clients to the master yet
	OutageUnreachable Outage = "unreachable" // no proxy reaches the master
	OutageCommitsWait Outage = "commitsWait" // for a synchronous standby
	OutageCommitsFail Outage = "commitsFail" // for another cause, such as the master's disk
	OutageLoginsFail  Outage = "loginsFail"  // the master admits no new clients, and serves no existing ones
)

// maxProbeDelay is how long a proxy's probe may be unanswered before new clients count as waiting too.
const maxProbeDelay = 5 * time.Second

// ReportedOutage returns the outage that the cluster data and the heartbeats state by themselves. It detects no
// failures, but ignores the heartbeats of the silent processes. The leading sentinel's verdict starts from this outage,
// and without a verdict nothing more is known. The cluster must have a master.
func (v View) ReportedOutage(silentKeepers, silentProxies []string) Outage {
	if !v.Data.IsMasterRouted() || v.Switchover.AwaitsProxies() {
		return OutageFenced
	}

	var proxies []ProxyInfo
	for _, uid := range SortedKeys(v.Proxies) {
		if !slices.Contains(silentProxies, uid) && !v.CannotListen(v.Proxies[uid]) {
			proxies = append(proxies, v.Proxies[uid])
		}
	}

	// PostgreSQL may outlive its keeper, and then only the proxies know whether PostgreSQL runs.
	master := v.Data.Master()
	info, present := v.Keepers[master.Spec.KeeperUID]
	if !present || info.Stopping || slices.Contains(silentKeepers, master.Spec.KeeperUID) {
		return v.outageOfProxies(proxies)
	}

	service := Assess(info, master)
	if !service.IsOpen() {
		return OutageNotReady
	}
	// A master that can't fork fails the proxies' probes, although they reach it.
	outage := v.outageOfProxies(proxies)
	if outage != NoOutage && (outage != OutageUnreachable || service.Cause != LoginNoProcess) {
		return outage
	}
	if outage := service.CommitOutage(); outage != NoOutage {
		return outage
	}
	if service.Commits == CommitsAbort {
		return OutageCommitsFail
	}

	hasSessions := slices.ContainsFunc(proxies, func(p ProxyInfo) bool { return p.Clients > 0 })
	if service.Cause.ExcludesClients() && !hasSessions {
		return OutageLoginsFail
	}
	return NoOutage
}

func (v View) outageOfProxies(proxies []ProxyInfo) Outage {
	if len(proxies) == 0 {
		return OutageNoProxy
	}

	route, settings := v.Data.Proxy, v.Data.Cluster.Spec.Settings()
	outage := OutageNotEnabled
	for _, p := range proxies {
		// A new generation of the route may only have enabled another proxy.
		hasRoute := !p.Provisional && (p.Generation == route.Generation || p.Clients > 0)
		switch {
		case !hasRoute || !slices.Contains(route.Spec.EnabledProxies, p.UID):
		case p.failsClients(route.Spec.MasterDBUID, &settings):
			outage = OutageUnreachable
		default:
			return NoOutage
		}
	}
	return outage
}

// CannotListen reports whether the proxy publishes heartbeats, but fails to open its port.
func (v View) CannotListen(p ProxyInfo) bool { return p.PortClosed && v.Blocked["proxy/"+p.UID] != "" }

// failsClients reports whether neither new clients of the proxy nor its sessions reach the master.
func (p ProxyInfo) failsClients(masterDB string, settings *Settings) bool {
	if p.Clients > 0 && p.servesSessions(settings.FailInterval.Duration) {
		return false
	}

	connectionsFail := slices.Contains([]string{p.Refused, p.Unreachable, p.Unanswered}, masterDB)
	// The heartbeat that enables a route counts the clients that were held for it, before any could be forwarded.
	allWait := p.Waiting > 0 && p.Clients == 0 && p.MasterSeen > 0
	return p.Probe.FailsOrHangs(masterDB, settings) || connectionsFail || allWait
}

// FailsOrHangs reports whether this is a probe of the master that has failed, or whose successor is overdue.
func (p Probe) FailsOrHangs(masterDB string, settings *Settings) bool {
	nextHangs := p.Age > settings.ProxyCheckInterval.Duration+maxProbeDelay
	return p.DB == masterDB && (p.Result == ProbeFailed || nextHangs)
}

package detector

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// FenceDeadline returns when the lease of the proxy's last check has certainly expired. From then on, a fence need not
// wait for the proxy's confirmation (protocol.md S4, L1). Grants may renew the lease for longer, but the keepers
// themselves wait for the end of those before a promotion (L5).
func (d *Detector) FenceDeadline(p ProxyObservation) mono.Time {
	if lease := p.Info.Lease; lease > 0 && !p.MayBeLegacy() {
		return p.HeartbeatAt.Add(lease + cluster.ClockMargin(lease))
	}
	return d.ProxyTimeoutDeadline(p)
}

// ProxyTimeoutDeadline returns when the proxy has certainly made no check for its proxyTimeout, unless it sends another
// heartbeat. A healthy proxy with a short lease may pass its FenceDeadline between two heartbeats, but never this
// deadline.
func (d *Detector) ProxyTimeoutDeadline(p ProxyObservation) mono.Time {
	timeout := p.Info.ProxyTimeout
	switch {
	case p.Info.InfoUID == "":
		timeout = d.Settings.ProxyTimeout.Duration // the proxy is enabled, but was never observed
	case !p.MayBeLegacy():
		return p.HeartbeatAt.Add(timeout + cluster.ClockMargin(timeout))
	}

	// A proxy of 0.17 reads the route and publishes its heartbeat in separate calls. It may have read the old route just
	// before the last change, so the time counts from that change too.
	return max(p.HeartbeatAt, d.State.Route.Since).Add(cluster.LegacyProxyTimeout(timeout))
}

// ProxySilent reports whether the proxy has missed two heartbeats, with a margin of one second.
func (d *Detector) ProxySilent(p ProxyObservation) bool {
	return d.Timer.Expired(d.proxySilenceDeadline(p))
}

func (d *Detector) proxySilenceDeadline(p ProxyObservation) mono.Time {
	return d.proxyHeartbeatExpiry(p).Add(time.Second)
}

// ProxyIsLive reports whether the proxy is alive, and its info is current.
func (d *Detector) ProxyIsLive(uid string) bool {
	p := d.State.Proxies[uid]
	return p.Present && p.HeartbeatSeen && !d.Timer.Expired(d.proxyHeartbeatExpiry(p))
}

// LiveProxies returns the sorted UIDs of the live proxies whose info matches.
func (d *Detector) LiveProxies(match func(cluster.ProxyInfo) bool) []string {
	return slices.DeleteFunc(cluster.SortedKeys(d.State.Proxies), func(uid string) bool {
		return !d.ProxyIsLive(uid) || !match(d.State.Proxies[uid].Info)
	})
}

// WithholdsGrants reports whether there are live proxies, and none of them gets a grant from the keeper. Either
// the proxies can't reach the keeper's host, or only the keeper's peer port is blocked (protocol.md F1).
func (d *Detector) WithholdsGrants(keeperUID string) bool {
	reporting := d.LiveProxies(func(cluster.ProxyInfo) bool { return true })
	isGranted := func(uid string) bool { return !slices.Contains(d.State.Proxies[uid].Withheld, keeperUID) }
	return len(reporting) > 0 && !slices.ContainsFunc(reporting, isGranted)
}

// proxyHeartbeatExpiry returns when the proxy has missed two heartbeats.
func (d *Detector) proxyHeartbeatExpiry(p ProxyObservation) mono.Time {
	return p.HeartbeatAt.Add(2 * d.Settings.ProxyCheckInterval.Duration)
}

package detector

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// doubtDelay is how long probes must have failed before all proxies are asked for theirs. A master that was killed or
// shut down is normally replaced by then.
const doubtDelay = 2 * time.Second

// MasterInDoubt reports whether the reserve probers must probe the master too.
//
// Each probe starts processes on the master, so normally only a few proxies probe it. But before the master is replaced
// for being unreachable, every proxy must have tried. So the others are asked while the master's keeper is silent, or
// no regular prober reaches the master (protocol.md F1). The result is false if there are no others.
func (d *Detector) MasterInDoubt() bool {
	master := d.Data.Master()
	if master == nil || len(d.Data.Proxy.ReserveProbers()) == 0 {
		return false
	}

	mayReach := func(uid string) bool {
		p := d.State.Proxies[uid]
		fails := p.Info.Probe.FailsOrHangs(master.UID, &d.Settings) && d.Timer.Expired(p.doubtDeadline())
		return d.canProbe(p) && !fails
	}
	regular := d.Data.Proxy.Spec.EnabledProxies[:cluster.RegularProbers]
	return !d.Keeper(master.Spec.KeeperUID).IsLive() || !slices.ContainsFunc(regular, mayReach)
}

// RemovalNeedsProbe reports whether a listed standby is silent or about to stop, and may leave the list without a
// replacement once a proxy has reached the master (protocol.md F3).
func (d *Detector) RemovalNeedsProbe() bool {
	master := d.Data.Master()
	if master == nil || d.Settings.MinSynchronousStandbys > 0 {
		return false
	}
	isDraining := func(uid string) bool { return d.State.Keepers[d.Data.KeeperOf(uid)].Draining.Active }
	isSilent := d.State.Report(master).MissesListedStandby(master)
	return isSilent || slices.ContainsFunc(master.Spec.SynchronousStandbys, isDraining)
}

// AwaitsProbe reports whether an enabled proxy could probe the DB, but has not reported a probe of it.
func (d *Detector) AwaitsProbe(dbUID string) bool {
	return d.Data.Proxy != nil && slices.ContainsFunc(d.Data.Proxy.Spec.EnabledProxies, func(uid string) bool {
		p := d.State.Proxies[uid]
		return d.canProbe(p) && p.Info.Probe.DB != dbUID
	})
}

// canProbe reports whether a probe can be expected of the proxy. A proxy of 0.17 doesn't probe.
func (d *Detector) canProbe(p ProxyObservation) bool { return !p.MayBeLegacy() && !d.ProxySilent(p) }

// doubtDeadline returns when the proxy's probes will have failed for doubtDelay. It is zero if they don't fail.
func (p ProxyObservation) doubtDeadline() mono.Time {
	if p.Probe.Value.Result != cluster.ProbeFailed {
		return 0
	}
	return p.Probe.Since.Add(doubtDelay)
}

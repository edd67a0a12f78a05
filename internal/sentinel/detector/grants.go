package detector

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// observeGrants records that the master's keeper still answers a proxy although it sends no heartbeats.
func (o *observer) observeGrants() {
	cd := o.view.Data
	master := cd.Master()
	if master == nil || master.Spec == nil || cd.Proxy == nil {
		return
	}
	uid, settings := master.Spec.KeeperUID, cd.Cluster.Spec.Settings()
	k, stored := o.next.Keepers[uid], cd.Keepers[uid]
	if stored == nil {
		return
	}
	silentFrom := k.HeartbeatAt
	if stored.Status.Healthy { // until then, a proxy may report a grant from before the keeper died
		silentFrom = silentFrom.Add(o.next.Store.MaxHeartbeatGap(&settings) + cluster.LeaseDuration)
	}

	for _, proxyUID := range cd.Proxy.Spec.EnabledProxies {
		p := o.next.Proxies[proxyUID]
		grantedAt := grantedUntil(uid, o.previous.Proxies[proxyUID], p, &settings)
		serving := p.Info.Generation == cd.Proxy.Generation && p.Info.Refused == "" && p.Info.Unanswered == ""
		if serving && grantedAt > silentFrom {
			k.GrantedAt = max(k.GrantedAt, grantedAt)
		}
	}
	o.next.Keepers[uid] = k
}

// grantedUntil returns how long two consecutive observations of a proxy show that a keeper has granted its lease, or
// zero. A proxy reports the end of the grants at once, so they have lasted until that report, unless it is overdue.
func grantedUntil(keeperUID string, previous, current ProxyObservation, settings *cluster.Settings) mono.Time {
	showsGrants := func(p ProxyObservation) bool {
		return p.HeartbeatSeen && p.Info.LeaseMode == cluster.LeaseShort && !slices.Contains(p.Info.Withheld, keeperUID)
	}

	switch {
	case showsGrants(current):
		return current.HeartbeatAt
	case showsGrants(previous):
		dueAt := previous.HeartbeatAt.Add(settings.ProxyCheckInterval.Duration + cluster.LeaseDuration)
		return min(current.HeartbeatAt, dueAt)
	}
	return 0
}

// StillGrants reports whether the master's silent keeper has only lost the store: within failInterval a proxy has
// reported that the keeper grants its lease, and no problem with PostgreSQL (doc/protocol.md S7).
func (d *Detector) StillGrants(k KeeperObservation) bool {
	return !k.GrantedAt.IsZero() && !d.Timer.Expired(k.GrantedAt.Add(d.Settings.FailInterval.Duration))
}

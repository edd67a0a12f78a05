package grant

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// A Reading is a position of the keeper's own master, which was read no earlier than At. It is zero if there is none.
type Reading struct {
	DB       string
	Position wal.LSN
	At       mono.Time
}

// FormerProxies finds the cluster.ServiceEnd of the proxies that are not enabled (protocol.md S26). They have stopped
// or have lost the store, so they can't state it themselves, but only grants renew their leases. The zero value has
// observed nothing.
type FormerProxies struct {
	generation int64
	until      mono.Time // when the last of their leases ends
	first      Reading   // the first reading after until, or else the latest
}

// Observe records the keeper's newest route and reading, and returns what the keeper can state.
func (f *FormerProxies) Observe(route *cluster.Proxy, l *Ledger, r Reading, now mono.Time) cluster.ServiceEnd {
	// Any change of the route but a fence may have removed a proxy that has served until now.
	isFence := route.Spec.MasterDBUID == "" && route.Generation == f.generation+1
	if f.until.IsZero() || (route.Generation != f.generation && !isFence) {
		f.until = max(f.until, now, l.anonymous)
		for h, e := range l.entries {
			if !slices.Contains(route.Spec.EnabledProxies, h.proxy) {
				f.until = max(f.until, e.expiry)
			}
		}
	}
	f.generation = route.Generation

	if f.first.At <= f.until {
		f.first = r
	}
	if f.first.At <= f.until {
		return cluster.ServiceEnd{}
	}
	return cluster.ServiceEnd{DB: f.first.DB, Position: f.first.Position, Generation: f.generation}
}

// RecordGrant records that a proxy is given a grant at now.
func (f *FormerProxies) RecordGrant(route *cluster.Proxy, proxyUID string, now mono.Time) {
	if !slices.Contains(route.Spec.EnabledProxies, proxyUID) {
		f.until = now.Add(cluster.GrantWait)
	}
}

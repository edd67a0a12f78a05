package proxy

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
)

// ReplicaOptions configure the read-only port.
type ReplicaOptions struct {
	Port     string // "" for none
	MaxLag   uint64 // in bytes
	Zone     string // whose standbys are preferred; "" for none
	Fallback bool   // to the master, while no standby is usable
}

// replicas is the state of the read-only port. Proxy.mu guards it.
type replicas struct {
	listener *listener                     // nil if there is no such port
	keepers  map[string]cluster.KeeperInfo // from the watch
	standbys []routing.Standby
}

// streaming returns the keepers whose standbys get new clients.
func (r *replicas) streaming() (keepers []string) {
	for _, standby := range r.standbys {
		if standby.Streaming {
			keepers = append(keepers, standby.Keeper)
		}
	}
	return keepers
}

// watchStandbys follows the keepers' reports until ctx ends. They only choose among the standbys of the
// applied cluster data, so an outdated one can't affect safety.
func (p *Proxy) watchStandbys(ctx context.Context) {
	for keepers := range p.opts.Store.WatchKeepers(ctx) {
		p.locked(func() {
			p.replicas.keepers = withLastInfos(keepers, p.replicas.keepers, p.applied.data)
			p.applyStandbys()
		})
	}
}

// withLastInfos returns current, and the previous info of each keeper of cd that has none. An info also expires because
// of a store outage, so only the cluster data says that a standby has failed. cd may be nil.
func withLastInfos(
	current, previous map[string]cluster.KeeperInfo, cd *cluster.ClusterData,
) map[string]cluster.KeeperInfo {
	infos := map[string]cluster.KeeperInfo{}
	for uid, info := range previous {
		if cd != nil && cd.Keepers[uid] != nil {
			infos[uid] = info
		}
	}
	maps.Copy(infos, current)
	return infos
}

// applyStandbys gives the relay the usable standbys. When it returns, all others have lost their sessions.
// The caller holds mu.
func (p *Proxy) applyStandbys() {
	r, o := &p.replicas, p.opts.Replicas
	before := r.streaming()
	r.standbys = routing.Standbys(p.applied.data, r.keepers, o.MaxLag, r.standbys, p.opts.Clock())

	var targets []relay.Standby
	for _, standby := range r.standbys {
		target := relay.Standby{Address: standby.Address}
		switch {
		case !standby.Streaming:
			target.Preference = relay.Never
		case o.Zone != "" && standby.Zone != o.Zone:
			target.Preference = relay.Remote
		}
		targets = append(targets, target)
	}
	p.relay.SetStandbys(targets)

	if after := r.streaming(); !slices.Equal(before, after) {
		p.log.Info("the standbys of the read-only port have changed", zap.Strings("keepers", after))
		p.checker.scheduleStatusCheck()
	}
}

// replicaInfo returns the part of the ProxyInfo about the read-only port, or nil. The caller holds mu.
func (p *Proxy) replicaInfo(stats relay.Stats) *cluster.ReplicaPort {
	if p.replicas.listener == nil {
		return nil
	}
	return &cluster.ReplicaPort{Keepers: p.replicas.streaming(), Clients: stats.Standby}
}

// ServeHealth registers /primary and /replica, which say whether a new client of the respective port would
// reach such a server.
func (p *Proxy) ServeHealth(mux *http.ServeMux) {
	health.ServeRoles(mux, p.whyNoPrimary, p.whyNoReplica)
}

func (p *Proxy) whyNoPrimary() string {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.listener.isOpen() {
		return "this proxy isn't listening"
	}
	_, why := p.relay.Candidates(relay.MasterPort)
	return why
}

// whyNoReplica returns "" if new clients get a standby, and each that they may get lags by at most maxLag.
func (p *Proxy) whyNoReplica(maxLag uint64) string {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.replicas.listener == nil || !p.replicas.listener.isOpen() {
		return "this proxy isn't listening on a --replica-port"
	}
	addresses, why := p.relay.Candidates(relay.ReadOnlyPort)
	for _, standby := range p.replicas.standbys {
		if slices.Contains(addresses, standby.Address) && standby.Lag > maxLag {
			return fmt.Sprintf("the standby %s lags by %d bytes", standby.Keeper, standby.Lag)
		}
	}
	return why
}

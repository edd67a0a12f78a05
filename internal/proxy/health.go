package proxy

import (
	"fmt"
	"net/http"
	"slices"

	"stolon/internal/health"
	"stolon/internal/proxy/relay"
)

// ServeHealth registers /primary and /replica, which say whether a new client of the respective port would
// reach such a server.
func (p *Proxy) ServeHealth(mux *http.ServeMux) {
	health.ServeRoles(mux, p.router.whyNoPrimary, p.router.whyNoReplica)
}

// whyNoPrimary returns why a new client would not reach the master, or "" if it would.
func (r *router) whyNoPrimary() string {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.ports.master.isOpen() {
		return "this proxy isn't listening"
	}
	_, why := r.relay.Candidates(relay.MasterPort)
	return why
}

// whyNoReplica returns why a new client of the read-only port might not reach a standby that lags by at most maxLag
// bytes, or "" if it would.
func (r *router) whyNoReplica(maxLag uint64) string {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.ports.readOnly == nil || !r.ports.readOnly.isOpen() {
		return "this proxy isn't listening on a --replica-port"
	}
	addresses, why := r.relay.Candidates(relay.ReadOnlyPort)
	for _, standby := range r.standbys.usable {
		if slices.Contains(addresses, standby.Address) && standby.Lag > maxLag {
			return fmt.Sprintf("the standby %s lags by %d bytes", standby.Keeper, standby.Lag)
		}
	}
	return why
}

package plan

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// tellSilentProxies reports the silent proxies that may still forward clients, and for how long.
// Until then a failover waits for them, and a switchover is refused. Proxies of 0.17 also fall
// silent when they are stopped normally.
func (p *pass) tellSilentProxies() {
	for _, uid := range cluster.SortedKeys(p.mem.proxies) {
		s := p.mem.proxies[uid]
		end := p.expiry(s)
		if s.infoUID != "" && !s.info.Features.Has(cluster.AtomicCheck) {
			end = s.harmlessFrom() // each change of the route postpones the expiry
		}
		if p.Now > end || p.Now <= s.since+2*p.settings.ProxyCheckInterval.Duration+time.Second {
			continue
		}
		left := (end - p.Now + time.Second).Truncate(time.Second)
		p.addWaiting(event.ProxySilent, event.Event{Proxy: uid, Why: fmt.Sprintf(
			"for another %s, a failover waits for it and a switchover is refused; if it was stopped on purpose, there is nothing to do", left)})
	}
}

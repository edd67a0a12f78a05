package plan

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// tellUnanswered reports the proxies whose connections to the master are accepted, but not
// answered. This doesn't prove that the master has failed, because a firewall may drop part of
// the packets. The master's keeper decides that.
func (p *pass) tellUnanswered(master *cluster.DB) {
	var proxies []string
	for _, uid := range cluster.SortedKeys(p.mem.proxies) {
		s := p.mem.proxies[uid]
		if s.present && s.proven && s.info.Unanswered == master.UID && p.Now <= s.since+2*p.settings.ProxyCheckInterval.Duration {
			proxies = append(proxies, uid)
		}
	}
	if len(proxies) > 0 {
		p.addWaiting(event.MasterUnresponsive, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID,
			Why: "reported by proxies " + strings.Join(proxies, ", ")})
	}
}

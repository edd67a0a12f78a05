package election

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// serviceEnd returns a position beyond which the running master has acknowledged no commit through any proxy, or 0 if
// there is no proof of one.
//
// A master that no proxy reaches may go on writing WAL, for example for an uncommitted statement. Its standbys would
// then always seem to lag, although they have every acknowledged commit. So each enabled proxy states a position that
// the master had after that proxy last received anything from it, and the master's keeper does so for all other
// proxies. Lag counts from the highest of these (protocol.md S26).
//
// final is true once all statements are from after the fence. Until then a proxy may forward another acknowledgement.
func (c *Cluster) serviceEnd() (end wal.LSN, final bool) {
	master, proxies := c.Master, c.Detector.State.Proxies
	runs := !c.masterFailed() && master.Liveness.IsLive() && master.ReportedHealthy()
	hasProxies := c.Data.Proxy != nil && len(c.Data.Proxy.Spec.EnabledProxies) > 0
	if c.Synchronous() || !runs || !hasProxies {
		return 0, false
	}

	statements := []cluster.ServiceEnd{master.Keeper.Info.ServiceEnd}
	for _, uid := range c.Data.Proxy.Spec.EnabledProxies {
		if !c.Detector.ProxyIsLive(uid) {
			return 0, false
		}
		statements = append(statements, proxies[uid].Info.ServiceEnd)
	}

	final = c.Fenced()
	for _, s := range statements {
		isCurrent := s.Generation == c.Data.Proxy.Generation
		precedesFence := c.Fenced() && s.Generation == c.Data.Proxy.Generation-1
		if s.DB != master.UID || (!isCurrent && !precedesFence) {
			return 0, false
		}
		end = max(end, s.Position)
		final = final && !precedesFence
	}
	return end, final
}

// awaitsServiceEnd reports whether best is a candidate only because its lag counts from a serviceEnd that is not final
// yet. The election must then wait, because that position may still increase.
func awaitsServiceEnd(c *Cluster, best *Member) bool {
	end, final := c.serviceEnd()
	return end != 0 && !final && c.lagsBehind(best, c.Master.Position)
}

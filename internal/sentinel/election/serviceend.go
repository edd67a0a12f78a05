package election

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// serviceEnd returns a position beyond which the running master has acknowledged no commit through any proxy, or 0 if
// there is no proof of one (protocol.md S26). Until the result is final, a proxy may forward another acknowledgement.
func (c *Cluster) serviceEnd() (end wal.LSN, final bool) {
	master, proxies := c.Master, c.Detector.State.Proxies
	runs := !c.masterFailed() && master.Liveness.IsLive() && master.ReportedHealthy()
	if c.Synchronous() || !runs || c.Data.Proxy == nil || len(c.Data.Proxy.Spec.EnabledProxies) == 0 {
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
		precedesFence := c.Fenced() && s.Generation == c.Data.Proxy.Generation-1
		if s.DB != master.UID || (s.Generation != c.Data.Proxy.Generation && !precedesFence) {
			return 0, false
		}
		end = max(end, s.Position)
		final = final && !precedesFence
	}
	return end, final
}

// awaitsServiceEnd reports whether best is within maxStandbyLag only of a serviceEnd that is not final.
func awaitsServiceEnd(c *Cluster, best *Member) bool {
	end, final := c.serviceEnd()
	return end != 0 && !final && c.lagsBehind(best, c.Master.Position)
}

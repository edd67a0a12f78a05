package election

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// This file says from where maxStandbyLag is measured: from the first of these positions that applies (masterEnd).
//
//  1. If the master runs but no proxy reaches it, from the end of what it has acknowledged through them (serviceEnd).
//  2. If the master still reports, or no client can have committed since, from its last report.
//  3. Otherwise from the later of its last report and the position that the standby's keeper has last read from it. The
//     lag is unknown if the master may have served long after both (detector.Detector.FinalPosition).

// checkLag returns "" if electing the member would lose at most maxStandbyLag, and otherwise the reason.
func (c *Cluster) checkLag(m *Member) Reason {
	if c.awaitsFinalReport(m) {
		return ""
	}

	end, known := c.masterEnd(m)
	switch {
	case c.lagsBehind(m, end):
		return Lagging
	case !known:
		return LagUnknown
	}
	return ""
}

// awaitsFinalReport reports whether it is too soon after the fence to judge the member's lag. The master's last report
// may be newer than the member's, and the member may still be receiving WAL. It stays a candidate meanwhile, and Choose
// waits for it.
func (c *Cluster) awaitsFinalReport(m *Member) bool {
	if !c.Fenced() || c.Timer.Expired(c.reportDeadline) {
		return false
	}
	if !m.ReportedSinceFence {
		return true
	}
	return m.Report.ReceiverUp && !c.Timer.Expired(c.receiverDeadline)
}

// lagsBehind reports whether the member lacks more than maxStandbyLag of the WAL up to end.
func (c *Cluster) lagsBehind(m *Member, end wal.LSN) bool {
	return wal.Lag(m.Position, end) > uint64(c.Settings.MaxStandbyLag)
}

// masterFailed reports whether the master may have stopped reporting its position.
func (c *Cluster) masterFailed() bool {
	hangs := c.Master.Service.Commits == cluster.CommitsStall && !c.Master.ReportedHealthy()
	return hangs || !c.Master.Healthy || c.Master.ConvergenceTimedOut || c.Detector.Suspected(c.Master.DB)
}

// masterEnd returns the master's position from which the member's lag is measured.
//
// A master can serve clients without its keeper and without the store, so its last report may be long before its end.
// known is false if a failed master may have served for longer than proxyTimeout after the returned position, which
// then doesn't limit the loss (protocol.md S22).
func (c *Cluster) masterEnd(m *Member) (end wal.LSN, known bool) {
	if served, _ := c.serviceEnd(); served != 0 {
		return served, true
	}

	// The last report is the end if the master still reports, or if no client can have committed on it since.
	neverRouted := c.Record != nil && !c.Record.Routed && c.Record.Route == c.Data.Proxy.Generation
	acceptsWrites := c.Master.DB.Spec.Role == cluster.RoleMaster
	if !c.masterFailed() || neverRouted || !acceptsWrites {
		return c.Master.Position, true
	}

	// Keepers of 0.17 neither grant leases nor read the master's position, so the last report counts with them too.
	if m.MayBeLegacy || c.masterIsLegacy() {
		return c.Master.Position, true
	}

	read, known := c.Detector.FinalPosition(m.Keeper)
	return max(c.Master.Position, read), known
}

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

// masterIsLegacy reports whether the master's keeper runs 0.17. A current keeper whose info has expired also appears as
// MayBeLegacy, but the cluster data still has its peer port.
func (c *Cluster) masterIsLegacy() bool {
	return c.Master.MayBeLegacy && c.Data.Keepers[c.Master.KeeperUID].Status.Peer.IsZero()
}

package election

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// The functions in this file judge whether the master serves clients (protocol.md F1, F2).

// servesClients reports whether there is evidence that clients can commit, other than a report of the master's keeper.
// It is meant for a routed master whose keeper doesn't report.
func (c *Cluster) servesClients(e evidence) bool {
	master := c.Master
	if !master.Converged && c.Record != nil && master.Timeline <= c.Record.Timeline {
		return false // without the store, its keeper doesn't complete the promotion
	}

	// Commits only may wait for a standby that seems unable to confirm them, so a successor must certainly commit.
	commits := func(m *Member) bool { return c.outageWith(e, m, byFailover) < noCommits }
	if c.commitsMayWait(e) && slices.ContainsFunc(c.Candidates(), commits) {
		return false
	}
	return !c.Timer.Expired(c.admissionExpiry()) || e.servedWithoutStore || c.writesForProxies()
}

// commitsMayWait reports whether a standby for which the master may wait seems unable to confirm commits.
func (c *Cluster) commitsMayWait(e evidence) bool {
	master := c.Master
	awaited := master.DB.Spec.SynchronousStandbys
	if master.Report != nil { // the previous list may be in force
		awaited = slices.Concat(awaited, master.Report.SynchronousStandbys)
	}

	return slices.ContainsFunc(awaited, func(uid string) bool {
		m, row := c.Member(uid), e.standbys[uid]
		outlastsRestart := row.finding == disconnected && c.Timer.Expired(c.restartDeadline(row.since))
		return m == nil || !m.Healthy || e.hasLostMaster(uid) || outlastsRestart || m.cannotConfirm()
	})
}

// cannotConfirm reports whether the standby has a WAL receiver that hangs, or a disk that can't be written.
func (m *Member) cannotConfirm() bool {
	hangs := m.Report != nil && m.Streaming && m.Report.Stages.Get(cluster.StageReceive).State == cluster.Stalled
	return hangs || m.Keeper.DiskUnwritable.Active
}

// writesForProxies reports whether the master writes WAL that may be the commits of a proxy's clients. If every proxy
// is known not to reach it, the WAL is that of direct clients or background processes.
func (c *Cluster) writesForProxies() bool {
	failing := c.Detector.ProxiesReporting(func(p cluster.ProxyInfo) bool {
		return p.FailsToReach(c.Master.UID, c.Settings.FailInterval.Duration)
	})
	allFail := len(failing) > 0 && cluster.SameSet(failing, c.Data.Proxy.Spec.EnabledProxies)
	return c.writesWAL() && !allFail
}

// writesWAL reports whether the master, or a standby that streams from it, has recently reported new WAL.
func (c *Cluster) writesWAL() bool {
	return slices.ContainsFunc(c.Members, func(m *Member) bool {
		fromMaster := m.ReportedHealthy() && (m == c.Master || m.Report.ReceiverUp)
		return fromMaster && !c.Timer.Expired(c.newWALExpiry(m))
	})
}

// ServesBetterWithout reports whether clients could commit if the master continued without m, even if that is its last
// standby. It requires that a proxy reaches the master, because m could no longer replace it (protocol.md F3).
func (c *Cluster) ServesBetterWithout(m *Member) bool {
	reportedAt := c.Master.Keeper.HeartbeatAt
	silentSince := reportedAt.Add(-m.Flush.Idle)
	if m.Observed.Missing.Active {
		silentSince = m.Observed.Missing.Since
	}
	if c.Settings.MinSynchronousStandbys > 0 || reportedAt.Sub(silentSince) < c.Settings.EffectiveSilenceTimeout() {
		return false
	}

	proxies := c.gatherEvidence().currentProxies()
	reached := func(p observation) bool { return p.finding != unreachable && p.at > silentSince }
	return len(proxies) == 0 || slices.ContainsFunc(proxies, reached)
}

// serviceDeadlines returns the deadlines of this file and of outage.go.
func (c *Cluster) serviceDeadlines(e evidence) []mono.Time {
	deadlines := []mono.Time{c.admissionExpiry()}
	for _, m := range c.Members {
		deadlines = append(deadlines,
			c.newWALExpiry(m), c.restartDeadline(e.standbys[m.UID].since), c.restartDeadline(m.Keeper.HeartbeatAt))
	}
	return deadlines
}

// admissionExpiry returns until when the last probe that the master has admitted is evidence of service. It is zero if
// there was none.
func (c *Cluster) admissionExpiry() mono.Time {
	admittedAt := c.Detector.State.Service.AdmittedAt
	if admittedAt.IsZero() {
		return 0
	}
	return admittedAt.Add(max(c.Settings.FailInterval.Duration, 2*c.Settings.ProxyCheckInterval.Duration+time.Second))
}

// newWALExpiry returns until when the last change of the member's position counts as recent.
func (c *Cluster) newWALExpiry(m *Member) mono.Time {
	maxAge := max(c.Settings.FailInterval.Duration/2, c.Detector.State.Store.MaxHeartbeatGap(c.Settings))
	return m.Observed.Position.Since.Add(maxAge)
}

// restartDeadline returns until when a standby that is gone since that time may only be restarting.
func (c *Cluster) restartDeadline(goneSince mono.Time) mono.Time {
	return goneSince.Add(c.Settings.FailInterval.Duration / 2)
}

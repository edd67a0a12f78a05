package judge

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
)

// The functions in this file judge whether the master serves clients (protocol.md F1, F2).

// servesClients reports whether there is evidence that clients can commit, other than a report of the master's keeper.
// It is meant for a routed master whose keeper doesn't report.
func (j *Judge) servesClients() bool {
	master := j.Master
	if !master.Converged && j.Record != nil && master.Timeline <= j.Record.Timeline {
		return false // without the store, its keeper doesn't complete the promotion
	}

	// Commits only may wait for a standby that seems unable to confirm them, so a successor must certainly commit.
	commits := func(m *election.Member) bool { return j.outageWith(m, byFailover) < noCommits }
	if j.commitsMayWait() && slices.ContainsFunc(j.Candidates(), commits) {
		return false
	}
	return !j.Timer.Expired(j.admissionExpiry()) || j.evidence.servedWithoutStore || j.writesForProxies()
}

// commitsMayWait reports whether a standby for which the master may wait seems unable to confirm commits.
func (j *Judge) commitsMayWait() bool {
	master := j.Master
	awaited := master.DB.Spec.SynchronousStandbys
	if master.Report != nil { // the previous list may be in force
		awaited = slices.Concat(awaited, master.Report.SynchronousStandbys)
	}

	return slices.ContainsFunc(awaited, func(uid string) bool {
		m, row := j.Member(uid), j.evidence.standbys[uid]
		outlastsRestart := row.finding == disconnected && j.Timer.Expired(j.restartDeadline(row.since))
		return m == nil || !m.Healthy || j.evidence.hasLostMaster(uid) || outlastsRestart || cannotConfirm(m)
	})
}

// cannotConfirm reports whether the standby has a WAL receiver that hangs, or a disk that can't be written.
func cannotConfirm(m *election.Member) bool {
	hangs := m.Report != nil && m.Streaming && m.Report.Stages.Get(cluster.StageReceive).State == cluster.Stalled
	return hangs || m.Keeper.DiskUnwritable.Active
}

// writesForProxies reports whether the master writes WAL that may be the commits of a proxy's clients. If every proxy
// is known not to reach it, the WAL is that of direct clients or background processes.
func (j *Judge) writesForProxies() bool {
	failing := j.Detector.ProxiesReporting(func(p cluster.ProxyInfo) bool {
		return p.FailsToReach(j.Master.UID, j.Settings.FailInterval.Duration)
	})
	allFail := len(failing) > 0 && cluster.SameSet(failing, j.Data.Proxy.Spec.EnabledProxies)
	return j.WritesWAL() && !allFail
}

// ServesBetterWithout reports whether clients could commit if the master continued without m, even if that is its last
// standby. It requires that a proxy reaches the master, because m could no longer replace it (protocol.md F3).
func ServesBetterWithout(c *election.Cluster, m *election.Member) bool {
	reportedAt := c.Master.Keeper.HeartbeatAt
	silentSince := reportedAt.Add(-m.Flush.Idle)
	if m.Observed.Missing.Active {
		silentSince = m.Observed.Missing.Since
	}
	if c.Settings.MinSynchronousStandbys > 0 || reportedAt.Sub(silentSince) < c.Settings.EffectiveSilenceTimeout() {
		return false
	}

	proxies := gatherEvidence(c).currentProxies()
	reached := func(p observation) bool { return p.finding != unreachable && p.at > silentSince }
	return len(proxies) == 0 || slices.ContainsFunc(proxies, reached)
}

// serviceDeadlines returns the deadlines of this file and of outage.go.
func (j *Judge) serviceDeadlines() []mono.Time {
	deadlines := []mono.Time{j.admissionExpiry()}
	for _, m := range j.Members {
		since := j.evidence.standbys[m.UID].since
		deadlines = append(deadlines, j.restartDeadline(since), j.restartDeadline(m.Keeper.HeartbeatAt))
	}
	return deadlines
}

// admissionExpiry returns until when the last probe that the master has admitted is evidence of service. It is zero if
// there was none.
func (j *Judge) admissionExpiry() mono.Time {
	admittedAt := j.Detector.State.Service.AdmittedAt
	if admittedAt.IsZero() {
		return 0
	}
	return admittedAt.Add(max(j.Settings.FailInterval.Duration, 2*j.Settings.ProxyCheckInterval.Duration+time.Second))
}

// restartDeadline returns until when a standby that is gone since that time may only be restarting.
func (j *Judge) restartDeadline(goneSince mono.Time) mono.Time {
	return goneSince.Add(j.Settings.FailInterval.Duration / 2)
}

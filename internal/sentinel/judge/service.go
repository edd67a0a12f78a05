package judge

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
)

// servesClients reports whether there is evidence that clients can commit, other than a report of the master's keeper.
//
// PostgreSQL outlives a keeper that has died, hangs or has lost the store. A failover would then interrupt a working
// service, so a routed master with a silent keeper stays while there is such evidence (protocol.md F2).
func (j *Judge) servesClients() bool {
	master := j.Master
	awaitsPromotion := !master.Converged && j.Record != nil && master.Timeline <= j.Record.Timeline
	if awaitsPromotion {
		return false // without the store, the master's keeper doesn't complete the promotion
	}

	// It is not certain that commits wait for a standby that seems unable to confirm them. So that doubt counts against
	// the master only if a successor could certainly commit.
	couldCommit := func(m *election.Member) bool { return j.outageWith(m, byFailover) < noCommits }
	if j.commitsMayWait() && slices.ContainsFunc(j.Candidates(), couldCommit) {
		return false
	}

	hasAdmittedProbe := !j.Timer.Expired(j.admissionExpiry())
	return hasAdmittedProbe || j.evidence.servedWithoutStore || j.writesForProxies()
}

// commitsMayWait reports whether a standby for which the master may wait seems unable to confirm commits.
func (j *Judge) commitsMayWait() bool {
	master := j.Master
	awaited := master.DB.Spec.SynchronousStandbys
	if master.Report != nil { // the keeper may not have applied the current list, and the previous one is then in force
		awaited = slices.Concat(awaited, master.Report.SynchronousStandbys)
	}

	return slices.ContainsFunc(awaited, func(uid string) bool {
		m, row := j.Member(uid), j.evidence.standbys[uid]
		if m == nil || !m.Healthy {
			return true
		}
		staysDisconnected := row.finding == disconnected && j.Timer.Expired(j.restartDeadline(row.since))
		return staysDisconnected || j.evidence.cannotReachMaster(uid) || j.cannotConfirm(m)
	})
}

// cannotConfirm reports whether the standby gets none of the master's WAL, has a WAL receiver that hangs, or has a disk
// that can't be written.
func (j *Judge) cannotConfirm(m *election.Member) bool {
	hangs := m.Report != nil && m.Streaming && m.Report.Stages.Get(cluster.StageReceive).State == cluster.Stalled
	return receivesNoWAL(m).HeldFor(j.MaxPositionGap(), j.Timer) || hangs || m.Service.Disk != ""
}

// writesForProxies reports whether the master writes WAL that may be the commits of a proxy's clients. If every proxy
// is known not to reach the master, the WAL is that of direct clients or background processes.
func (j *Judge) writesForProxies() bool {
	failing := j.Detector.LiveProxies(func(p cluster.ProxyInfo) bool {
		return p.FailsToReach(j.Master.UID, j.Settings.FailInterval.Duration)
	})
	allFail := len(failing) > 0 && cluster.SameSet(failing, j.Data.Proxy.Spec.EnabledProxies)
	return j.WritesWAL() && !allFail
}

// maxUnsent is how long a WAL sender that works may leave WAL unsent. Its standby's status message wakes it every 10 s
// (wal_receiver_status_interval).
const maxUnsent = 11 * time.Second

// ServesBetterWithout reports whether the master should continue without the listed standby m, even if m is its last
// one.
//
// With minSynchronousStandbys 0, the operator prefers commits without a standby to commits that wait. But once m has
// left the list, it can no longer replace the master. If the master is the one that is cut off, that would prolong the
// outage. So a proxy must have reached the master since m fell silent (protocol.md F3).
func ServesBetterWithout(c *election.Cluster, m *election.Member) bool {
	reportedAt := c.Master.Keeper.HeartbeatAt
	silentSince := reportedAt.Add(min(m.Flush.Unsent, maxUnsent) - m.Flush.Idle)
	if m.Observed.NoSender.Active {
		silentSince = m.Observed.NoSender.Since
	}
	hasTimedOut := reportedAt.Sub(silentSince) >= c.Settings.EffectiveSilenceTimeout()
	return hasTimedOut && !isOnlySaturated(c, m) && mayServeWithout(c, m, silentSince)
}

// isOnlySaturated reports whether a busy disk explains why the standby confirms nothing. Bulk work causes that on a
// healthy cluster, whose commits must keep their second copy. The standby's keeper finds out within seconds if the disk
// has failed instead, and wal_sender_timeout usually ends the wait before OverloadTimeout does.
func isOnlySaturated(c *election.Cluster, m *election.Member) bool {
	maxAge := c.Settings.SleepInterval.Duration + c.Settings.EffectiveSilenceTimeout()
	isCurrent := c.Master.Keeper.HeartbeatAt.Sub(m.Keeper.HeartbeatAt) < maxAge
	hasFailed := m.Observed.NoSender.Active || m.Keeper.Info.Unreachable == c.Master.UID || m.Service.Disk != ""
	return m.Keeper.Info.AwaitsDisk && isCurrent && !hasFailed && m.Flush.Idle < c.Settings.OverloadTimeout()
}

// ServesAfterDrain is like ServesBetterWithout for a standby whose keeper has announced that it will stop it. The
// master may have died just before, or may be stopping too.
func ServesAfterDrain(c *election.Cluster, m *election.Member) bool {
	drain := m.Keeper.Draining
	return drain.Active && !c.Master.Leaving && mayServeWithout(c, m, drain.Since)
}

// mayServeWithout reports whether the spec allows commits without a standby, and the master is known to have worked
// after the given time.
func mayServeWithout(c *election.Cluster, m *election.Member, after mono.Time) bool {
	if c.Settings.MinSynchronousStandbys > 0 || masterBlocksCommits(c, m) {
		return false
	}

	proxies := gatherEvidence(c).currentProxies()
	if len(proxies) == 0 {
		return !expectsProbe(c) && c.Master.Keeper.HeartbeatAt > after
	}
	hasReachedMaster := func(p observation) bool { return p.finding != unreachable && p.at > after }
	return slices.ContainsFunc(proxies, hasReachedMaster)
}

// masterBlocksCommits reports whether commits would hang without the standby m too.
//
// If a backend hangs while it holds SyncRepLock, the master still admits probes, and its standbys seem to confirm
// nothing. But it is their WAL senders that wait, for that lock (SyncRepReleaseWaiters in syncrep.c).
func masterBlocksCommits(c *election.Cluster, m *election.Member) bool {
	return m.Flush.Cause == cluster.WaitsForLock || c.Master.Service.CommitOutage() == cluster.OutageCommitsFail
}

// expectsProbe reports whether a proxy will probe the master. After an election or its own start, a proxy has no
// result for some seconds. A proxy of 0.17 doesn't probe, and no proxy probes a master without a peer port.
func expectsProbe(c *election.Cluster) bool {
	probing := c.Detector.LiveProxies(func(p cluster.ProxyInfo) bool { return p.Protocol.IsExtended() })
	return len(probing) > 0 && !c.Data.Keepers[c.Master.KeeperUID].Status.Peer.IsZero()
}

// serviceDeadlines returns the deadlines of this file and of outage.go.
func (j *Judge) serviceDeadlines() []mono.Time {
	deadlines := []mono.Time{j.admissionExpiry()}
	for _, m := range j.Members {
		since := j.evidence.standbys[m.UID].since
		deadlines = append(deadlines, j.restartDeadline(since), j.restartDeadline(m.Keeper.HeartbeatAt),
			receivesNoWAL(m).Deadline(j.MaxPositionGap()))
	}
	return deadlines
}

// admissionExpiry returns until when the last probe that the master has admitted is evidence of service. The result is
// zero if the master has admitted no probe.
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

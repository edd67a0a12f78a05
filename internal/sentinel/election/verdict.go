package election

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
)

// crashRecoveryTimeout is how long a crash recovery is awaited if a failover loses nothing. That takes about as long.
const crashRecoveryTimeout = 500 * time.Millisecond

// The values of Verdict.Delay.
const (
	awaitingKeeper    = "not replacing the master: it serves clients, although its keeper is silent"
	awaitingRecovery  = "not replacing the master yet: its PostgreSQL has failInterval to answer again"
	awaitingCandidate = "not replacing the master yet: the keepers that could take over have been silent too"
)

// Verdict says whether the master is replaced (protocol.md F2). The zero value keeps it. Its texts contain no
// times, so that they are the same in each pass.
type Verdict struct {
	// Failure is why a failover must replace the master, or "". Delay, unless "", is why it doesn't start yet.
	Failure, Delay string
	// Successors, unless nil, are the only candidates whose election helps. The master could continue, so the winner
	// must have all its commits.
	Successors []*Member
	// Cooldown is true if the cause may follow the master to its successor.
	Cooldown bool

	// Move is why a switchover should replace the master, or "". Its target must pass [Cluster.CouldServe].
	Move string
}

// Judge decides whether the master is replaced: only if clients can't commit, and only if that helps.
func (c *Cluster) Judge() Verdict {
	e, master := c.gatherEvidence(), c.Master

	// A proxy without the store can't refute a suspicion. That matters where a needless failover loses commits.
	refuted := e.servedWithoutStore && !c.Synchronous()

	var failure string
	switch {
	case !master.Healthy:
		failure = "the master's " + string(c.Detector.Diagnose(master.DB))
	case c.MasterSuspected() && !refuted && (!c.Routed() || len(c.committingSuccessors()) > 0):
		failure = detector.DescribeSuspicion(c.Detector.State.Suspicion.Cause)
	case c.MasterLostCommits():
		failure = "the master has lost WAL"
	case master.ConvergenceTimedOut && (!c.Routed() || master.DB.Status.CurrentGeneration == 0):
		failure = "the master has not become a primary in time"
	default:
		return c.judgeRunning(e)
	}
	return Verdict{Failure: failure, Delay: c.delay(e, c.Detector.Suspected(master.DB) && !refuted)}
}

// delay returns why the failover of a failed master doesn't start yet, or "".
func (c *Cluster) delay(e evidence, suspected bool) string {
	d, master := c.Detector, c.Master
	cause := d.Diagnose(master.DB)
	outlived := func(m *Member) bool { return d.Outlived(m.Keeper, master.Keeper) }

	// A keeper that was suspended reports an unhealthy instance until it has taken a new sample.
	resumedAt := master.Keeper.ResumedAt
	recoveryDeadline := max(resumedAt.Add(c.Detector.State.Store.MaxHeartbeatGap(c.Settings)),
		min(resumedAt, master.Observed.Failing.Since).Add(c.Settings.FailInterval.Duration))

	switch {
	case master.Healthy || !c.Routed() || suspected || c.MasterLostCommits():
	case cause == detector.KeeperSilent && c.servesClients(e):
		return awaitingKeeper
	case cause == detector.KeeperSilent:
		// If the verdict is unknown, another leader has timed the silence, and may have had evidence of service.
		if d.Keeper(master.KeeperUID) == detector.Unknown || !slices.ContainsFunc(c.Candidates(), outlived) {
			return awaitingCandidate
		}
	case cause == detector.Unresponsive || cause == detector.ConnectionsStall:
		if !resumedAt.IsZero() && !c.Timer.Expired(recoveryDeadline) {
			return awaitingRecovery
		}
	}

	if !c.hasReportingCandidate() {
		return awaitingCandidate
	}
	return ""
}

// judgeRunning decides about a master that is recorded as healthy.
func (c *Cluster) judgeRunning(e evidence) Verdict {
	master, failInterval := c.Master, c.Settings.FailInterval.Duration
	lasted := func(since mono.Time, d time.Duration) bool { return !since.IsZero() && c.Timer.Expired(since.Add(d)) }
	successors := c.runningSuccessors()
	fast := c.Settings.FastFailover && c.Synchronous() && len(successors) > 0
	mayMove := !c.Data.Cluster.Status.InCooldown(c.Timer.Wall)

	if e.keeper.finding == crashed && fast && mayMove && lasted(e.keeper.since, crashRecoveryTimeout) {
		return Verdict{Failure: "the master's PostgreSQL has crashed", Successors: successors, Cooldown: true}
	}
	if !master.ReportedHealthy() || master.Keeper.Info.Downtime != "" {
		return Verdict{}
	}

	withHealthyDisks := c.Select(func(m *Member) bool {
		getsAllWAL := c.Synchronous() || (m.Streaming && !m.Observed.Missing.Active && m.Flush.State != cluster.Stalled)
		return slices.Contains(successors, m) && len(m.Keeper.Info.DegradedDisks) == 0 && getsAllWAL
	})
	diskFailed := e.keeper.finding == unwritable && lasted(e.keeper.since, failInterval/3)
	if diskFailed && len(withHealthyDisks) > 0 && !(master.diskHangs() && c.writesWAL()) {
		return Verdict{Failure: "a disk of the master can't be written", Successors: withHealthyDisks}
	}

	// Reports that a master can't be reached may be from before its restart.
	healthySince := master.Observed.Failing.Since // it is not failing, so this is when that ended
	if fast && lasted(healthySince, c.Settings.EffectiveSilenceTimeout()) && c.lacksStandbys(e) {
		return Verdict{Failure: "the master's synchronous standbys can't reach it"}
	}

	noProxyReaches := lasted(healthySince, failInterval) && lasted(e.unreachableSince(), failInterval)
	idle := !c.writesForProxies()
	preparing := c.Detector.Records.Switchover != nil // its checkpoint writes WAL
	candidates := c.Candidates()
	reachesMaster := func(m *Member) bool { return !e.hasLostMaster(m.UID) }
	switch {
	case noProxyReaches && idle && len(candidates) > 0 && !slices.ContainsFunc(candidates, reachesMaster):
		return Verdict{Failure: "no proxy and no candidate can reach the master"}
	case mayMove && noProxyReaches && (idle || preparing):
		return Verdict{Move: "no proxy can reach the master"}
	case mayMove && master.Report.Crashes >= cluster.RepeatedCrashes:
		return Verdict{Move: "the master's PostgreSQL crashes repeatedly"}
	}
	return Verdict{}
}

// CouldServe reports whether a switchover to m helps: it reaches the master, a proxy reaches it, and it can write.
func (c *Cluster) CouldServe(m *Member) bool {
	e := c.gatherEvidence()
	lacksGrants := func(p cluster.ProxyInfo) bool { return slices.Contains(p.Withheld, m.KeeperUID) }
	reachable := len(c.Detector.ProxiesReporting(lacksGrants)) < max(1, len(e.proxies))
	return reachable && !e.hasLostMaster(m.UID) && !m.Keeper.DiskUnwritable.Active
}

// servesClients reports whether clients can commit although the master's keeper is silent.
func (c *Cluster) servesClients(e evidence) bool {
	master, failInterval := c.Master, c.Settings.FailInterval.Duration
	awaited := master.DB.Spec.SynchronousStandbys
	if !master.Converged && c.Record != nil && master.Timeline <= c.Record.Timeline {
		return false // without the store, its keeper doesn't complete the promotion
	}
	if !master.Converged && master.Report != nil { // the previous list may be in force
		awaited = slices.Concat(awaited, master.Report.SynchronousStandbys)
	}
	if len(c.runningSuccessors()) == 0 { // a successor would certainly wait, and the master only may
		awaited = nil
	}
	for _, uid := range awaited {
		m, row := c.Member(uid), e.standbys[uid]
		outlastsRestart := row.finding == disconnected && c.Timer.Expired(row.since.Add(failInterval/2))
		if m == nil || !m.Healthy || row.finding == unreachable || outlastsRestart || m.cannotConfirm() {
			return false
		}
	}

	admittedAt := c.Detector.State.Service.AdmittedAt
	maxAge := max(failInterval, 2*c.Settings.ProxyCheckInterval.Duration+time.Second)
	admits := !admittedAt.IsZero() && !c.Timer.Expired(admittedAt.Add(maxAge))
	return admits || e.servedWithoutStore || c.writesForProxies()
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
	maxAge := max(c.Settings.FailInterval.Duration/2, c.Detector.State.Store.MaxHeartbeatGap(c.Settings))
	return slices.ContainsFunc(c.Members, func(m *Member) bool {
		fromMaster := m.ReportedHealthy() && (m == c.Master || m.Report.ReceiverUp)
		return fromMaster && !c.Timer.Expired(m.Observed.Position.Since.Add(maxAge))
	})
}

// lacksStandbys reports whether commits wait for a standby that has lost the master, and no change of the list helps.
func (c *Cluster) lacksStandbys(e evidence) bool {
	remaining := len(slices.DeleteFunc(c.possibleSyncStandbys(), func(m *Member) bool { return e.hasLostMaster(m.UID) }))
	isolated := remaining == 0 && !e.unreachableSince().IsZero()
	tooFew := remaining < int(c.Settings.MinSynchronousStandbys)
	return (tooFew || isolated) && slices.ContainsFunc(c.Master.DB.Spec.SynchronousStandbys, e.hasLostMaster)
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

	proxies := slices.DeleteFunc(c.gatherEvidence().proxies, func(p observation) bool { return !p.current })
	reached := func(p observation) bool { return p.finding != unreachable && p.at > silentSince }
	return len(proxies) == 0 || slices.ContainsFunc(proxies, reached)
}

// committingSuccessors returns the candidates that report, can write, and would have enough standbys to commit.
func (c *Cluster) committingSuccessors() []*Member {
	standbys := c.possibleSyncStandbys()
	return slices.DeleteFunc(c.Candidates(), func(m *Member) bool {
		others := len(standbys)
		if slices.Contains(standbys, m) {
			others--
		}
		wouldWait := c.Settings.Synchronous() && others < int(c.Settings.MinSynchronousStandbys)
		return wouldWait || m.Keeper.DiskUnwritable.Active || !c.Detector.Reporting(m.Keeper)
	})
}

// runningSuccessors returns the committingSuccessors that could be elected now. Only they can replace a master that
// runs: a fence for one that is restarting would disconnect clients until it is back.
func (c *Cluster) runningSuccessors() []*Member {
	return slices.DeleteFunc(c.committingSuccessors(), func(m *Member) bool { return !m.Running() })
}

// possibleSyncStandbys returns the standbys that could confirm the commits of a master that they reach.
func (c *Cluster) possibleSyncStandbys() []*Member {
	return c.Select(func(m *Member) bool {
		hasData := m.IsStandby && (m.State == Ready || m.State == Converging)
		return hasData && m.CanBeSynchronous && m.Running() && c.Detector.Reporting(m.Keeper)
	})
}

// cannotConfirm reports whether the standby has a WAL receiver that hangs, or a disk that can't be written.
func (m *Member) cannotConfirm() bool {
	hangs := m.Streaming && m.Report != nil && m.Report.Stages.Get(cluster.StageReceive).State == cluster.Stalled
	return hangs || m.Keeper.DiskUnwritable.Active
}

// diskHangs reports whether a write to a disk of its keeper doesn't return. The disk may only be slow.
func (m *Member) diskHangs() bool {
	hangs := func(disk cluster.DegradedDisk) bool { return disk.State == cluster.DiskStalled }
	return slices.ContainsFunc(m.Keeper.Info.DegradedDisks, hangs)
}

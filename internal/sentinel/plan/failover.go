package plan

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/syncrep"
)

// masterFailure returns why the master must be replaced, or "". The text contains no times, so that
// it is the same in each pass.
func masterFailure(c *election.Cluster) string {
	master := c.Master
	switch {
	case !master.Healthy:
		return explainMasterUnhealthy(c)
	case c.MasterSuspected():
		return detector.DescribeSuspicion(c.Detector.State.Suspicion.Cause)
	case c.MasterLostCommits():
		return "the master has lost WAL"
	case c.Routed() && master.DB.Status.CurrentGeneration > 0:
		return "" // replacing a master that serves, but can't apply a change, would cause an outage
	case master.ConvergenceTimedOut:
		return "the master has not become a primary in time"
	}
	return ""
}

func explainMasterUnhealthy(c *election.Cluster) string {
	switch c.Detector.Diagnose(c.Master.DB) {
	case detector.ForceFailed:
		return "the master was failed by an operator"
	case detector.KeeperStopped:
		return "the master's keeper was stopped"
	case detector.KeeperSilent:
		return "the master's keeper is silent"
	case detector.StartFailed:
		return "the master's PostgreSQL does not start"
	case detector.LoginRejected:
		return "the master's keeper can't log in to PostgreSQL"
	case detector.ConnectionsStall:
		return "the master's PostgreSQL answers no new connections"
	default:
		return "the master's PostgreSQL does not answer"
	}
}

// failOver takes the next step to replace a failed master: fence the proxies, wait until all are
// fenced, elect. The order is the same for every failure, because even a backend of a dead master may
// still acknowledge a commit (doc/protocol.md S2).
func failOver(d *draft, c *election.Cluster, why string) {
	master := c.Master
	switch {
	case len(c.Candidates()) == 0:
		reportNoCandidates(d, c, why)
		restoreRoute(d, c)

	case servesWithoutStore(c):
		d.wait(master.Notice(event.Warning,
			"not replacing the master: it serves clients, but its keeper does not reach the store", why))

	case masterMayRecover(c):
		d.wait(master.Notice(event.Warning,
			"not replacing the master yet: its PostgreSQL has failInterval to answer again", why))

	case !electionCanFollow(c):
		d.wait(master.Notice(event.Warning,
			"not replacing the master yet: the keepers that could take over have been silent too", why))
		restoreRoute(d, c)

	case !c.Fenced():
		fence(d)
		failed := master.Event(event.MasterFailed, why)
		failed.Evidence = d.detector.FailureEvidence(master.DB)
		d.emit(failed)

	case awaitFence(d, c):
		choice := c.Choose()
		reportGate(d, c, choice)
		if choice.Gate == 0 {
			recordMasterDeath(d, master)
			elect(d, c, choice.Best, why)
		}
	}
}

// servesWithoutStore reports whether the master's keeper has lost only the store, and clients don't notice that
// (doc/protocol.md S7).
func servesWithoutStore(c *election.Cluster) bool {
	if !c.Routed() || !masterIsSilent(c) || c.Detector.Suspected(c.Master.DB) {
		return false
	}
	return c.Detector.StillGrants(c.Master.Keeper) && admitsUsers(c) && standbysConfirm(c)
}

// masterMayRecover reports whether it is too early to replace a master whose PostgreSQL doesn't answer, although the
// DB is recorded as unhealthy already, because its keeper has been silent (doc/protocol.md S7, S21).
func masterMayRecover(c *election.Cluster) bool {
	d, master := c.Detector, c.Master
	if !c.Routed() || master.Healthy || d.Suspected(master.DB) || c.MasterLostCommits() {
		return false
	}
	if cause := d.Diagnose(master.DB); cause != detector.Unresponsive && cause != detector.ConnectionsStall {
		return false
	}

	failing, failInterval := master.Observed.Failing, d.Settings.FailInterval.Duration
	failedRecently := failing.Active && !failing.HeldFor(failInterval, d.Timer)
	failedOnReturn := failedRecently && resumedWithin(d, master, failInterval)
	return failedOnReturn || d.StillGrants(master.Keeper) || masterReportMayBeStale(c)
}

// masterReportMayBeStale reports whether the master's keeper has only just ended a silence that all candidates' keepers
// have shared. A keeper that was suspended reports an unhealthy instance until it has taken a new sample.
func masterReportMayBeStale(c *election.Cluster) bool {
	d := c.Detector
	keptReporting := func(m *election.Member) bool { return !resumedWithin(d, m, d.Settings.FailInterval.Duration) }
	return resumedWithin(d, c.Master, d.State.Store.MaxHeartbeatGap(&d.Settings)) &&
		!slices.ContainsFunc(c.Candidates(), keptReporting)
}

// resumedWithin reports whether m's keeper has ended a silence within the period.
func resumedWithin(d *detector.Detector, m *election.Member, period time.Duration) bool {
	return !m.Keeper.ResumedAt.IsZero() && !d.Timer.Expired(m.Keeper.ResumedAt.Add(period))
}

// admitsUsers reports whether the master was in service when its keeper fell silent. Without the store, the keeper
// completes neither a start nor a promotion.
func admitsUsers(c *election.Cluster) bool {
	master := c.Master
	if !master.Converged && c.Record != nil && master.Timeline <= c.Record.Timeline {
		return false
	}
	// A sentinel that has started since has no report. If logins still hang, the proxies report that.
	return master.Report == nil || master.Report.Healthy || master.Report.Login.Failure == cluster.LoginUnanswered
}

// standbysConfirm reports whether all standbys for which the master's commits may wait are connected to it.
func standbysConfirm(c *election.Cluster) bool {
	master := c.Master
	awaited := master.DB.Spec.SynchronousStandbys
	if !master.Converged { // the previous list may be in force
		inSync := master.DB.Status.SynchronousStandbys
		if c.Synchronous() && len(inSync) < int(c.Settings.MinSynchronousStandbys) {
			return false
		}
		awaited = slices.Concat(awaited, master.DB.Spec.Followers)
		if master.Report != nil {
			awaited = slices.Concat(awaited, master.Report.SynchronousStandbys)
		}
	}

	return !slices.ContainsFunc(awaited, func(uid string) bool {
		m := c.Member(uid)
		return m == nil || !m.Healthy || hasLostMaster(c.Detector, m)
	})
}

// hasLostMaster reports whether a standby has been out of touch with the master for longer than a restart takes.
func hasLostMaster(d *detector.Detector, m *election.Member) bool {
	unreachable := func(p event.Problem) bool { return p.Code == event.KeeperLostMaster }
	return slices.ContainsFunc(m.Keeper.Info.Problems, unreachable) ||
		m.Observed.Disconnected.HeldFor(d.Settings.FailInterval.Duration/2, d.Timer)
}

// electionCanFollow reports whether an election could follow a fence (doc/protocol.md S21).
func electionCanFollow(c *election.Cluster) bool {
	if c.Fenced() || !masterIsSilent(c) || c.Detector.Suspected(c.Master.DB) {
		return c.HasReportingCandidate()
	}
	if c.Detector.Keeper(c.Master.KeeperUID).Liveness == detector.Unknown {
		return false // another leader has timed the silence, and has kept the route, possibly for grants (S7)
	}
	return slices.ContainsFunc(c.Candidates(), func(m *election.Member) bool {
		return c.Detector.Outlived(m.Keeper, c.Master.Keeper)
	})
}

// masterIsSilent reports whether the master has failed only because its keeper sends no heartbeats.
func masterIsSilent(c *election.Cluster) bool {
	return c.Detector.Diagnose(c.Master.DB) == detector.KeeperSilent && !c.MasterLostCommits()
}

// restoreRoute ends a fence that no election can follow, if PostgreSQL may still serve (doc/protocol.md S21).
func restoreRoute(d *draft, c *election.Cluster) {
	if !c.Fenced() || !wasLastRouted(d) {
		return
	}
	if masterIsSilent(c) && c.MasterReportedServing() {
		d.data.Proxy.Spec.MasterDBUID = c.Master.UID
		bumpRoute(d)
		d.emit(c.Master.Event(event.ProxiesRouted, "no standby can replace it"))
	}
}

func reportNoCandidates(d *draft, c *election.Cluster, why string) {
	if c.AwaitsCatchUp() {
		d.wait(c.Master.Notice(event.Info, "waiting for a standby to catch up with the failed master", why))
		return
	}

	d.irreplaceable = true
	loss, remedy := c.LastResort()
	problem := c.Master.Event(event.NoEligibleMasters, why+"; "+c.ExplainNoCandidates()+loss)
	problem.Remedy = remedy
	d.wait(problem)
}

func reportGate(d *draft, c *election.Cluster, choice election.Choice) {
	for _, m := range choice.Impersonated {
		d.wait(m.Event(event.SyncStandbyIneligible, fmt.Sprintf(
			"it has replayed up to %s, but another client has confirmed %s in its name: is a copy of its machine running? "+
				"Only the master and that copy have the commits in between",
			m.ReplayPosition, c.Master.Report.Replayed[m.UID])))
	}

	switch choice.Gate {
	case election.FinalPositions:
		d.wait(event.Event{Level: event.Debug, Message: "waiting for the standbys' final WAL positions"})
	case election.LastWAL:
		d.wait(event.Event{Level: event.Info, Message: "waiting for the last WAL of the failed master", DB: choice.Best.UID})
	case election.FollowerReports, election.LegacyLeases: // too short to be worth a log line
	}
}

// elect makes winner the master. c is stale afterwards.
func elect(d *draft, c *election.Cluster, winner *election.Member, why string) {
	old, clusterUID := c.Master, d.data.Cluster.UID
	elected := winner.Event(event.MasterElected, fmt.Sprintf(
		"replaces keeper %s (%s); position %s, the old master's last known position %s",
		old.KeeperUID, why, winner.Position, c.LastKnownPosition()))
	elected.Evidence = c.Evidence(winner)
	d.emit(elected)

	record := &cluster.ElectionRecord{
		ClusterUID: clusterUID,
		DB:         winner.UID,
		Timeline:   winner.Timeline,
		Previous:   old.UID,
		Route:      d.data.Proxy.Generation,
		AllFenced:  len(unfencedProxies(c)) == 0,
	}
	record.PositionFinal = elected.Evidence.Complete || winner.HasFinalPosition()
	if c.MayHaveForked(winner) {
		d.records.Forked[old.UID] = winner.UID
	}
	d.wal.forgetAttested()

	role := d.settings.Role
	if old.DB.Spec.Role == cluster.RoleMaster {
		role = cluster.RoleMaster // a primary is never replaced by the master of a standby cluster
	}
	old.DB.Spec.Followers = []string{}
	assignMasterRole(winner.DB, role, d.settings)
	winner.DB.Spec.InitMode = cluster.InitNone
	d.data.Cluster.Status.Master = winner.UID

	c = d.members()
	followers := firstFollowers(c)
	for _, m := range followers {
		follow(m.DB, winner.DB)
	}
	preparePromotion(d, c, record, followers)
}

// firstFollowers returns the standbys that follow a newly elected master at once. Those that are ahead
// of it do so only if its keeper fetches their WAL before the promotion (doc/protocol.md K17). Otherwise
// they wait until it has a timeline to compare with: under a keeper of 0.17 they would confirm commits
// that they don't have (K5).
func firstFollowers(c *election.Cluster) []*election.Member {
	master := c.Master
	fetchesWAL := master.DB.Spec.Role == cluster.RoleMaster && !master.Legacy
	return c.Select(func(m *election.Member) bool {
		running := m.State == election.Ready || m.State == election.Converging
		notAhead := m.Position <= master.Position || fetchesWAL
		canFollow := !m.Forked && m.Timeline == master.Timeline && notAhead
		return m.IsStandby && running && canFollow
	})
}

// preparePromotion gives a DB that is about to be promoted its first synchronous standbys, none of which is known
// to be in sync yet (doc/protocol.md S10), and completes the record of its election.
func preparePromotion(d *draft, c *election.Cluster, record *cluster.ElectionRecord, followers []*election.Member) {
	master := c.Master.DB
	if d.settings.Synchronous() {
		syncrep.Apply(master, syncrep.Initial(c, followers), nil, d.settings)
	} else {
		syncrep.Disable(master)
	}

	record.SynchronousStandbys = master.Spec.SynchronousStandbys
	d.elected = record
}

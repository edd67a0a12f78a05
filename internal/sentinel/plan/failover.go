package plan

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/judge"
	"stolon/internal/sentinel/syncrep"
)

// failOver takes the next step to replace a failed master. One pass fences the proxies, further passes wait until all
// are fenced, and a last one elects the successor. The order is the same for every failure, because even a backend of a
// dead master may still acknowledge a commit (protocol.md S2).
func failOver(d *draft, j *judge.Judge, verdict judge.Verdict) {
	c := j.Cluster
	master, why := c.Master, string(verdict.Failure)
	switch {
	case c.Fenced() && election.KeepsMarkedMaster(c):
		d.keeperOf(master.DB).Status.ClearForceFail()
		d.emit(master.Event(event.FailkeeperRefused, "no standby has received all commits of the master"))
		restoreRoute(d, c)

	case len(c.Candidates()) == 0:
		reportNoCandidates(d, c, why)
		restoreRoute(d, c)

	case verdict.Delay != "":
		d.wait(master.Notice(event.Warning, string(verdict.Delay), why))
		restoreRoute(d, c)

	case !c.Fenced():
		fence(d, "the master on keeper "+master.KeeperUID+" has failed: "+why)
		failed := master.Event(event.MasterFailed, why)
		failed.Evidence = j.FailureEvidence()
		d.emit(failed)

	case awaitFence(d, c):
		winner, waiting := election.Choose(c, verdict.Candidates, verdict.Lossless)
		d.wait(waiting...)
		if winner != nil {
			recordMasterDeath(d, master)
			winner.DB.Status.UnarchivedFrom = master.DB.Status.UnarchivedFrom // that master may never return
			elect(d, c, winner, why)
			recordCooldowns(d, verdict.Cooldown)
		}
	}
}

// recordCooldowns records that the master is being changed. cause is "" unless the change starts a cooldown.
//
// Any other change of master ends the cooldown for an unreachable master. That change may elect a DB that no proxy
// reaches, and the cooldown would then forbid the repair (protocol.md F2).
func recordCooldowns(d *draft, cause cluster.CooldownCause) {
	status := &d.data.Cluster.Status
	delete(status.Cooldowns, cluster.CooldownUnreachable)
	if cause == "" {
		return
	}

	if status.Cooldowns == nil {
		status.Cooldowns = map[cluster.CooldownCause]time.Time{}
	}
	status.Cooldowns[cause] = d.timer.Wall.Add(cluster.Cooldown)
}

// restoreRoute ends a fence that no election can follow, if only the master's keeper is silent. All keepers may be
// frozen while PostgreSQL still serves, and the fence would then be the only cause of the outage (protocol.md F2).
func restoreRoute(d *draft, c *election.Cluster) {
	wasFencedForFailover := c.Fenced() && wasLastRouted(d)
	onlySilent := c.Detector.Diagnose(c.Master.DB) == detector.KeeperSilent && !c.MasterLostCommits()
	if wasFencedForFailover && onlySilent && c.MasterReportedServing() {
		endFence(d, c.Master)
		d.emit(c.Master.Event(event.ProxiesRouted, "no standby can replace it"))
	}
}

// reportNoCandidates reports why the failed master can't be replaced, and what an operator can do.
func reportNoCandidates(d *draft, c *election.Cluster, why string) {
	if election.AwaitsCatchUp(c) {
		d.wait(c.Master.Notice(event.Info, "waiting for a standby to catch up with the failed master", why))
		return
	}

	d.irreplaceable = true
	loss, remedy := election.LastResort(c)
	problem := c.Master.Event(event.NoEligibleMasters, why+"; "+election.ExplainNoCandidates(c)+loss)
	problem.Remedy = remedy
	d.wait(problem)
}

// elect makes winner the master, and gives it its followers and its first synchronous standbys in the same write. c is
// stale afterwards.
func elect(d *draft, c *election.Cluster, winner *election.Member, why string) {
	old, clusterUID := c.Master, d.data.Cluster.UID
	elected := winner.Event(event.MasterElected, fmt.Sprintf(
		"replaces keeper %s (%s); position %s, the old master's last known position %s",
		old.KeeperUID, why, winner.Position, c.LastKnownPosition()))
	elected.Evidence = election.Summarize(c, winner)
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

// firstFollowers returns the standbys that follow a newly elected master at once.
//
// A standby may be ahead of the elected one, for example because it can't be master. It follows only if the master's
// keeper fetches the missing WAL before the promotion (protocol.md K17). A keeper of 0.17 doesn't, and the standby
// would then confirm commits that it doesn't have, because PostgreSQL compares only positions (K5); see
// ProcessStandbyReplyMessage in walsender.c. So that standby waits until the master has a new timeline to compare with.
func firstFollowers(c *election.Cluster) []*election.Member {
	master := c.Master
	fetchesWAL := master.DB.Spec.Role == cluster.RoleMaster && !master.MayBeLegacy
	return c.Select(func(m *election.Member) bool {
		running := m.State == election.Ready || m.State == election.Converging
		notAhead := m.Position <= master.Position || fetchesWAL
		canFollow := !m.Forked && m.Timeline == master.Timeline && notAhead
		return m.IsStandby && running && canFollow
	})
}

// preparePromotion gives a DB that is about to be promoted its first synchronous standbys, none of which is known
// to be in sync yet (protocol.md S10), and completes the record of its election.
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

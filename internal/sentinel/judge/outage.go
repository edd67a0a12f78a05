package judge

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
)

// Outage returns why no client is served (protocol.md F4). reported is the outage that the heartbeats state by
// themselves. Outage corrects it with the evidence that this sentinel has collected over time. The result is only shown
// to operators.
func (j *Judge) Outage(reported cluster.Outage) cluster.Outage {
	master := j.Master

	// The heartbeats omit a proxy that serves clients without the store, and such a proxy disproves these outages.
	byProxies := []cluster.Outage{cluster.OutageNoProxy, cluster.OutageNotEnabled, cluster.OutageUnreachable}
	isDisproved := j.evidence.servedWithoutStore && slices.Contains(byProxies, reported)
	if reported != cluster.NoOutage && !isDisproved {
		return reported
	}
	if !master.Liveness.IsLive() || master.Report == nil {
		return j.outageWithoutKeeper()
	}

	// The reported outage takes a proxy's sessions for proof of service. But clients whose logins fail also count as
	// sessions for a moment, so only new WAL proves that there are others.
	isPrimary := master.DB.Spec.Role == cluster.RoleMaster
	if master.Service.Cause == cluster.LoginFails && isPrimary && !j.WritesWAL() {
		return cluster.OutageLoginsFail
	}
	return master.Service.CommitOutage()
}

// outageWithoutKeeper returns the outage of a master whose keeper doesn't report, although a proxy may reach the
// master.
func (j *Judge) outageWithoutKeeper() cluster.Outage {
	isRejected := func(p observation) bool { return p.finding == rejected }
	switch {
	case j.suspicionStands():
		return cluster.OutageUnreachable
	case j.awaitsLostStandby():
		return cluster.OutageCommitsWait
	case slices.ContainsFunc(j.evidence.currentProxies(), isRejected) && !j.servesClients():
		return cluster.OutageNotReady
	}
	return cluster.NoOutage
}

// awaitsLostStandby reports whether commits wait for a standby, as far as that is known without the master's keeper. A
// standby whose keeper is silent too counts as lost only after the time that a restart may take.
func (j *Judge) awaitsLostStandby() bool {
	spec := j.Master.DB.Spec
	listed := j.Select(func(m *election.Member) bool { return j.Master.DB.Lists(m.UID) })
	// During a pause, a keeper that stops leaves its instance running, and nothing shows whether that confirms commits.
	isLeftRunning := func(m *election.Member) bool { return j.Detector.State.Paused && m.Keeper.Info.Stopping }
	isSilent := func(m *election.Member) bool {
		return !m.Liveness.IsLive() && j.Timer.Expired(j.restartDeadline(m.Keeper.HeartbeatAt))
	}

	switch {
	case !j.Synchronous(), slices.ContainsFunc(listed, isLeftRunning):
		return false
	case len(spec.ExternalSynchronousStandbys) > 0: // the placeholder never confirms a commit
		return true
	}
	return j.commitsMayWait() || slices.ContainsFunc(listed, isSilent)
}

// NeedsOperator reports whether no process can end the outage. v is the result of [Judge.Verdict].
func (j *Judge) NeedsOperator(o cluster.Outage, v Verdict) bool {
	switch {
	case j.endsWithoutChangeOfMaster(o, v):
		return false
	case o == cluster.OutageNoProxy, j.Detector.State.Paused: // no change of master would help, or none is allowed
		return true
	case v.Move != "", j.Detector.Records.Switchover.HoldsClients(): // a switchover is due or under way
		return false
	case o == cluster.OutageCommitsWait && v.Delay == ServesWithoutKeeper: // no successor could commit either
		return true
	case v.Failure != "": // a failover is due, and needs a candidate
		return len(j.Candidates()) == 0 && !election.AwaitsCatchUp(j.Cluster)
	}

	recoversInPlace := o == cluster.OutageNotReady || v.Tolerated == RepeatedCrashes
	if v.Tolerated != "" && !recoversInPlace {
		return true
	}

	// No trigger applies yet. These outages end when the delay of their trigger has passed, if there is a successor.
	keeperIsSilent := !j.Master.Liveness.IsLive()
	if keeperIsSilent || o == cluster.OutageUnreachable || j.masterCommitsStalled().Active {
		return len(j.Successors()) == 0
	}

	awaitsDiskTrigger := o == cluster.OutageCommitsFail && j.Master.Service.Disk != ""
	isTransient := o == cluster.OutageFenced || o == cluster.OutageNotReady
	return !awaitsDiskTrigger && !isTransient
}

// endsWithoutChangeOfMaster reports whether there is no outage, or one that the leader's routine steps end: it enables
// the proxies, routes them to a healthy master, or lists further standbys.
func (j *Judge) endsWithoutChangeOfMaster(o cluster.Outage, v Verdict) bool {
	keeperIsLive := j.Master.Liveness.IsLive()
	switch o {
	case cluster.NoOutage, cluster.OutageNotEnabled:
		return true
	case cluster.OutageFenced:
		return keeperIsLive && j.Master.ReportedHealthy() && v.Failure == ""
	case cluster.OutageCommitsWait:
		return keeperIsLive && j.expectsSyncStandbys()
	}
	return false
}

// expectsSyncStandbys reports whether enough keepers run for minSynchronousStandbys. During a pause only running
// standbys count, because keepers start no instance and get no new DB.
func (j *Judge) expectsSyncStandbys() bool {
	required := int(j.Settings.MinSynchronousStandbys)
	if j.Detector.State.Paused {
		return len(j.possibleSyncStandbys()) >= required
	}

	var running int
	for uid, k := range j.Data.Keepers {
		if uid != j.Master.KeeperUID && k.MayBeSynchronous() && j.Detector.Keeper(uid).IsLive() {
			running++
		}
	}
	return running >= required
}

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
	byProxies := []cluster.Outage{cluster.OutageNoProxy, cluster.OutageNotEnabled, cluster.OutageUnreachable}
	if reported != cluster.NoOutage && !(j.evidence.servedWithoutStore && slices.Contains(byProxies, reported)) {
		return reported
	}
	if !master.Liveness.IsLive() || master.Report == nil {
		return j.outageWithoutKeeper()
	}

	// Clients whose logins fail count as sessions of a proxy for a moment, so only new WAL proves that there are others.
	isPrimary := master.DB.Spec.Role == cluster.RoleMaster
	if master.Report.Login.Failure == cluster.LoginFails && isPrimary && !j.WritesWAL() {
		return cluster.OutageLoginsFail
	}
	return master.Report.OutageOfCommits(master.DB)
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
	isLeftRunning := func(m *election.Member) bool { return j.Detector.State.Paused && m.Keeper.Info.Stopping }
	isSilent := func(m *election.Member) bool {
		return !m.Liveness.IsLive() && j.Timer.Expired(j.restartDeadline(m.Keeper.HeartbeatAt))
	}

	switch {
	case !j.Synchronous(), slices.ContainsFunc(listed, isLeftRunning):
		return false
	case len(spec.ExternalSynchronousStandbys) > 0:
		return true
	}
	return j.commitsMayWait() || slices.ContainsFunc(listed, isSilent)
}

// NeedsOperator reports whether no process can end the outage. v is the result of [Judge.Verdict].
func (j *Judge) NeedsOperator(o cluster.Outage, v Verdict) bool {
	reports := j.Master.Liveness.IsLive()
	isAboutToBeRouted := o == cluster.OutageFenced && reports && j.Master.ReportedHealthy() && v.Failure == ""
	recoversInPlace := o == cluster.OutageNotReady || v.Tolerated == RepeatedCrashes

	// These outages end when the delay of their trigger has passed.
	awaitsReachabilityTrigger := o == cluster.OutageUnreachable &&
		(j.isOn(UnreachableByAll) || j.isOn(UnreachableByProxies))
	awaitsDiskTrigger := o == cluster.OutageCommitsFail && j.Master.Keeper.DiskUnwritable.Active && j.isOn(DiskUnwritable)
	awaitsCommitTrigger := j.masterCommitsStalled().Active

	switch {
	case o == cluster.NoOutage, o == cluster.OutageNotEnabled, isAboutToBeRouted:
		return false
	case o == cluster.OutageCommitsWait && reports && j.expectsSyncStandbys():
		return false
	case o == cluster.OutageNoProxy, j.Detector.State.Paused:
		return true
	case v.Move != "", j.Detector.Records.Switchover.HoldsClients():
		return false
	case o == cluster.OutageCommitsWait && v.Delay == ServesWithoutKeeper: // no successor could commit either
		return true
	case v.Failure != "":
		return len(j.Candidates()) == 0 && !election.AwaitsCatchUp(j.Cluster)
	case v.Tolerated != "" && !recoversInPlace:
		return true
	case !reports, awaitsReachabilityTrigger, awaitsCommitTrigger: // the master is replaced if this lasts
		return len(j.Successors()) == 0
	case awaitsDiskTrigger:
		return false
	}
	return o != cluster.OutageFenced && o != cluster.OutageNotReady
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

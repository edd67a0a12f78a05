package election

import (
	"slices"

	"stolon/internal/cluster"
)

// The functions in this file describe the present outage for operators (protocol.md F4). No decision depends on them.

// Outage returns why no client is served. reported is what the heartbeats state by themselves, which the evidence that
// this sentinel has collected over time may correct.
func (c *Cluster) Outage(reported cluster.Outage) cluster.Outage {
	e, master := c.gatherEvidence(), c.Master
	byProxies := []cluster.Outage{cluster.OutageNoProxy, cluster.OutageNotEnabled, cluster.OutageUnreachable}
	if reported != cluster.NoOutage && !(e.servedWithoutStore && slices.Contains(byProxies, reported)) {
		return reported
	}
	if !master.Liveness.Reports() || master.Report == nil {
		return c.outageWithoutKeeper(e)
	}

	// Clients whose logins fail count as sessions of a proxy for a moment, so only new WAL proves that there are others.
	isPrimary := master.DB.Spec.Role == cluster.RoleMaster
	if master.Report.Login.Failure == cluster.LoginBlocked && isPrimary && !c.writesWAL() {
		return cluster.OutageLoginsFail
	}
	return master.Report.OutageOfCommits(master.DB)
}

// outageWithoutKeeper returns the outage of a master whose keeper doesn't report, and that a proxy may reach.
func (c *Cluster) outageWithoutKeeper(e evidence) cluster.Outage {
	isRejected := func(p observation) bool { return p.finding == rejected }
	switch {
	case c.suspicionStands(e):
		return cluster.OutageUnreachable
	case c.awaitsLostStandby(e):
		return cluster.OutageCommitsWait
	case slices.ContainsFunc(e.currentProxies(), isRejected) && !c.servesClients(e):
		return cluster.OutageNotReady
	}
	return cluster.NoOutage
}

// awaitsLostStandby reports whether commits wait for a standby, as far as that is known without the master's keeper. A
// standby whose keeper is silent too has as long as one that restarts.
func (c *Cluster) awaitsLostStandby(e evidence) bool {
	spec := c.Master.DB.Spec
	listed := c.Select(func(m *Member) bool { return slices.Contains(spec.SynchronousStandbys, m.UID) })
	isLeftRunning := func(m *Member) bool { return c.Detector.State.Paused && m.Keeper.Info.Stopping }
	isSilent := func(m *Member) bool {
		return !m.Liveness.Reports() && c.Timer.Expired(c.restartDeadline(m.Keeper.HeartbeatAt))
	}

	switch {
	case !c.Synchronous(), slices.ContainsFunc(listed, isLeftRunning):
		return false
	case len(spec.ExternalSynchronousStandbys) > 0:
		return true
	}
	return c.commitsMayWait(e) || slices.ContainsFunc(listed, isSilent)
}

// NeedsOperator reports whether no process can end the outage. v is the result of Judge.
func (c *Cluster) NeedsOperator(o cluster.Outage, v Verdict) bool {
	reports := c.Master.Liveness.Reports()
	isAboutToBeRouted := o == cluster.OutageFenced && reports && c.Master.ReportedHealthy() && v.Failure == ""
	recoversInPlace := o == cluster.OutageNotReady || v.Tolerated == RepeatedCrashes

	switch {
	case o == cluster.NoOutage, o == cluster.OutageNotEnabled, isAboutToBeRouted:
		return false
	case o == cluster.OutageCommitsWait && reports && c.expectsSyncStandbys():
		return false
	case o == cluster.OutageNoProxy, c.Detector.State.Paused:
		return true
	case v.Move != "", c.Detector.Records.Switchover.HoldsClients():
		return false
	case o == cluster.OutageCommitsWait && v.Delay == ServesWithoutKeeper: // no successor could commit either
		return true
	case v.Failure != "":
		return len(c.Candidates()) == 0 && !c.AwaitsCatchUp()
	case v.Tolerated != "" && !recoversInPlace:
		return true
	case !reports, o == cluster.OutageUnreachable: // the master is replaced if this lasts
		return len(c.Successors()) == 0
	case o == cluster.OutageCommitsFail && c.Master.Keeper.DiskUnwritable.Active: // the trigger's delay has not ended
		return false
	}
	return o != cluster.OutageFenced && o != cluster.OutageNotReady
}

// expectsSyncStandbys reports whether enough keepers run for minSynchronousStandbys. During a pause they start no
// standby, and get no new one.
func (c *Cluster) expectsSyncStandbys() bool {
	required := int(c.Settings.MinSynchronousStandbys)
	if c.Detector.State.Paused {
		return len(c.possibleSyncStandbys()) >= required
	}

	var running int
	for uid, k := range c.Data.Keepers {
		if uid != c.Master.KeeperUID && canBeSynchronous(k) && c.Detector.Keeper(uid).Reports() {
			running++
		}
	}
	return running >= required
}

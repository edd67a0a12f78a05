package switchover

import (
	"cmp"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
)

// unattendedTimeout limits the preparation of a switchover that no command waits for. The checkpoint
// takes long on a slow disk, and clients are served meanwhile.
const unattendedTimeout = 5 * time.Minute

// start begins a switchover if there is a reason for one. The reasons are in the order of their precedence.
func (m *machine) start() Action {
	if m.c.Master.ForceFailed {
		return m.startForFailkeeper()
	}
	if u := m.c.Data.Upgrade(); u.In(cluster.UpgradeStopping) {
		return m.startForUpgrade(u)
	}
	if request := m.in.Records.Operation(cluster.OpSwitchover); request != nil {
		return m.startRequested(request)
	}
	if v := m.in.Verdict; v.Move != "" {
		if target := AutomaticTarget(m.in.Judge); target != nil {
			sw := cluster.Switchover{
				Purpose: cluster.ForSwitchover, Automatic: true, Cooldown: v.Cooldown, Timeout: unattendedTimeout,
			}
			return m.begin(sw, target, string(v.Move))
		}
	}
	return m.startScheduled(m.in.Records.Scheduled)
}

// startForFailkeeper serves "stolonctl failkeeper" for the master. If its keeper still answers, the master is shut down
// cleanly, so that no asynchronous commit is lost. Otherwise, or if the keeper doesn't respond within responseTimeout,
// an ordinary failover replaces the master, which waits for the fence instead of the shutdown (protocol.md S2, S4).
func (m *machine) startForFailkeeper() Action {
	c, master, candidates := m.c, m.c.Master, m.c.Candidates()
	hasTarget := len(candidates) > 0 && candidates[0].SupportsSwitchover()
	canShutDown := c.Routed() && master.ReportedHealthy() && master.SupportsSwitchover()
	if !hasTarget || !canShutDown {
		return Continue
	}
	isStandbyCluster := c.Settings.Role != cluster.RoleMaster
	wasAttempted := c.Detector.State.Switchover.Value.Phase != "" // the last observation has shown an earlier attempt
	if isStandbyCluster || wasAttempted {
		return Continue
	}

	// The master may serve no clients, so there is no time for new tests of connections. The latest ones decide whether
	// another target is better (protocol.md W7).
	target := candidates[0]
	if others := targets(c); target.Isolated && len(others) > 0 && !others[0].Isolated && others[0].IsSound() {
		target = others[0]
	}
	m.warnAboutConnections(target, "")
	return m.begin(cluster.Switchover{Purpose: cluster.ForFailover}, target, "the master was failed by an operator")
}

// startForUpgrade stops the master for an upgrade whose checks have passed. Any standby will do as the target.
func (m *machine) startForUpgrade(u *cluster.Upgrade) Action {
	sw := cluster.Switchover{ID: u.ID, Purpose: cluster.ForUpgrade, Timeout: unattendedTimeout}
	return m.beginOrRefuse(sw, u.Master, upgradeArgs(u.By))
}

// startRequested serves "stolonctl switchover", "stolonctl demote", and a master's keeper that is shutting down.
func (m *machine) startRequested(r *cluster.Operation) Action {
	sw := cluster.Switchover{ID: r.ID, Purpose: purposeOf(r), Timeout: r.Args.Timeout, Upstream: r.Args.Upstream}
	sw.RefusesLoss = refusesLoss(r.Args)
	return m.beginOrRefuse(sw, r.Target, r.Args)
}

// beginOrRefuse begins a switchover whose result is awaited. It waits briefly for the end of a temporary refusal, and
// otherwise fails. master is the master as the requester has seen it.
func (m *machine) beginOrRefuse(
	sw cluster.Switchover, master cluster.OperationTarget, args cluster.OperationArgs,
) Action {
	m.purpose = sw.Purpose
	target, refusal := chooseTarget(m.c, sw.Purpose, master, args)
	switch {
	case m.in.Verdict.Failure != "":
		return m.fail(sw.ID, "the master has failed")
	case sw.Purpose == cluster.ForDemotion && m.c.Data.Upgrade() != nil:
		// A rollback of the upgrade would give the standby cluster a primary.
		return m.fail(sw.ID, `an upgrade has not been finished; run "stolonctl upgrade --finish" first`)
	case refusal == nil:
		return m.begin(sw, target, "requested by "+cmp.Or(args.By, "an operator or keeper"))
	case refusal.MayPass() && !m.phaseExpired(refusalTimeout(m.c)):
		m.wait(m.c.Master.Notice(event.Info, "waiting for a standby that could take over", refusal.Why))
		return Continue
	}
	m.emit(m.c.Master.Event(m.codes().refused, refusal.Why))
	return m.fail(sw.ID, refusal.Why)
}

// refusalTimeout returns how long a request waits for the end of a temporary refusal.
func refusalTimeout(c *election.Cluster) time.Duration { return 2 * c.Settings.SleepInterval.Duration }

// startScheduled serves "stolonctl switchover --at". The schedule stays in the store until the write that fences the
// proxies. So it can be cancelled until then, the next leader repeats an interrupted attempt, and clients are
// disconnected for it at most once.
//
// A schedule that is blocked for MaxScheduleDelay is dropped, because the master would move when the operator no longer
// expects it.
func (m *machine) startScheduled(s *cluster.ScheduledSwitchover) Action {
	c := m.c
	if !isDue(s, c.Timer.Wall) {
		return Continue
	}

	master := cluster.OperationTarget{ClusterUID: s.ClusterUID, DBUID: s.Master}
	args := cluster.OperationArgs{To: s.Target, DiscardUnreplicated: s.DiscardUnreplicated}
	target, refusal := chooseTarget(c, cluster.ForSwitchover, master, args)
	if refusal == nil {
		// An attempt tests the connections too. But the schedule outlasts a failed attempt, and another one would follow at
		// once. So none begins while the latest tests fail.
		refusal = checkConnections(c, target, "").Decisive(withoutForce)
	}

	masterHasChanged := s.Master != c.Master.UID
	isTooLate := c.Timer.Expired(c.Timer.InstantOf(s.At).Add(cluster.MaxScheduleDelay))
	switch {
	case masterHasChanged || isTooLate:
		why := fmt.Sprintf("no sentinel could begin it within %s of the scheduled time", cluster.MaxScheduleDelay)
		if refusal != nil {
			why = refusal.Why
		}
		m.emit(c.Master.Event(event.ScheduledSwitchoverDropped, why))
		m.step.Records.Scheduled = nil
		return Continue
	case refusal != nil:
		m.wait(c.Master.Notice(event.Warning, "scheduled switchover can't start", refusal.Why))
		return Continue
	}
	sw := cluster.Switchover{Purpose: cluster.ForSwitchover, Scheduled: true, Timeout: unattendedTimeout}
	sw.RefusesLoss = refusesLoss(args)
	return m.begin(sw, target, "scheduled by "+s.By)
}

// begin completes sw and enters its first phase. The switchover of a failed master has no preparation. why is a clause
// for the history.
func (m *machine) begin(sw cluster.Switchover, target *election.Member, why string) Action {
	master := m.c.Master
	m.purpose = sw.Purpose
	sw.Attempt = m.in.NewUID()
	sw.ID = cmp.Or(sw.ID, sw.Attempt)
	sw.ClusterUID = m.c.Data.Cluster.UID
	sw.Master = master.UID
	sw.Cause = why
	if target != nil {
		sw.Target = target.UID
	}

	if sw.Purpose == cluster.ForFailover {
		failed := master.Event(event.MasterFailed, why)
		failed.Evidence = m.in.Judge.FailureEvidence()
		failed.Evidence.Facts = append(failed.Evidence.Facts,
			"its keeper answers, so it was asked to shut PostgreSQL down normally")
		m.emit(failed)
		m.enter(sw, cluster.Stopping)
		return m.fence(&sw)
	}

	if sw.Purpose == cluster.ForDemotion {
		m.emit(master.Event(m.codes().started, why))
	} else {
		m.emit(target.Event(m.codes().started, "to replace keeper "+master.KeeperUID+"; "+why))
	}
	m.enter(sw, cluster.Preparing)
	return Hold
}

// isWanted reports whether the upgrade, the schedule or the request of a switchover in preparation still exists. A
// request takes precedence over an automatic or a scheduled switchover.
func isWanted(sw *cluster.Switchover, c *election.Cluster, records cluster.Records) bool {
	request := records.Operation(cluster.OpSwitchover)
	switch {
	case sw.Purpose == cluster.ForUpgrade:
		return awaitsSwitchover(c.Data.Upgrade(), sw.ID)
	case sw.Automatic:
		return request == nil
	case sw.Scheduled:
		return request == nil && isDue(records.Scheduled, c.Timer.Wall)
	}
	return request != nil && request.ID == sw.ID
}

func isDue(s *cluster.ScheduledSwitchover, now time.Time) bool { return s != nil && !now.Before(s.At) }

// NextMaster returns the standby that a switchover will promote, now or once it has every commit, or nil. With
// synchronous replication only a listed standby can be elected, so package syncrep lists this one first (protocol.md
// W4).
func NextMaster(c *election.Cluster, records cluster.Records) *election.Member {
	var args cluster.OperationArgs
	switch request := records.Operation(cluster.OpSwitchover); {
	case records.Switchover != nil:
		return c.Member(records.Switchover.Target)
	case request != nil:
		args = request.Args
	case isDue(records.Scheduled, c.Timer.Wall):
		args.To = records.Scheduled.Target
	}

	if m := c.MemberOf(args.To); m != nil && lacksOnlySync(m) && accepts(args, m) {
		return m
	}
	return nil
}

// lacksOnlySync reports whether the standby could be a target if commits waited for it.
func lacksOnlySync(m *election.Member) bool {
	return m.CanBeMaster && m.CanConfirmCommits && len(m.TargetDisqualifiers) == 0
}

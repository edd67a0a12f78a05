package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/switchover"
	"stolon/internal/sentinel/syncrep"
)

// advanceUpgrade takes the next step of an upgrade through the phases of [cluster.UpgradePhase], or begins an upgrade
// (protocol.md, "The upgrade"). It reports whether the pass must change nothing else.
func advanceUpgrade(d *draft) bool {
	u, request := d.data.Upgrade(), d.records.Operation(cluster.OpUpgrade)
	acceptUpgrade(d, request)
	if u == nil {
		return false
	}

	holdsMaster := u.HoldsMaster()
	switch u.Phase {
	case cluster.UpgradeChecking:
		awaitUpgradeChecks(d, u, request)
	case cluster.UpgradeStopping:
		superviseSwitchover(d, u)
	case cluster.UpgradeRunning:
		awaitPgUpgrade(d, u)
	case cluster.UpgradeStarting, cluster.UpgradeServed:
		switch {
		case u.Abort != "":
			revertUpgrade(d, u)
		case u.Phase == cluster.UpgradeStarting:
			awaitReplacedMaster(d, u)
		default:
			recordAnalysis(d, u)
		}
	case cluster.UpgradeReverting:
		awaitReplacedMaster(d, u)
	case cluster.UpgradeFinishing:
		finishUpgrade(d, u)
	}

	if holdsMaster {
		clearForceFail(d, nil)
	}
	return holdsMaster
}

// acceptUpgrade creates the record for a new request, which may be nil, or refuses the request.
func acceptUpgrade(d *draft, request *cluster.Operation) {
	switch u := d.data.Upgrade(); {
	case request == nil, u != nil && u.ID == request.ID:
	case u != nil, request.Args.Upgrade == nil:
		answerUpgrade(d, request.ID, cluster.OperationFailed, "another upgrade has not been finished")
	default:
		d.data.Cluster.Status.Upgrade = &cluster.Upgrade{
			ID: request.ID, UpgradeRequest: *request.Args.Upgrade, Phase: cluster.UpgradeChecking,
			From: d.keeperOf(d.data.Master()).Status.PostgresBinaryVersion.Maj, By: request.Args.By, Master: request.Target,
		}
	}
}

// recordAnalysis records the result of the ANALYZE that the master's keeper runs on the new version.
func recordAnalysis(d *draft, u *cluster.Upgrade) {
	if p := upgradeProgress(d, u, d.data.Master().Spec.KeeperUID); p != nil && !u.Analyzed {
		u.Analyzed, u.AnalyzeErrors = true, p.Errors
		d.emit(event.Event{Code: event.UpgradeAnalyzed, Why: strings.Join(p.Errors, "; ")})
	}
}

// finishUpgrade answers the operator once the running keepers have removed their old data. The record remains until
// every keeper has done so, because a keeper that returns later would otherwise take its data for another cluster's.
func finishUpgrade(d *draft, u *cluster.Upgrade) {
	if u.Asynchronous || len(pendingKeepers(d, u)) > 0 {
		return
	}
	if u.Abort == "" {
		left := keeperFindings(d, u, "it is not running, and deletes its old data when it returns")
		answerUpgrade(d, u.ID, cluster.OperationSucceeded, strings.Join(left, "; "))
	}
	isAwaited := func(uid string) bool { return upgradeProgress(d, u, uid) == nil }
	if !slices.ContainsFunc(cluster.SortedKeys(d.data.Keepers), isAwaited) {
		d.data.Cluster.Status.Upgrade = nil
	}
}

func upgradeProgress(d *draft, u *cluster.Upgrade, keeperUID string) *cluster.UpgradeProgress {
	return u.Progress(d.detector.State.Keepers[keeperUID].Info)
}

// pendingKeepers returns the running keepers that have not done their part in the current phase.
func pendingKeepers(d *draft, u *cluster.Upgrade) []string {
	return slices.DeleteFunc(cluster.SortedKeys(d.data.Keepers), func(uid string) bool {
		takesPart := d.detector.State.Keepers[uid].Info.Protocol.IsExtended()
		return !isRunning(d, uid) || !takesPart || upgradeProgress(d, u, uid) != nil
	})
}

func isRunning(d *draft, keeperUID string) bool { return d.data.Keepers[keeperUID].IsRunning() }

func answerUpgrade(d *draft, id string, state cluster.OperationState, reason string) {
	d.records.FinishOperation(cluster.OpUpgrade, cluster.Result{ID: id, State: state, Reason: reason})
}

// awaitUpgradeChecks collects the findings of all keepers, and then ends the upgrade or lets it stop the master. The
// phase has no timeout of its own: it ends when stolonctl withdraws the request.
func awaitUpgradeChecks(d *draft, u *cluster.Upgrade, request *cluster.Operation) {
	if request == nil || request.ID != u.ID {
		d.data.Cluster.Status.Upgrade = nil
		return
	}
	if len(pendingKeepers(d, u)) > 0 {
		return
	}

	u.Notes = keeperNotes(d, u)
	result := cluster.Result{ID: u.ID, Notes: strings.Join(u.Notes, "\n")}
	switch findings := upgradeFindings(d, u); {
	case len(findings) > 0:
		result.State, result.Reason = cluster.OperationFailed, strings.Join(findings, "\n")
		d.data.Cluster.Status.Upgrade = nil
	case u.DryRun:
		result.State = cluster.OperationSucceeded
		d.data.Cluster.Status.Upgrade = nil
	default:
		result.State = cluster.OperationStarted
		u.Phase = cluster.UpgradeStopping
		why := fmt.Sprintf("from PostgreSQL %d to %d; requested by %s", u.From, u.To, u.By)
		d.emit(event.Event{Code: event.UpgradeStarted, Keeper: u.Master.KeeperUID, Why: why})
	}
	d.records.FinishOperation(cluster.OpUpgrade, result)

	if u.Phase == cluster.UpgradeStopping {
		superviseSwitchover(d, u) // the switchover begins in this pass
	}
}

// upgradeFindings returns everything that prevents the upgrade.
func upgradeFindings(d *draft, u *cluster.Upgrade) []string {
	var findings []string
	c := d.members()
	if !slices.ContainsFunc(c.Standbys(election.Ready), func(m *election.Member) bool { return m.CanBeMaster }) {
		findings = append(findings, "no standby that can become master is ready to keep the old data; add or repair one")
	} else if why := switchover.UpgradeRefusal(c); why != "" {
		findings = append(findings, "the master can't be stopped: "+why)
	}

	findings = append(findings, keeperFindings(d, u, `it is not running; start it, or use "stolonctl removekeeper"`)...)

	before := d.settings.PGParameters
	after := u.NewParameters(before)
	archives := after["archive_mode"] != "" && !cluster.IsOff(after["archive_mode"])
	moved := slices.ContainsFunc(cluster.SortedKeys(after), func(name string) bool {
		return cluster.LocatesArchive(name, after) && after[name] != before[name]
	})
	if archives && after["archive_command"]+after["archive_library"] != "" && !moved {
		findings = append(findings, "the cluster archives its WAL, whose timeline returns to 1; "+
			"name a new, empty location with --set archive_command=COMMAND, or with the parameter of your archive_library")
	}
	return findings
}

// keeperFindings returns the errors that the keepers have reported in the current phase. For a keeper that has not
// reported, or is not running, the finding is the text absent.
func keeperFindings(d *draft, u *cluster.Upgrade, absent string) (findings []string) {
	for _, uid := range cluster.SortedKeys(d.data.Keepers) {
		found := []string{absent}
		if p := upgradeProgress(d, u, uid); p != nil && isRunning(d, uid) {
			found = p.Errors
		}
		for _, finding := range found {
			findings = append(findings, "keeper "+uid+": "+finding)
		}
	}
	return findings
}

// keeperNotes returns the notes that the keepers have reported in the current phase.
func keeperNotes(d *draft, u *cluster.Upgrade) (notes []string) {
	for _, uid := range cluster.SortedKeys(d.data.Keepers) {
		if p := upgradeProgress(d, u, uid); p != nil {
			for _, note := range p.Notes {
				notes = append(notes, "keeper "+uid+": "+note)
			}
		}
	}
	return notes
}

// superviseSwitchover ends an upgrade whose switchover can't take place. Otherwise package switchover stops the master,
// and its step leads to runPgUpgrade or to endUpgrade.
func superviseSwitchover(d *draft, u *cluster.Upgrade) {
	switch sw := d.records.Switchover; {
	case sw != nil && sw.ID != u.ID, d.keeperOf(d.data.Master()).Status.ForceFail:
		endUpgrade(d, u, "the master is being replaced")
	case sw == nil && u.Abort != "": // the record of the rollback has expired with the previous leader's session
		endUpgrade(d, u, u.Abort)
	}
}

// runPgUpgrade has the master's keeper run pg_upgrade, and records what a rollback needs. The target of the switchover
// becomes the fallback (protocol.md U1).
func runPgUpgrade(u *cluster.Upgrade, c *election.Cluster, step switchover.Step) {
	u.Phase = cluster.UpgradeRunning
	u.BootUUID = c.Master.Keeper.Info.BootUUID
	u.SystemID = c.Master.DB.Status.SystemID
	u.Fallback = step.Target.KeeperUID
	u.Timeline = step.Target.Timeline
	u.Position = step.Position

	u.Standbys = []string{step.Target.UID}
	for _, m := range c.Standbys(election.Ready) {
		if m != step.Target {
			u.Standbys = append(u.Standbys, m.UID)
		}
	}
}

// endUpgrade ends an upgrade that has not replaced the cluster's DBs.
func endUpgrade(d *draft, u *cluster.Upgrade, why string) {
	answerUpgrade(d, u.ID, cluster.OperationFailed, why)
	d.emit(event.Event{Code: event.UpgradeRolledBack, Why: why})
	d.data.Cluster.Status.Upgrade = nil
}

// awaitPgUpgrade has the new version started once pg_upgrade has succeeded. After any failure the old master returns as
// in the rollback of a switchover, or is replaced by a failover.
func awaitPgUpgrade(d *draft, u *cluster.Upgrade) {
	keeper, fallback := u.Master.KeeperUID, d.data.DBOf(u.Fallback)
	switch p := upgradeProgress(d, u, keeper); {
	case u.Abort != "":
	case !isRunning(d, keeper) || d.data.Keepers[keeper].Status.BootUUID != u.BootUUID:
		u.Abort = "keeper " + keeper + " stopped while it ran pg_upgrade"
	case p == nil:
		return
	case len(p.Errors) > 0:
		u.Abort = "keeper " + keeper + ": " + strings.Join(p.Errors, "; ")
	case !isRunning(d, u.Fallback) || fallback == nil || fallback.UID != u.Standbys[0] || !fallback.Status.Healthy:
		u.Abort = "the standby of keeper " + u.Fallback + ", which was to keep the old data, has failed"
	case d.detector.State.DBs[fallback.UID].Failing.Active, !d.detector.Keeper(u.Fallback).IsLive():
		return // the fallback either recovers, or counts as failed after failInterval
	default:
		spec := d.data.Cluster.Spec
		u.Notes = slices.Concat(u.Notes, keeperNotes(d, u))
		u.Phase, u.Replaced = cluster.UpgradeStarting, maps.Clone(spec.PGParameters)
		maps.DeleteFunc(u.Replaced, func(name, _ string) bool { _, set := u.Parameters[name]; return !set })
		replaceDBs(d, u, keeper, u.NewParameters(spec.PGParameters))
		return
	}

	u.Phase = cluster.UpgradeStopping
	d.emit(event.Event{Code: event.UpgradeAborted, Why: u.Abort})
	d.records.Switchover = switchover.RollBackUpgrade(u, d.in.NewUID())
}

// replaceDBs gives the cluster a new UID, and a new master as its only DB. No DB of the other version is left to be
// elected, and no record of its timelines and positions is valid any more (protocol.md U2).
func replaceDBs(d *draft, u *cluster.Upgrade, keeperUID string, parameters map[string]string) *cluster.DB {
	c := d.data.Cluster
	u.ClusterUIDs = append(u.ClusterUIDs, c.UID)
	c.UID = d.in.NewUID()
	c.Spec.PGParameters = parameters
	*d.settings = c.Spec.Settings()

	master := &cluster.DB{
		UID:        d.in.NewUID(),
		Generation: 1,
		Spec:       &cluster.DBSpec{KeeperUID: keeperUID, InitMode: cluster.InitNone, Role: cluster.RoleMaster},
	}
	if d.settings.Synchronous() && !u.Asynchronous {
		syncrep.Apply(master, []string{}, nil, d.settings)
	}
	d.data.DBs = map[string]*cluster.DB{master.UID: master}
	c.Status.Master = master.UID
	return master
}

// revertUpgrade fences the proxies, and then makes the fallback's old data the master.
func revertUpgrade(d *draft, u *cluster.Upgrade) {
	c := d.members()
	switch {
	case !c.Fenced():
		fence(d, "the upgrade is rolled back: "+u.Abort)
		d.emit(c.Master.Event(event.UpgradeFenced, "it is rolled back"))
	case d.data.Keepers[u.Fallback] == nil:
		reportLostFallback(d, u, "it has been removed")
	case awaitFence(d, c):
		u.Phase = cluster.UpgradeReverting
		if c.Master.KeeperUID != u.Fallback {
			u.Master.KeeperUID = c.Master.KeeperUID // for reportLostFallback
		}
		master := replaceDBs(d, u, u.Fallback, u.OldParameters(d.data.Cluster.Spec.PGParameters))
		master.Status.TimelineID, master.Status.XLogPos = u.Timeline, u.Position // protocol.md K22
	}
}

// awaitReplacedMaster routes clients to the master that replaceDBs has created.
func awaitReplacedMaster(d *draft, u *cluster.Upgrade) {
	c := d.members()
	master, failure := c.Master, ""
	switch {
	case !isRunning(d, master.KeeperUID):
		failure = "its keeper is not running"
	case master.Report != nil && master.Report.StartFailures >= cluster.MaxStartFailures:
		failure = "PostgreSQL does not start: " + master.Report.StartError
	case master.Report != nil && master.Report.Reverted && u.Phase == cluster.UpgradeStarting:
		failure = "PostgreSQL does not start with the changed pgParameters"
	case master.ConvergenceTimedOut, master.Converged && !master.Healthy:
		failure = "PostgreSQL has not become ready"
	}

	switch {
	case failure == "":
		updateRoute(d, c)
	case u.Phase == cluster.UpgradeReverting:
		reportLostFallback(d, u, failure)
	case isRunning(d, u.Fallback):
		u.Abort = fmt.Sprintf("the new version failed on keeper %s: %s", master.KeeperUID, failure)
		u.Asynchronous = false // the operator has chosen asynchronous commits for the new version only (protocol.md U4)
		d.emit(event.Event{Code: event.UpgradeAborted, Why: u.Abort})
	default:
		blocked := master.Event(event.UpgradeBlocked, fmt.Sprintf(
			"the new version has failed (%s), and keeper %s, which has the old data, is not running", failure, u.Fallback))
		blocked.Remedy = []event.Action{{Do: "start or repair one of the two keepers"}}
		d.wait(blocked)
	}

	switch {
	case !d.data.IsMasterRouted():
	case u.Phase == cluster.UpgradeStarting:
		u.Phase, u.ServedAt = cluster.UpgradeServed, cluster.Published(d.timer.Wall)
		why := fmt.Sprintf("PostgreSQL %d serves clients; keeper %s keeps the data of %d", u.To, u.Fallback, u.From)
		if u.Asynchronous {
			why += "; " + event.UpgradeAsynchronous.Text()
		}
		d.emit(master.Event(event.UpgradeDone, strings.Join(append([]string{why}, u.Notes...), "; ")))
	default:
		u.Phase = cluster.UpgradeFinishing
		answerUpgrade(d, u.ID, cluster.OperationFailed, u.Abort)
		d.emit(master.Event(event.UpgradeRolledBack, u.Abort))
	}
}

func reportLostFallback(d *draft, u *cluster.Upgrade, why string) {
	d.wait(event.Event{
		Code: event.UpgradeBlocked, Keeper: u.Fallback,
		Why: fmt.Sprintf("the rollback needs the old data of keeper %s, but %s", u.Fallback, why),
		Remedy: []event.Action{{Do: "start or repair that keeper"}, {
			Do:         "keep the new version instead (add the pgParameters of --set to the patch)",
			Command:    event.AdoptCommand(u.Master.KeeperUID),
			LastResort: true,
		}},
	})
}

// suspendsSyncReplication reports whether commits are asynchronous, as an operator has chosen for an upgrade. It ends
// the suspension once enough standbys are rebuilt (protocol.md U4).
func suspendsSyncReplication(d *draft, c *election.Cluster) bool {
	u := d.data.Upgrade()
	if !u.In(cluster.UpgradeServed, cluster.UpgradeFinishing) || !u.Asynchronous {
		return false
	}
	rebuilt := slices.DeleteFunc(c.Standbys(election.Ready), func(m *election.Member) bool { return !m.CanBeSynchronous })
	u.Asynchronous = d.settings.Synchronous() && len(rebuilt) < max(1, int(d.settings.MinSynchronousStandbys))
	if u.Asynchronous {
		d.wait(event.Event{Code: event.UpgradeAsynchronous})
	}
	return u.Asynchronous
}

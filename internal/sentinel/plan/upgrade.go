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

	// This is evaluated before the step, so a pass that ends such a phase changes nothing else either.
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
		clearForceFail(d)
	}
	return holdsMaster
}

// acceptUpgrade creates the record for a new request, which may be nil, or refuses the request.
func acceptUpgrade(d *draft, request *cluster.Operation) {
	u := d.data.Upgrade()
	if request == nil || (u != nil && u.ID == request.ID) {
		return
	}
	if u != nil || request.Args.Upgrade == nil {
		answerUpgrade(d, request.ID, cluster.OperationFailed, "another upgrade has not been finished")
		return
	}

	d.data.Cluster.Status.Upgrade = &cluster.Upgrade{
		ID: request.ID, UpgradeRequest: *request.Args.Upgrade, Phase: cluster.UpgradeChecking,
		From: d.keeperOf(d.data.Master()).Status.PostgresBinaryVersion.Maj, By: request.Args.By, Master: request.Target,
	}
}

// recordAnalysis records the result of the ANALYZE that the master's keeper runs on the new version.
func recordAnalysis(d *draft, u *cluster.Upgrade) {
	if p := upgradeProgress(d, u, d.data.Master().Spec.KeeperUID); p != nil && !u.Analyzed {
		u.Analyzed = true
		u.AnalyzeErrors = p.Errors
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

// upgradeProgress returns what the keeper has done in the upgrade's current phase, or nil if it has not done its part.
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
		result.State = cluster.OperationFailed
		result.Reason = strings.Join(findings, "\n")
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

	if keepsArchiveLocation(d.settings.PGParameters, u.NewParameters(d.settings.PGParameters)) {
		findings = append(findings, "the cluster archives its WAL, whose timeline returns to 1; "+
			"name a new, empty location with --set archive_command=COMMAND, or with the parameter of your archive_library")
	}
	return findings
}

// keepsArchiveLocation reports whether a cluster with the parameters after archives its WAL to the same place as with
// the parameters before. The new version begins with timeline 1 again, so its files could collide with the old ones.
func keepsArchiveLocation(before, after map[string]string) bool {
	modeIsOn := after["archive_mode"] != "" && !cluster.IsOff(after["archive_mode"])
	hasArchiver := after["archive_command"] != "" || after["archive_library"] != ""
	moved := slices.ContainsFunc(cluster.SortedKeys(after), func(name string) bool {
		return cluster.LocatesArchive(name, after) && after[name] != before[name]
	})
	return modeIsOn && hasArchiver && !moved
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
// has all commits of the old version, and becomes the fallback, which keeps that data (protocol.md U1).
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
	if u.Abort == "" {
		u.Abort = pgUpgradeFailure(d, u)
	}
	if u.Abort != "" {
		u.Phase = cluster.UpgradeStopping
		d.emit(event.Event{Code: event.UpgradeAborted, Why: u.Abort})
		d.records.Switchover = switchover.RollBackUpgrade(u, d.in.NewUID())
		return
	}
	if upgradeProgress(d, u, u.Master.KeeperUID) == nil {
		return // pg_upgrade is still running
	}

	// Once the new version has started, only the fallback has usable data of the old one. If it is in doubt, it either
	// recovers, or counts as failed after failInterval.
	fallback := d.data.DBOf(u.Fallback)
	if d.detector.State.DBs[fallback.UID].Failing.Active || !d.detector.Keeper(u.Fallback).IsLive() {
		return
	}
	startNewVersion(d, u)
}

// pgUpgradeFailure returns why the upgrade must be aborted while pg_upgrade runs or has just ended, or "". If it has
// ended and the result is "", the fallback has its DB.
func pgUpgradeFailure(d *draft, u *cluster.Upgrade) string {
	keeper := u.Master.KeeperUID
	if !isRunning(d, keeper) || d.data.Keepers[keeper].Status.BootUUID != u.BootUUID {
		return "keeper " + keeper + " stopped while it ran pg_upgrade"
	}

	progress := upgradeProgress(d, u, keeper)
	if progress == nil {
		return ""
	}
	if len(progress.Errors) > 0 {
		return "keeper " + keeper + ": " + strings.Join(progress.Errors, "; ")
	}

	fallback := d.data.DBOf(u.Fallback)
	hasOldData := fallback != nil && fallback.UID == u.Standbys[0]
	if !isRunning(d, u.Fallback) || !hasOldData || !fallback.Status.Healthy {
		return "the standby of keeper " + u.Fallback + ", which was to keep the old data, has failed"
	}
	return ""
}

// startNewVersion makes the upgraded data the master. It records the values that the upgrade's parameters replace, so
// that a rollback can restore them.
func startNewVersion(d *draft, u *cluster.Upgrade) {
	parameters := d.data.Cluster.Spec.PGParameters
	u.Notes = slices.Concat(u.Notes, keeperNotes(d, u)) // these are from the phase that ends here
	u.Phase = cluster.UpgradeStarting

	u.Replaced = maps.Clone(parameters)
	maps.DeleteFunc(u.Replaced, func(name, _ string) bool {
		_, isReplaced := u.Parameters[name]
		return !isReplaced
	})
	replaceDBs(d, u, u.Master.KeeperUID, u.NewParameters(parameters))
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
			// The master may have moved since the upgrade, and reportLostFallback names the keeper with the new version.
			u.Master.KeeperUID = c.Master.KeeperUID
		}
		master := replaceDBs(d, u, u.Fallback, u.OldParameters(d.data.Cluster.Spec.PGParameters))
		// The keeper promotes the old data only once it has replayed up to the recorded position (protocol.md K22).
		master.Status.TimelineID = u.Timeline
		master.Status.XLogPos = u.Position
	}
}

// awaitReplacedMaster routes clients to the master that replaceDBs has created. If the new version fails before that,
// no client has committed on it, so the upgrade is rolled back automatically (protocol.md U2).
func awaitReplacedMaster(d *draft, u *cluster.Upgrade) {
	c := d.members()
	master := c.Master

	switch failure := replacedMasterFailure(d, u, master); {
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

	if d.data.IsMasterRouted() {
		recordUpgradeRouted(d, u, master)
	}
}

// replacedMasterFailure returns why the master that replaceDBs has created will not serve clients, or "".
func replacedMasterFailure(d *draft, u *cluster.Upgrade, master *election.Member) string {
	switch {
	case !isRunning(d, master.KeeperUID):
		return "its keeper is not running"
	case master.Report != nil && master.Report.StartFailures >= cluster.MaxStartFailures:
		return "PostgreSQL does not start: " + master.Report.StartError
	case master.Report != nil && master.Report.Reverted && u.Phase == cluster.UpgradeStarting:
		return "PostgreSQL does not start with the changed pgParameters"
	case master.ConvergenceTimedOut, master.Converged && !master.Healthy:
		return "PostgreSQL has not become ready"
	}
	return ""
}

// recordUpgradeRouted enters the next phase now that clients are routed to the new version or, after a rollback, to the
// old one.
func recordUpgradeRouted(d *draft, u *cluster.Upgrade, master *election.Member) {
	if u.Phase != cluster.UpgradeStarting {
		u.Phase = cluster.UpgradeFinishing
		answerUpgrade(d, u.ID, cluster.OperationFailed, u.Abort)
		d.emit(master.Event(event.UpgradeRolledBack, u.Abort))
		return
	}

	u.Phase = cluster.UpgradeServed
	u.ServedAt = cluster.Published(d.timer.Wall)
	why := fmt.Sprintf("PostgreSQL %d serves clients; keeper %s keeps the data of %d", u.To, u.Fallback, u.From)
	if u.Asynchronous {
		why += "; " + event.UpgradeAsynchronous.Text()
	}
	d.emit(master.Event(event.UpgradeDone, strings.Join(append([]string{why}, u.Notes...), "; ")))
}

// reportLostFallback reports that the rollback can't continue, and what an operator can do.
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

// suspendsSyncReplication reports whether commits are asynchronous, as an operator has chosen for an upgrade. The new
// version has no standbys until they are rebuilt, so its commits would otherwise wait that long. The function ends the
// suspension once enough standbys are rebuilt (protocol.md U4).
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

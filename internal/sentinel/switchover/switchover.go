// Package switchover stops a running master so that a standby has all of its WAL, even under asynchronous replication
// (protocol.md, "The switchover"). It is pure.
//
// Start with [Advance], which is one state machine:
//
//	Preparing -> Pausing -> Draining -> Stopping -> Replaying -> Electing
//	                                        \___________\_____> RollingBack
//
// The master makes a checkpoint. The proxies run their hooks, drain and are fenced. The master shuts down, and so sends
// all its WAL (WalSndDone in walsender.c), and the target replays the last record. Until then the old master can take
// over again, and does so if a phase fails or times out. What follows depends on the [cluster.Purpose]: the election of
// the target, the demotion of the cluster, or pg_upgrade.
//
// policy.go has the reasons for which a switchover starts, target.go checks whether one is possible, and drain.go has
// the phases of the proxies. connections.go evaluates the tests of new connections to the target, and soundness.go
// those of its machine. losses.go refuses to lose unreplicated data. purpose.go has the outcome and the events of each
// purpose.
//
// # If the leader dies
//
// A new leader never continues a switchover, because the store deletes the record with the session of the leader that
// wrote it. The new leader acts on the cluster data that it finds:
//
//   - Before the fence, the proxies forward requests again and the master has not stopped. A request, a schedule or an
//     upgrade outlives the leader, so the new leader begins another attempt, with a new Attempt ID.
//   - After the fence and before the election, the master's keeper starts its instance again when it reads that the
//     record is gone and that its DB is still the master (protocol.md W1). The new leader refuses the request, because
//     the master is not ready, and routes clients back to that master. If it doesn't return, a failover follows.
//   - After the election, the target is the master. The new leader routes clients to it once it is promoted, as after
//     a failover. The request is refused because the master has changed, and stolonctl reports who has the master now.
package switchover

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/judge"
)

const (
	// maxCutoverLag is the target's largest replay lag, in bytes, at which the proxies are fenced.
	maxCutoverLag = 1 << 20

	// responseTimeout is how long the master's keeper may take for its first response in a phase.
	responseTimeout = time.Second
	// replayTimeout is how long the target may take to replay the master's last record.
	replayTimeout = 5 * time.Second
)

// Input is the input of Advance.
type Input struct {
	Judge *judge.Judge
	// Records are the records as the pass has edited them so far. Advance doesn't modify them.
	Records cluster.Records
	Verdict judge.Verdict
	NewUID  func() string
}

// Action is what the caller must do to the cluster data. After any Action except Continue, it must
// change nothing else in this pass.
type Action int

const (
	// Continue means that no switchover restricts this pass.
	Continue Action = iota
	// Hold means that the cluster data must stay as it is.
	Hold
	// Fence means that the proxies must be fenced.
	Fence
	// RollBack means that the old master must take over again, which its keeper reads in the record.
	RollBack
	// Elect means that Step.Target must be elected. The old master is down.
	Elect
	// Demote means that the cluster must become a standby cluster. Its master is down.
	Demote
	// Upgrade means that pg_upgrade may run. The master is down, and Step.Target has all of its WAL.
	Upgrade
)

// Step is the result of Advance.
type Step struct {
	Action Action
	// Target is set for Elect and Upgrade.
	Target *election.Member
	// Why is set for Elect and Fence.
	Why string
	// Position is where the master's last record begins. It is set for Upgrade.
	Position wal.LSN
	// UpgradeFailure is why the master could not be stopped for the upgrade, which must then end; otherwise "".
	UpgradeFailure string
	// Upstream and Token are set for Demote.
	Upstream *cluster.StandbyConfig
	Token    cluster.Token
	// Records replace Input.Records.
	Records cluster.Records
	// Events describe the step, and Waiting what it waits for.
	Events, Waiting []event.Event
}

// Advance takes the next step of the switchover in progress, or starts one if a policy asks for it.
func Advance(in Input) Step {
	m := newMachine(in)
	m.c = in.Judge.Cluster
	if m.sw == nil {
		m.step.Action = m.start()
	} else {
		m.target = m.c.Member(m.sw.Target)
		m.step.Action = m.advance()
	}
	return m.step
}

// Deadlines returns the instants at which Advance may take a step although nothing is observed. They may have passed.
func Deadlines(c *election.Cluster, records cluster.Records) []mono.Time {
	var deadlines []mono.Time
	if s := records.Scheduled; s != nil {
		due := c.Timer.InstantOf(s.At)
		deadlines = append(deadlines, due, due.Add(cluster.MaxScheduleDelay))
	}

	timeouts := []time.Duration{refusalTimeout(c)}
	if sw, margin := records.Switchover, keepersMargin(c); sw != nil {
		timeouts = []time.Duration{
			sw.Timeout + margin, sw.Timeout + sw.Margin, responseTimeout, responseTimeout + margin,
			cluster.SwitchoverShutdownTimeout + margin, replayTimeout + margin,
		}
	}
	for _, timeout := range timeouts {
		deadlines = append(deadlines, c.Detector.State.Switchover.Since.Add(timeout))
	}
	return deadlines
}

// Refuse ends the pending request with the reason, and the switchover in progress if there is one.
func Refuse(records cluster.Records, why string) Step {
	m, request := newMachine(Input{Records: records}), records.Operation(cluster.OpSwitchover)
	m.purpose = purposeOf(request)
	m.emit(event.Event{Code: m.codes().refused, Why: why})
	m.fail(request.ID, why)
	return m.step
}

// machine computes one Step.
type machine struct {
	in Input
	// c is nil in Refuse, which needs only the records.
	c *election.Cluster
	// sw is the switchover in progress as the step has found it, or nil. It is never modified: enter puts a changed copy
	// into step.Records.
	sw *cluster.Switchover
	// target is the target of sw. It is nil for a demotion without a standby, and if the target's DB was removed.
	target *election.Member
	// purpose is that of sw, or of the request that is being served.
	purpose cluster.Purpose
	step    Step
}

func newMachine(in Input) *machine {
	m := &machine{in: in, sw: in.Records.Switchover, step: Step{Records: in.Records}}
	if m.sw != nil {
		m.purpose = m.sw.Purpose
	}
	return m
}

// advance takes the next step of the switchover in progress.
func (m *machine) advance() Action {
	sw, c := m.sw, m.c
	if why := m.superseded(); why != "" {
		return m.fail(sw.ID, why)
	}

	// Once the target is elected, the rules of a failover apply. The record only waits for the route, to report success.
	if m.target == c.Master {
		if c.Routed() {
			m.emit(event.Event{Code: m.codes().done})
			m.end(cluster.Result{ID: sw.ID, State: cluster.OperationSucceeded, Losses: sw.Losses, Warning: sw.Warning})
		}
		return Continue
	}

	targetWasRemoved := m.target == nil && sw.Target != ""
	if targetWasRemoved && sw.Phase != cluster.RollingBack {
		return m.rollBack("the target's standby was removed")
	}

	// A clean shutdown also causes suspicions, but is faster than responseTimeout. So a suspicion counts only after that
	// time.
	if sw.Stops() && c.MasterSuspected() && m.phaseExpired(responseTimeout) {
		return m.fail(sw.ID, "the old master died in the meantime")
	}

	// An operator, or a sentinel of 0.17 that has not noticed its loss of leadership, may have routed clients to the old
	// master again. No DB may be elected while there is a route, so the fence is repeated (protocol.md S2).
	if sw.Stops() && !c.Fenced() {
		m.emit(c.Master.Event(m.codes().fencedAgain, "another writer routed them to the old master again"))
		return m.fence(sw)
	}

	switch sw.Phase {
	case cluster.Preparing, cluster.Pausing, cluster.Draining:
		return m.prepare()
	case cluster.Stopping:
		return m.awaitShutdown()
	case cluster.Replaying:
		return m.awaitReplay()
	case cluster.RollingBack:
		if c.Routed() && c.MasterServing() {
			return m.fail(sw.ID, sw.Why)
		}
	}
	return Continue
}

// superseded returns why a failover has overtaken the switchover, or "".
func (m *machine) superseded() string {
	sw, master := m.sw, m.c.Master
	targetElected := sw.Target == master.UID
	keeperHasFailed := !m.c.Data.Keepers[master.KeeperUID].Status.Healthy
	// The mark of "stolonctl failkeeper" ends any other switchover, and its removal ends the one that serves it.
	markHasChanged := master.ForceFailed != (sw.Purpose == cluster.ForFailover)

	switch {
	case sw.ClusterUID != m.c.Data.Cluster.UID:
		return "another master was elected in the meantime"
	case targetElected && sw.Phase == cluster.Electing: // the switchover has elected it
		return ""
	case targetElected:
		return sw.Why + "; then the old master failed, and the target was elected in a failover"
	case sw.Master != master.UID || sw.Phase == cluster.Electing:
		return "another master was elected in the meantime"
	case keeperHasFailed || markHasChanged:
		return "the old master failed in the meantime"
	}
	return ""
}

// prepare waits for the master's checkpoint and for the target to catch up, and then for the proxies.
// Until the fence, a failure ends the switchover at once.
func (m *machine) prepare() Action {
	sw, c := m.sw, m.c
	if why := m.cancellation(); why != "" {
		return m.fail(sw.ID, why)
	}
	if why := m.targetLoss(); why != "" {
		if !m.mayRetarget() {
			return m.fail(sw.ID, why)
		}
		m.retarget(why)
		return Continue
	}
	if sw.AwaitsProxies() {
		return m.awaitProxies()
	}
	if m.endForSoundness() || m.endForConnections() {
		return Continue
	}
	if why := m.lossRefusal(); why != "" && m.prepared() { // by then the target has reported its slots again
		return m.refuseLoss(why)
	}
	if m.keepersLate(sw.Timeout) {
		return m.fail(sw.ID, m.explainLatePreparation())
	}

	if !m.prepared() || m.awaitsConnections() || m.awaitsCheck() {
		m.wait(event.Event{Level: event.Debug, Message: "waiting for the switchover to be prepared", DB: sw.Target})
		return Continue
	}
	if !c.Routed() {
		return Continue
	}
	return m.approachFence()
}

// explainLatePreparation returns what the preparation was waiting for when its timeout expired.
func (m *machine) explainLatePreparation() string {
	sw, master := m.sw, m.c.Master
	if m.prepared() && m.awaitsConnections() {
		return fmt.Sprintf("the proxies or the standbys have not connected to keeper %s within %s (--timeout)",
			m.target.KeeperUID, sw.Timeout)
	}
	if m.prepared() && m.awaitsCheck() {
		return fmt.Sprintf("the test of new logins on keeper %s has not ended within %s (--timeout)",
			m.target.KeeperUID, sw.Timeout)
	}
	if report := master.Report; report != nil && report.Login.Error != "" {
		return fmt.Sprintf("the preparation took longer than %s (--timeout), "+
			"and keeper %s can't log in at the master: %s", sw.Timeout, master.KeeperUID, report.Login.Error)
	}

	lagging := "the target"
	if sw.Purpose == cluster.ForDemotion {
		lagging = "the other site and a standby"
	}
	return fmt.Sprintf(
		"the preparation (a checkpoint, and %s catching up) took longer than %s (--timeout)", lagging, sw.Timeout)
}

// retarget ends the attempt. The request, the verdict or the upgrade stays, and starts another attempt.
func (m *machine) retarget(why string) {
	m.emit(m.target.Event(m.codes().retargeted, why))
	m.step.Records.Switchover = nil
}

// cancellation returns why the preparation should end regardless of its target, or "".
func (m *machine) cancellation() string {
	switch progress := m.c.Master.SwitchoverProgress(m.sw); {
	case progress != nil && progress.Failed != "":
		return progress.Failed
	case m.in.Verdict.Failure != "":
		return string(m.in.Verdict.Failure)
	case !isWanted(m.sw, m.c, m.in.Records):
		return "the request was withdrawn"
	case m.sw.Automatic && !m.in.Judge.CouldServe(m.target):
		return "the target could not serve clients"
	case m.sw.Automatic && m.in.Verdict.Move == "" && m.c.Master.ReportedHealthy():
		return "the master serves clients again"
	}
	return ""
}

// mayRetarget reports whether any standby will do as the target, because an upgrade or a request has named none.
func (m *machine) mayRetarget() bool {
	if m.purpose == cluster.ForUpgrade {
		return true
	}
	if m.sw.Scheduled || m.sw.Automatic { // these have no request
		return false
	}
	return m.in.Records.Operation(cluster.OpSwitchover).Args.To == ""
}

// targetLoss returns why waiting for the target is pointless, or "".
func (m *machine) targetLoss() string {
	if m.target == nil {
		return ""
	}

	// A target that only has to apply a new generation is awaited, unless another standby could take over at once.
	mayConverge := m.sw.Phase == cluster.Preparing && onlyAwaitsConvergence(m.target)
	replaceable := m.mayRetarget() && len(targets(m.c)) > 0
	awaited := mayConverge && !replaceable

	switch {
	case !m.target.Promotable() && !awaited:
		return "the target can't be elected any more"
	case m.target.Leaving:
		return "the target's keeper is stopping"
	case m.c.Synchronous() && !m.c.Master.DB.Lists(m.target.UID):
		return "the target is no longer a synchronous standby"
	}
	return ""
}

// prepared reports whether the target has replayed the master's checkpoint and lags little. A frozen
// target looks healthy for a while, and would delay the master's shutdown.
func (m *machine) prepared() bool {
	master, target := m.c.Master, m.target
	progress := master.SwitchoverProgress(m.sw)
	if master.Report == nil || progress == nil || !progress.Prepared {
		return false
	}
	if target == nil {
		return true
	}

	replayedCheckpoint := target.Report != nil && target.ReplayPosition >= progress.Position
	return replayedCheckpoint && m.c.ReplayLagByOwnReport(target) <= maxCutoverLag && target.Eligible()
}

// awaitShutdown waits until the master's keeper reports the position of the shutdown checkpoint.
func (m *machine) awaitShutdown() Action {
	master := m.c.Master
	progress := master.SwitchoverProgress(m.sw)
	hasResponded := progress != nil
	isShuttingDown := hasResponded && master.Keeper.Info.Downtime != "" && master.Liveness.IsLive()

	switch {
	case hasResponded && progress.Failed != "":
		return m.rollBack("the old master could not be shut down: " + progress.Failed)
	case hasResponded && progress.Stopped && m.lossRefusal() != "":
		return m.rollBack(m.lossRefusal()) // a clean shutdown has lost neither slots nor unlogged rows
	case hasResponded && progress.Stopped:
		stopped := *m.sw
		stopped.Position = progress.Position
		if m.isShutdownReplayed(stopped) {
			return m.complete(stopped)
		}
		m.enter(stopped, cluster.Replaying)
	case isShuttingDown:
		// There is no timeout here. Only the keeper sees whether the shutdown advances, and it reports a failure if the
		// shutdown stalls.
	case m.keepersLate(cluster.SwitchoverShutdownTimeout):
		return m.rollBack(fmt.Sprintf("the old master did not shut down within %s", cluster.SwitchoverShutdownTimeout))
	case !hasResponded && m.purpose == cluster.ForFailover && m.keepersLate(responseTimeout):
		return m.rollBack("the keeper of the failed master does not answer")
	}
	return Hold
}

// awaitReplay waits until the target has replayed the shutdown checkpoint. That is the master's last record, so the
// target then has every commit (protocol.md W4).
func (m *machine) awaitReplay() Action {
	switch {
	case m.isShutdownReplayed(*m.sw):
		return m.complete(*m.sw)
	case m.keepersLate(replayTimeout):
		return m.rollBack(fmt.Sprintf("the target did not replay the old master's last record within %s", replayTimeout))
	}
	return Hold
}

// isShutdownReplayed reports whether the old master is still down, and the target has replayed its last record.
func (m *machine) isShutdownReplayed(sw cluster.Switchover) bool {
	// The keeper must still report this shutdown. Another process of that keeper, perhaps of 0.17, would have started the
	// master again.
	master := m.c.Master
	progress := master.SwitchoverProgress(&sw)
	stopped := progress != nil && progress.Stopped && progress.Position == sw.Position
	if !stopped || master.ReportedHealthy() {
		return false
	}

	// If the cluster spec asks for synchronous replication, the master's own spec must have it too. Otherwise the target
	// would count as eligible by the rules of asynchronous replication.
	if m.c.Settings.SynchronousReplication && !m.c.Synchronous() {
		return false
	}
	if m.target == nil {
		return true
	}
	return m.target.ReplayPosition > sw.Position && m.target.Eligible() // the record begins at sw.Position
}

// rollBack lets the old master serve again. A master that was failed on purpose is replaced by a
// failover instead.
func (m *machine) rollBack(why string) Action {
	if m.purpose == cluster.ForFailover {
		return m.fail(m.sw.ID, why)
	}

	m.emit(event.Event{Code: m.codes().aborted, DB: m.sw.Target, Why: why})
	aborted := *m.sw
	aborted.Why = why
	m.enter(aborted, cluster.RollingBack)
	return RollBack
}

// fail ends the switchover or the request with that ID without success.
func (m *machine) fail(id, why string) Action {
	m.emit(event.Event{Code: m.codes().failed, Why: why})
	m.end(cluster.Result{ID: id, State: cluster.OperationFailed, Reason: why})
	return Continue
}

// fence returns Fence, and gives the step its reason.
//
// Unlike a failover, a switchover doesn't wait for the proxies to confirm the fence, because a proxy that is not fenced
// reaches nothing once the old master is down. The master's keeper starts a primary again only if the leader rolls back
// or has lost its leadership, and in both cases this leader no longer elects the target (protocol.md S6, W1).
func (m *machine) fence(sw *cluster.Switchover) Action {
	m.step.Why = fmt.Sprintf("the master on keeper %s is stopped for %s; %s",
		m.c.Master.KeeperUID, sw.Purpose, sw.Cause)
	return Fence
}

// enter records sw in that phase.
func (m *machine) enter(sw cluster.Switchover, phase cluster.SwitchoverPhase) {
	sw.Phase = phase
	m.step.Records.Switchover = &sw
}

// phaseExpired reports whether the current phase, or the pending request, was first observed more than timeout ago.
func (m *machine) phaseExpired(timeout time.Duration) bool {
	return m.c.Timer.Expired(m.c.Detector.State.Switchover.Since.Add(timeout))
}

// keepersLate is phaseExpired for a phase that waits for keepers. The timeout is extended by the time that a slow store
// adds to the keepers' calls.
func (m *machine) keepersLate(timeout time.Duration) bool {
	return m.phaseExpired(timeout + keepersMargin(m.c))
}

func keepersMargin(c *election.Cluster) time.Duration {
	return c.Detector.State.Store.Delay(detector.ConvergenceCalls)
}

// emit adds an event, unless the purpose has no code for it.
func (m *machine) emit(e event.Event) {
	if e.Code != "" {
		m.step.Events = append(m.step.Events, e)
	}
}

func (m *machine) wait(e event.Event) { m.step.Waiting = append(m.step.Waiting, e) }

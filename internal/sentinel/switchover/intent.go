package switchover

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
)

// unattendedTimeout limits the preparation of a switchover that no command waits for. The checkpoint
// takes long on a slow disk, and clients are served meanwhile.
const unattendedTimeout = 5 * time.Minute

// Method is how an Intent is carried out.
type Method int

const (
	// Graceful passes through all phases, and can be rolled back.
	Graceful Method = iota
	// Immediate skips the preparation. If it fails, a failover follows instead of a rollback.
	Immediate
	// MarkFailed marks the master's keeper as "stolonctl failkeeper" does. The next pass continues
	// with an Immediate switchover or a failover.
	MarkFailed
)

// Intent is a policy's decision that the master should change now.
type Intent struct {
	Method Method
	Target *election.Member
	// Request is the request that it fulfills, or nil.
	Request *cluster.Operation
	// Cause is set if the sentinel starts it by itself.
	Cause cluster.SwitchoverCause
	// Why is a clause for the history.
	Why string
}

// selectIntent asks the policies in the order of their precedence, and reports their obstacles. It
// returns nil if there should be no switchover now.
func (m *machine) selectIntent() *Intent {
	c, records := m.c, m.in.Records
	if c.Master.ForceFailed {
		return failkeeperPolicy(c)
	}
	if request := records.Operation(cluster.OpSwitchover); request != nil {
		return m.considerRequest(request)
	}
	if intent := m.considerSchedule(records.Scheduled); intent != nil {
		return intent
	}

	cooldown := activeCooldown(c, records.Planned)
	m.step.Records.Planned = cooldown
	if !c.MasterServing() {
		return nil
	}

	if shouldLeaveDisk(c) {
		intent, obstacle := diskPolicy(c, cooldown)
		if obstacle != nil {
			m.wait(c.Master.Event(event.DiskSwitchoverBlocked, obstacle.Why))
		}
		return intent
	}

	if cooldown != nil {
		return nil
	}
	intent, obstacle := failbackPolicy(c)
	if obstacle != nil {
		m.wait(preferredStandby(c).Event(event.FailbackDelayed, obstacle.Why))
	}
	return intent
}

// considerRequest returns the intent of the request, or delays or refuses it.
func (m *machine) considerRequest(request *cluster.Operation) *Intent {
	if m.in.MasterFailure != "" {
		m.fail(request.ID, "the master has failed")
		return nil
	}

	intent, obstacle := requestPolicy(m.c, request)
	switch {
	case obstacle == nil:
	case obstacle.Temporary && !m.phaseExpired(2*m.c.Settings.SleepInterval.Duration):
		m.wait(event.Event{Code: event.WaitingForTarget, DB: m.c.Master.UID, Why: obstacle.Why})
	default:
		m.emit(m.c.Master.Event(event.SwitchoverRefused, obstacle.Why))
		m.fail(request.ID, obstacle.Why)
	}
	return intent
}

// considerSchedule returns the intent of a scheduled switchover that is due, or delays or drops it.
func (m *machine) considerSchedule(scheduled *cluster.ScheduledSwitchover) *Intent {
	intent, obstacle := schedulePolicy(m.c, scheduled)
	switch {
	case obstacle == nil:
	case obstacle.Temporary:
		m.wait(m.c.Master.Event(event.ScheduledSwitchoverBlocked, obstacle.Why))
	default:
		m.emit(m.c.Master.Event(event.ScheduledSwitchoverDropped, obstacle.Why))
		m.step.Records.Scheduled = nil
	}
	return intent
}

// start begins to carry out the intent, which may be nil.
func (m *machine) start(intent *Intent) Action {
	if intent == nil {
		return Continue
	}

	master, id := m.c.Master, m.in.NewUID()
	if isAutomatic(intent.Cause) {
		m.step.Records.Planned = &cluster.PlannedSwitchover{
			ID:           id,
			ClusterUID:   m.c.Data.Cluster.UID,
			Cause:        intent.Cause,
			Keeper:       master.KeeperUID,
			Disconnected: intent.Method == MarkFailed,
			Failed:       intent.Method == MarkFailed,
		}
	}
	sw := cluster.Switchover{
		ID:         id,
		Attempt:    id,
		ClusterUID: m.c.Data.Cluster.UID,
		Master:     master.UID,
		Target:     intent.Target.UID,
		Cause:      intent.Cause,
	}

	switch intent.Method {
	case MarkFailed:
		m.emit(master.Event(event.MasterDiskFailed, intent.Why))
		return ForceFail

	case Immediate:
		failed := master.Event(event.MasterFailed, intent.Why)
		failed.Evidence = m.c.Detector.FailureEvidence(master.DB)
		failed.Evidence.Facts = append(failed.Evidence.Facts,
			"its keeper answers, so it was asked to shut PostgreSQL down normally")
		m.emit(failed)

		sw.Failed = true
		m.enter(sw, cluster.Stopping)
		return Fence
	}

	started := intent.Target.Event(event.SwitchoverStarted, "to replace keeper "+master.KeeperUID+"; "+intent.Why)
	started.Evidence = &event.Evidence{Facts: []string{intent.Why}}
	m.emit(started)

	sw.Timeout = unattendedTimeout
	if intent.Request != nil {
		sw.ID, sw.Timeout = intent.Request.ID, intent.Request.Args.Timeout
	}
	m.enter(sw, cluster.Preparing)
	return Hold
}

// isWanted reports whether the intent of a switchover in preparation still exists. A request
// takes precedence over all other intents.
func isWanted(sw *cluster.Switchover, records cluster.Records, now time.Time) bool {
	switch request := records.Operation(cluster.OpSwitchover); {
	case sw.Cause == "":
		return request != nil && request.ID == sw.ID
	case request != nil:
		return false
	}
	return sw.Cause != cluster.CauseScheduled || isDue(records.Scheduled, now)
}

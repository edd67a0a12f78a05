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

// Intent is a policy's decision that the master should change now.
type Intent struct {
	Target *election.Member
	// Request is the request that it fulfills, or nil.
	Request *cluster.Operation
	// Scheduled is true if it fulfills the scheduled switchover, and Automatic if it carries out a Verdict.
	Scheduled, Automatic bool
	// Immediate skips the preparation. If the switchover fails, a failover follows instead of a rollback.
	Immediate bool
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
	if v := m.in.Verdict; v.Move != "" && checkCluster(c, false) == nil {
		return &Intent{Target: v.Target, Automatic: true, Why: v.Move}
	}
	return m.considerSchedule(records.Scheduled)
}

// considerRequest returns the intent of the request, or delays or refuses it.
func (m *machine) considerRequest(request *cluster.Operation) *Intent {
	if m.in.Verdict.Failure != "" {
		m.fail(request.ID, "the master has failed")
		return nil
	}

	intent, obstacle := requestPolicy(m.c, request)
	switch {
	case obstacle == nil:
	case obstacle.Temporary && !m.phaseExpired(2*m.c.Settings.SleepInterval.Duration):
		m.wait(m.c.Master.Notice(event.Info, "waiting for the target of a switchover", obstacle.Why))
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
		m.wait(m.c.Master.Notice(event.Warning, "scheduled switchover can't start", obstacle.Why))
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
	sw := cluster.Switchover{
		ID:         id,
		Attempt:    id,
		ClusterUID: m.c.Data.Cluster.UID,
		Master:     master.UID,
		Target:     intent.Target.UID,
		Scheduled:  intent.Scheduled,
		Automatic:  intent.Automatic,
	}

	if intent.Immediate {
		failed := master.Event(event.MasterFailed, intent.Why)
		failed.Evidence = m.c.FailureEvidence()
		failed.Evidence.Facts = append(failed.Evidence.Facts,
			"its keeper answers, so it was asked to shut PostgreSQL down normally")
		m.emit(failed)

		sw.Failed = true
		m.enter(sw, cluster.Stopping)
		return Fence
	}

	m.emit(intent.Target.Event(event.SwitchoverStarted, "to replace keeper "+master.KeeperUID+"; "+intent.Why))

	sw.Timeout = unattendedTimeout
	if intent.Request != nil {
		sw.ID, sw.Timeout = intent.Request.ID, intent.Request.Args.Timeout
	}
	m.enter(sw, cluster.Preparing)
	return Hold
}

// isWanted reports whether the intent of a switchover in preparation still exists. A request
// takes precedence over the others.
func isWanted(sw *cluster.Switchover, records cluster.Records, now time.Time) bool {
	request := records.Operation(cluster.OpSwitchover)
	if sw.Scheduled || sw.Automatic {
		return request == nil && (sw.Automatic || isDue(records.Scheduled, now))
	}
	return request != nil && request.ID == sw.ID
}

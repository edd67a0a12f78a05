package switchover

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
)

// checkConnections returns the refusal of a target that could not serve clients, because the proxies or too many
// standbys fail to open new connections to it (protocol.md W7). request is the ID of a cluster.ConnectionRequest, or ""
// for the latest tests.
func checkConnections(c *election.Cluster, target *election.Member, request string) cluster.SwitchoverRefusals {
	if why := c.SwitchoverConnections(target, request).Outage(); why != "" {
		return refuse(cluster.RefusalForcible, "keeper %s could not serve clients: %s", target.KeeperUID, why)
	}
	return nil
}

// ConnectionsTested returns the ID of the cluster.OpTestConnections once Refusals includes its results, or else "".
func ConnectionsTested(c *election.Cluster, records cluster.Records) string {
	op := records.Operation(cluster.OpTestConnections)
	if op == nil {
		return ""
	}
	c = c.AsReportedByMaster()
	target, _ := checkTarget(c, op.Target.KeeperUID)
	if !isTestable(c, target) {
		return op.ID
	}
	if !c.SwitchoverConnections(target, op.ID).Complete() || !isChecked(target, op.ID) {
		return ""
	}
	return op.ID
}

// isTestable reports whether m, which may be nil, is a standby whose connections matter. Any other member is refused
// for a reason of its own.
func isTestable(c *election.Cluster, m *election.Member) bool {
	if m == nil || m == c.Master {
		return false
	}
	runs := m.Healthy && m.Liveness.IsLive()
	return runs && m.CanBeMaster && len(m.TargetDisqualifiers) == 0
}

// needsConnections reports whether the switchover in preparation is refused if its target could not serve clients. It
// is not if an operator has forced it, or if the master is of no use anyway, because it fails clients or is stopping.
func (m *machine) needsConnections() bool {
	return !m.sw.Automatic && !m.args().Force && !m.args().Stopping
}

// awaitsConnections reports whether the preparation waits for tests of new connections. An answer that can only change
// the choice of the target or of its standbys is awaited for responseTimeout.
func (m *machine) awaitsConnections() bool {
	if m.purpose != cluster.ForSwitchover {
		return false
	}
	connections := m.c.SwitchoverConnections(m.target, m.sw.Attempt)
	switch {
	case !connections.Decided() && m.needsConnections():
		return true
	case connections.Decided() && m.sw.Automatic: // clients may be waiting already
		return false
	}
	return !connections.Complete() && !m.phaseExpired(responseTimeout)
}

// endForConnections ends the attempt, and reports true, if its tests show that another target is better, or that the
// switchover must be refused.
func (m *machine) endForConnections() bool {
	if m.purpose != cluster.ForSwitchover {
		return false
	}

	connections := m.c.SwitchoverConnections(m.target, m.sw.Attempt)
	if m.target.Isolated && connections.Warning() != "" && m.hasConnectedAlternative() {
		m.retarget(connections.Warning())
		return true
	}

	force := !m.needsConnections()
	refusal := checkConnections(m.c, m.target, m.sw.Attempt).Decisive(force)
	if refusal == nil {
		return false
	}
	m.emit(m.c.Master.Event(m.codes().refused, refusal.Why))
	m.fail(m.sw.ID, refusal.Why)
	return true
}

// hasConnectedAlternative reports whether another attempt would choose a target that is not isolated.
func (m *machine) hasConnectedAlternative() bool {
	if m.sw.Automatic {
		next := AutomaticTarget(m.in.Judge)
		return next != nil && !next.Isolated
	}
	isConnected := func(next *election.Member) bool { return !next.Isolated }
	return m.mayRetarget() && slices.ContainsFunc(targets(m.c), isConnected)
}

// warnAboutConnections records in the history what can't connect to the target, and returns that text or "".
func (m *machine) warnAboutConnections(target *election.Member, request string) string {
	warning := m.c.SwitchoverConnections(target, request).Warning()
	if warning != "" {
		m.emit(target.Event(event.TargetUnreachable, warning))
	}
	return warning
}

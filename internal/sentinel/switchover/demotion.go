package switchover

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// A demotion is a switchover that ends in Demote instead of Elect (protocol.md W5). Its target is not promoted, but
// keeps a second copy of the last WAL. If no standby could be a target, it has none.

// demote ends the switchover of a master that is down. The write that demotes the cluster also deletes the record, so
// the master's keeper never reads that it may start a primary.
func (m *machine) demote(sw cluster.Switchover) Action {
	progress := m.c.Master.SwitchoverProgress(&sw)
	if progress.Token == nil {
		return m.rollBack("the master's keeper has reported no token")
	}
	result := cluster.Result{ID: sw.ID, State: cluster.OperationSucceeded, Token: progress.Token}
	if progress.Inventory != nil {
		result.Losses = strings.Join(progress.Inventory.Losses(nil), "; ")
	}

	m.step.Upstream, m.step.Token = sw.Upstream, *progress.Token
	m.emit(m.c.Master.Event(event.ClusterDemoted, "its token is "+progress.Token.String()))
	m.end(result)
	return Demote
}

// isDemotion reports whether the switchover in progress, or else the requested one, is a demotion.
func (m *machine) isDemotion() bool {
	if m.sw != nil {
		return m.sw.Upstream != nil
	}
	request := m.in.Records.Operation(cluster.OpSwitchover)
	return request != nil && request.Args.Upstream != nil
}

// demotionCode returns the code that an event of a switchover has in a demotion.
func demotionCode(code event.Code) event.Code {
	switch code {
	case event.SwitchoverStarted:
		return event.DemotionStarted
	case event.SwitchoverFenced, event.SwitchoverFencedAgain:
		return event.DemotionFenced
	case event.SwitchoverRefused:
		return event.DemotionRefused
	case event.SwitchoverAborted, event.SwitchoverRetargeted:
		return event.DemotionAborted
	case event.SwitchoverFailed:
		return event.DemotionFailed
	}
	return code
}

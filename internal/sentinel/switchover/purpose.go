package switchover

import (
	"fmt"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// purposeOf returns the purpose of the switchover that an OpSwitchover requests.
func purposeOf(request *cluster.Operation) cluster.Purpose {
	if request.Args.Upstream != nil {
		return cluster.ForDemotion
	}
	return cluster.ForSwitchover
}

// eventCodes has the code of each event of a switchover. An event without a code is not reported.
type eventCodes struct {
	refused, started, retargeted, fenced, fencedAgain, aborted, failed, done event.Code
}

// codes returns the codes under which operators know the events of the machine's purpose.
func (m *machine) codes() eventCodes {
	switch m.purpose {
	case cluster.ForFailover: // it begins with MasterFailed and ends like any other failover
		return eventCodes{fencedAgain: event.SwitchoverFencedAgain, failed: event.UncleanMasterShutdown}
	case cluster.ForDemotion:
		return eventCodes{
			refused:     event.DemotionRefused,
			started:     event.DemotionStarted,
			retargeted:  event.DemotionAborted,
			fenced:      event.DemotionFenced,
			fencedAgain: event.DemotionFenced,
			aborted:     event.DemotionAborted,
			failed:      event.DemotionFailed,
		}
	case cluster.ForUpgrade: // package plan reports the start and the end of the whole upgrade
		return eventCodes{fenced: event.UpgradeFenced, fencedAgain: event.UpgradeFenced}
	}
	return eventCodes{
		refused:     event.SwitchoverRefused,
		started:     event.SwitchoverStarted,
		retargeted:  event.SwitchoverRetargeted,
		fenced:      event.SwitchoverFenced,
		fencedAgain: event.SwitchoverFencedAgain,
		aborted:     event.SwitchoverAborted,
		failed:      event.SwitchoverFailed,
		done:        event.SwitchoverDone,
	}
}

// complete does what the master was stopped for. The master is down, and the target has replayed its last record.
func (m *machine) complete(sw cluster.Switchover) Action {
	switch sw.Purpose {
	case cluster.ForDemotion:
		return m.demote(sw)
	case cluster.ForUpgrade:
		return m.releaseToUpgrade(sw)
	}
	return m.elect(sw)
}

// elect has the target elected. The record stays until clients are routed to the target.
func (m *machine) elect(sw cluster.Switchover) Action {
	if inventory := m.c.Master.SwitchoverProgress(&sw).Inventory; inventory != nil {
		sw.Losses = strings.Join(inventory.Losses(m.target.Keeper.Info, m.c.Settings.AdditionalMasterReplicationSlots), "; ")
	}
	if sw.Losses != "" {
		m.emit(m.c.Master.Event(event.UnreplicatedDataLost, sw.Losses))
	}

	m.step.Target = m.target
	m.step.Why = fmt.Sprintf("the old master was shut down at %s", sw.Position)
	m.enter(sw, cluster.Electing)
	return Elect
}

// demote has the cluster demoted. The other site is promoted with the token, so this master must never run as a primary
// again. The write that demotes the cluster also deletes the record, and the master's keeper therefore never reads that
// it may start a primary (protocol.md W5).
func (m *machine) demote(sw cluster.Switchover) Action {
	progress := m.c.Master.SwitchoverProgress(&sw)
	if progress.Token == nil {
		return m.rollBack("the master's keeper has reported no token")
	}
	result := cluster.Result{ID: sw.ID, State: cluster.OperationSucceeded, Token: progress.Token}
	if progress.Inventory != nil {
		result.Losses = strings.Join(progress.Inventory.Losses(cluster.KeeperInfo{}, nil), "; ")
	}

	m.step.Upstream = sw.Upstream
	m.step.Token = *progress.Token
	m.emit(m.c.Master.Event(event.ClusterDemoted, "its token is "+progress.Token.String()))
	m.end(result)
	return Demote
}

// releaseToUpgrade lets pg_upgrade run, now that a standby has all commits of the old version (protocol.md U1). The
// write that enters UpgradeRunning also deletes the record. From then on the upgrade keeps the master down, and no
// longer depends on this leader's session.
func (m *machine) releaseToUpgrade(sw cluster.Switchover) Action {
	if !awaitsSwitchover(m.c.Data.Upgrade(), sw.ID) { // a program of 0.17 has written the cluster data
		return m.rollBack("the record of the upgrade was removed")
	}

	m.step.Target = m.target
	m.step.Position = sw.Position
	m.end(cluster.Result{ID: sw.ID, State: cluster.OperationSucceeded})
	return Upgrade
}

// awaitsSwitchover reports whether the upgrade, which may be nil, waits for the switchover with that ID.
func awaitsSwitchover(u *cluster.Upgrade, id string) bool {
	return u.In(cluster.UpgradeStopping) && u.ID == id
}

// RollBackUpgrade returns the record with which the switchover of an upgrade resumes if the upgrade is aborted while
// pg_upgrade runs. The old master then returns as in any other rollback, and has as long for that (protocol.md W1).
func RollBackUpgrade(u *cluster.Upgrade, attempt string) *cluster.Switchover {
	return &cluster.Switchover{
		ID: u.ID, Attempt: attempt, Purpose: cluster.ForUpgrade, Phase: cluster.RollingBack, Why: u.Abort,
		ClusterUID: u.Master.ClusterUID, Master: u.Master.DBUID, Target: u.Standbys[0],
	}
}

// end deletes the record, and gives the result to whoever waits for it.
func (m *machine) end(result cluster.Result) {
	m.step.Records.Switchover = nil

	switch m.purpose {
	case cluster.ForFailover: // "stolonctl failkeeper" waits for no result
		m.step.Records.DeleteOperation(cluster.OpSwitchover, result.ID)
	case cluster.ForUpgrade:
		if awaitsSwitchover(m.c.Data.Upgrade(), result.ID) {
			m.step.UpgradeFailure = result.Reason
		}
	default:
		m.step.Records.FinishOperation(cluster.OpSwitchover, result)
	}
}

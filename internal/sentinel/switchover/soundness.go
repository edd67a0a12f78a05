package switchover

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
)

// accepts reports whether a request with these arguments may promote the member (protocol.md S28). If the master is
// stopping anyway, a target that serves only some of its clients is better than none.
func accepts(args cluster.OperationArgs, target *election.Member) bool {
	return target.IsSound() || args.Force || (args.Stopping && !target.GivesWrongResults())
}

// checkSoundness refuses a target, which may be nil, whose machine can't serve what the master's serves. A request that
// names no target waits instead while package syncrep may yet list a better one.
func checkSoundness(
	c *election.Cluster, target *election.Member, args cluster.OperationArgs,
) cluster.SwitchoverRefusals {
	if target == nil || accepts(args, target) {
		return nil
	}

	mayBeListed := func(m *election.Member) bool {
		return accepts(args, m) && lacksOnlySync(m) && c.Synchronous() && !m.InSync
	}
	if args.To == "" && slices.ContainsFunc(c.Standbys(election.Ready), mayBeListed) {
		return refuse(cluster.RefusalPending, "keeper %s %s; no other standby is in sync yet",
			target.KeeperUID, target.Soundness)
	}
	return refuse(cluster.RefusalForcible, "keeper %s %s; after a switchover you would have to %s",
		target.KeeperUID, target.Soundness, target.Soundness.Repair())
}

// args returns the arguments of the request for the switchover in preparation. A switchover without one has the
// defaults.
func (m *machine) args() cluster.OperationArgs {
	if m.sw.Scheduled || m.sw.Automatic {
		return cluster.OperationArgs{}
	}
	return m.in.Records.Operation(cluster.OpSwitchover).Args
}

// awaitsCheck reports whether the preparation waits for the new check of its target's environment.
func (m *machine) awaitsCheck() bool {
	return m.purpose == cluster.ForSwitchover && m.needsConnections() && !isChecked(m.target, m.sw.Attempt)
}

// isChecked reports whether the member's Soundness includes a check for the cluster.ConnectionRequest with that ID. A
// keeper that makes no checks is not awaited.
func isChecked(m *election.Member, request string) bool {
	report := m.Keeper.Info.Environment
	return report == nil || (report.Request == request && !m.Soundness.AwaitsMaster)
}

// endForSoundness ends the attempt, and reports true, if its target has turned out to be unsound. chooseTarget then
// finds another target, or refuses the request.
func (m *machine) endForSoundness() bool {
	if m.purpose != cluster.ForSwitchover || accepts(m.args(), m.target) {
		return false
	}
	m.retarget("it " + m.target.Soundness.String())
	return true
}

package plan

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/syncrep"
)

// pendingReinit returns the operation of "stolonctl reinit", or nil. An operation for another cluster is ignored.
func pendingReinit(d *draft) *cluster.Operation {
	op := d.records.Operation(cluster.OpReinit)
	if op == nil || op.Target.ClusterUID != d.data.Cluster.UID {
		return nil
	}
	return op
}

// reinit serves "stolonctl reinit", which replaces a standby's data by a base backup.
//
// If the master died during that backup, the standby could not be elected. So reinit waits until no commit waits for
// the standby, and another standby could take over from the master. Then one write replaces the standby by a new DB
// that must take a base backup (protocol.md S19).
func reinit(d *draft, c *election.Cluster) {
	request := pendingReinit(d)
	m := c.MemberOf(request.Target.KeeperUID)
	if why := reinitRefusal(c, m, request); why != "" {
		refuseReinit(d, why)
		return
	}

	// With --last-standby there is nothing to wait for, unless another standby can take the place after all.
	waitIsPointless := request.Args.LastStandby && !isReplaceable(c, m)
	if why := reinitDelay(c, m); why != "" && !waitIsPointless {
		d.wait(m.Notice(event.Info, "waiting to reinitialize a standby", why))
		return
	}

	removeDB(d, m.DB, event.DBRemoved, "an operator requested a reinit")
	db := addStandby(d, request.Target.KeeperUID)
	d.records.ForceResync[db.UID] = cluster.ForceResync{ClusterUID: d.data.Cluster.UID, Replaces: m.UID}
	d.records.FinishOperation(request.Kind, cluster.Result{
		ID: request.ID, State: cluster.OperationSucceeded, DBUID: db.UID,
	})
}

func refuseReinit(d *draft, why string) {
	request := pendingReinit(d)
	d.emit(event.Event{Code: event.ReinitRefused, Keeper: request.Target.KeeperUID, Why: why})
	d.records.FinishOperation(request.Kind, cluster.Result{ID: request.ID, State: cluster.OperationFailed, Reason: why})
}

// reinitRefusal returns why the member, which may be nil, can't be reinitialized, or "".
func reinitRefusal(c *election.Cluster, m *election.Member, request *cluster.Operation) string {
	var format string
	switch {
	case m == nil || m.UID != request.Target.DBUID || m.DB.Generation != request.Target.Generation:
		format = "the DB of keeper %s has changed since the request; try again"
	case m == c.Master:
		format = `keeper %s has the master; run "stolonctl switchover" first`
	case !m.IsStandby:
		format = "keeper %s had the master, and may have to take over again until the new master's standbys are " +
			"in sync; try again then"
	case !c.Data.Keepers[m.KeeperUID].Status.Healthy || m.Keeper.Info.Stopping:
		format = "keeper %s is not running; start it first"
	case m.Keeper.HeartbeatSeen && !m.Keeper.Info.Protocol.IsExtended():
		format = "keeper %s runs a version that doesn't support this; upgrade it"
	case m.State == election.Initializing:
		format = "keeper %s is already getting new data"
	case !request.Args.LastStandby && isUsable(c, m) && !isReplaceable(c, m):
		format = "without keeper %s, no standby could take over if the master failed during the base backup; " +
			"start another keeper first, or use --last-standby"
	default:
		return ""
	}
	return fmt.Sprintf(format, request.Target.KeeperUID)
}

// reinitVerdicts returns how a request for each standby would be answered now, by the UID of its keeper.
func reinitVerdicts(c *election.Cluster) map[string]cluster.ReinitVerdict {
	verdicts := map[string]cluster.ReinitVerdict{}
	for _, m := range c.Members {
		accepts := func(args cluster.OperationArgs) bool {
			return reinitRefusal(c, m, &cluster.Operation{Target: c.Data.TargetOf(m.DB), Args: args}) == ""
		}
		switch {
		case m == c.Master:
		case accepts(cluster.OperationArgs{}):
			verdicts[m.KeeperUID] = cluster.ReinitAccepted
		case accepts(cluster.OperationArgs{LastStandby: true}):
			verdicts[m.KeeperUID] = cluster.ReinitOfLastStandby
		default:
			verdicts[m.KeeperUID] = cluster.ReinitImpossible
		}
	}
	return verdicts
}

// reinitDelay returns what must happen before the member is replaced, or "". If commits wait for the member, another
// standby takes its place first (protocol.md S8).
func reinitDelay(c *election.Cluster, m *election.Member) string {
	master := c.Master.DB
	listed := master.Lists(m.UID) || master.KnowsInSync(m.UID)

	switch {
	case !m.Keeper.HeartbeatSeen:
		return "its keeper has not reported yet"
	case isUsable(c, m) && (listed || !hasOtherCandidate(c, m)):
		return "another standby must take its place first"
	}
	return ""
}

// isUsable reports whether the standby may be needed if the master fails: it works, or did until recently.
func isUsable(c *election.Cluster, m *election.Member) bool {
	if m.Observed.NoSender.Active && c.Timer.Expired(unusableDeadline(c, m)) {
		return false
	}
	return m.State == election.Ready || m.State == election.Converging
}

// unusableDeadline returns when the standby will have had no WAL sender for failInterval, or zero if it has one.
func unusableDeadline(c *election.Cluster, m *election.Member) mono.Time {
	return m.Observed.NoSender.Deadline(c.Settings.FailInterval.Duration)
}

// isReplaceable reports whether another standby can take the place of m, now or once it is in sync.
func isReplaceable(c *election.Cluster, m *election.Member) bool {
	if !c.Synchronous() {
		return hasOtherCandidate(c, m)
	}

	canSucceed := func(other *election.Member) bool {
		return other != m && other.Promotable() && other.CanConfirmCommits && !other.GivesWrongResults()
	}
	return syncrep.EnoughWithout(c, m) && slices.ContainsFunc(c.Standbys(election.Ready), canSucceed)
}

func hasOtherCandidate(c *election.Cluster, m *election.Member) bool {
	return slices.ContainsFunc(c.Candidates(), func(other *election.Member) bool { return other != m })
}

package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

const (
	// previewTimeout is how long a command waits for a cluster.OpPreview. The keeper works on the preview for half of that
	// time, and then answers with what it has found.
	previewTimeout = 10 * time.Second
	// urgentPreviewTimeout replaces previewTimeout for an urgent move that is applied without a prompt.
	urgentPreviewTimeout = time.Second
)

// errNoVerdict reports that a dry run can't predict the decision of the leading sentinel.
var errNoVerdict = errors.New("can't tell whether the switchover would be refused")

// predictSwitchover returns why a switchover or a demotion would be refused in the present state, or nil if it would be
// accepted. The error is errNoVerdict if the leading sentinel's verdicts are not current.
func predictSwitchover(s live.Snapshot, args cluster.OperationArgs) error {
	if s.State.Operation(cluster.OpSwitchover) != nil {
		return errors.New("another switchover is in progress; try again when it has finished")
	}
	if s.Status.Verdicts != status.Current {
		return fmt.Errorf("%w: %s", errNoVerdict, s.Status.Verdicts.Explanation())
	}

	if why := s.State.Sentinels[s.Leader].Verdicts.SwitchoverRefusals.Predict(args); why != "" {
		return errors.New(cluster.Printable(why))
	}
	return nil
}

// A masterMove describes the part of an actionPlan that moves the master to another keeper.
type masterMove struct {
	// snapshot is the state against which the command has validated the plan. It has no report if the read has failed.
	snapshot live.Snapshot
	// successor is the UID of the keeper that takes over, or "" for the best candidate.
	successor string
	// urgent shortens the wait for the master's keeper to list what is lost, because the master may have failed.
	urgent bool
	// refusesLoss makes a loss of logical slots or of unlogged rows an error.
	refusesLoss bool
}

// announceMove prints what is lost with the master, and warns about what would fail on the successor.
// willPrompt says whether the user is asked for confirmation afterwards.
func (e *env) announceMove(move masterMove, willPrompt bool) error {
	s := move.snapshot
	if s.Status.Master == "" {
		e.announce(describeLosses(nil, cluster.KeeperInfo{}, nil)) // the command's next request reports the cause
		return nil
	}
	successor := cmp.Or(move.successor, s.Status.Failover.Successor, s.Status.Failover.LastResort)
	timeout := previewTimeout
	if move.urgent && !e.dryRun && !willPrompt {
		timeout = urgentPreviewTimeout
	}

	result, _ := e.preview(s, nil, timeout) // without an answer the losses are described in general
	if move.refusesLoss {
		if why := e.predictLoss(s, result.Inventory, move.successor); why != "" {
			return fmt.Errorf("the master stays on keeper %s: %s", s.Status.Master, why)
		}
	}
	additionalSlots := s.State.Data.Cluster.Spec.AdditionalMasterReplicationSlots
	e.announce(describeLosses(result.Inventory, s.State.Keepers[successor], additionalSlots))
	for _, p := range status.SuccessorProblems(s.State.Data, s.State.Keepers, successor) {
		if p.Code == event.StandbyUnreachable && !e.dryRun && !move.urgent {
			continue // it may have been repaired, and the switchover makes its own tests
		}
		e.warnf("%s", cluster.Printable(p.String()))
	}
	for _, p := range status.SoundnessProblems(s.State.Data, s.State.Keepers, successor) {
		e.warnf("%s", cluster.Printable(p.String()))
		if cd := s.State.Data; !s.Status.StandbyCluster {
			e.warnf("afterwards, %s before clients write", cd.DBOf(successor).Soundness(cd.Master(), s.State.Keepers).Repair())
		}
	}
	return nil
}

// predictLoss returns the cluster.Inventory.Refusal of a switchover to the keeper, or to any standby if to is "". It
// returns "" if the master's inventory is nil, because the leading sentinel makes the check too.
func (e *env) predictLoss(s live.Snapshot, inventory *cluster.Inventory, to string) string {
	if inventory == nil {
		return ""
	}
	keepers := s.State.Keepers
	if len(inventory.LogicalSlots) > 0 { // the preview has made the standbys list their copies again
		if st, err := e.readState(); err == nil {
			keepers = st.Keepers
		}
	}

	for uid, info := range keepers {
		mayTakeOver := to == "" && s.Status.Keeper(uid).Role == status.Standby && s.Status.Keeper(uid).Priority > 0
		if mayTakeOver && inventory.Refusal(info) == "" {
			return ""
		}
	}
	return cluster.Printable(inventory.Refusal(keepers[cmp.Or(to, s.Status.Failover.Successor)]))
}

// preview executes a cluster.OpPreview; upstream is nil except for a demotion. An error means that the master's keeper
// has not answered.
func (e *env) preview(s live.Snapshot, upstream *cluster.StandbyConfig, timeout time.Duration) (cluster.Result, error) {
	master := s.Status.Keeper(s.Status.Master)
	if master.State != status.Running || !s.State.Keepers[master.UID].Protocol.IsExtended() {
		return cluster.Result{}, errors.New(`the master is not ready, or its keeper runs 0.17; see "stolonctl status"`)
	}

	op := e.newOperation(cluster.OpPreview, s.State.Data.TargetOf(s.State.Data.Master()))
	op.Args = cluster.OperationArgs{Timeout: timeout / 2, Upstream: upstream}
	progress, err := e.executeContext(context.Background(), execution{op: op, timeout: timeout})
	if err != nil {
		return cluster.Result{}, errors.New(err.Error()) // not an unknown outcome: a preview changes nothing
	}
	return *progress.Result, nil
}

// describeLosses says what is lost if the standby of the keeper target replaces the master, or returns "" if nothing is
// lost. inventory is the master's, or nil if it is unknown.
func describeLosses(inventory *cluster.Inventory, target cluster.KeeperInfo, additionalSlots []string) string {
	if inventory == nil {
		return "PostgreSQL doesn't replicate unlogged tables or your own replication slots. The master's keeper has " +
			"not listed them; if there are any, they will be lost with the master."
	}
	losses := inventory.Losses(target, additionalSlots)
	if len(losses) == 0 {
		return ""
	}
	return "This is not replicated, and will be lost with the master: " + strings.Join(losses, "; ") + "."
}

package ctl

import (
	"cmp"
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

// testConnections has the keepers and the proxies make the new connections of a switchover to the keeper, or to any
// standby if to is "". It returns a snapshot whose verdicts include the results. If those don't arrive in time, it
// warns, and the snapshot has the results of earlier tests. urgent is as in masterMove.
func (e *env) testConnections(s live.Snapshot, to string, urgent bool) live.Snapshot {
	if s.Status.Verdicts != status.Current || s.State.Switchover != nil {
		return s
	}
	successor := cmp.Or(to, s.Status.Failover.Successor)
	if s.State.Keepers[successor].Connections == nil || !receivesWAL(s.Status.Keeper(successor)) {
		return s
	}

	timeout := s.State.Data.Cluster.Spec.Settings().RequestTimeout.Duration + previewTimeout
	if urgent {
		timeout = urgentPreviewTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	op := e.newOperation(cluster.OpTestConnections, cluster.OperationTarget{})
	if db := s.State.Data.DBOf(to); db != nil {
		op.Target = s.State.Data.TargetOf(db)
	}
	withdraw, err := e.store.Submit(ctx, op)
	if err != nil {
		e.warnf("new connections to the next master were not tested: %v", err)
		return s
	}
	defer func() { _ = withdraw() }() // otherwise it expires

	for range pollWithBackoff(ctx, 20*time.Millisecond, time.Second) {
		next, err := e.loadSnapshot()
		if err != nil || next.Status.Verdicts != status.Current {
			continue
		}
		s = next
		if s.State.Sentinels[s.Leader].Verdicts.ConnectionsTested == op.ID {
			return s
		}
	}
	e.warnf("the tests of the next master's connections and databases have not ended within %s", timeout)
	return s
}

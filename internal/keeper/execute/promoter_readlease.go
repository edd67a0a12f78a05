package execute

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// readLeasePollInterval is how often the old master's keeper is asked whether its processes have exited.
const readLeasePollInterval = 50 * time.Millisecond

// detach waits until the standby can confirm no more WAL, and records when the old master's read lease ends.
//
// That lease began before the standby received some record. If the standby has replayed all its records, it therefore
// began before the sample that first showed the last of them. Otherwise it began before now.
func (p *promoter) detach(ctx context.Context, db *cluster.DB) error {
	timeout := p.reader.View().Settings().ConvergenceTimeout.Duration
	var last postgresql.Observation
	var first wal.LSN
	err := p.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) error {
		return p.monitor.AwaitReplay(ctx, func(o postgresql.Observation) bool {
			if last = o; first == 0 {
				first = o.Replayed
			}
			if o.ReceiverUp {
				p.process.TerminateWALReceiver(o.ReceiverPID)
			}
			// The startup process may have been about to start a WAL receiver when the reload reached it. It can't be once it
			// sleeps or replays (WaitForWALToBecomeAvailable in xlogrecovery.c).
			isPastReload := o.AwaitsWAL || o.Replayed > first || o.ReplayWait != "" || o.LoginsBlocked || o.Primary
			return isPastReload && !o.ReceiverUp && !o.Connecting
		})
	})
	if err != nil {
		return fmt.Errorf("wait for the end of the WAL receiver: %w", err)
	}

	timeline, end, err := p.dataDir.LastRecord(ctx, last.Replayed)
	if err != nil {
		return fmt.Errorf("read the end of the WAL: %w", err)
	}
	confirmedBefore := last.At
	if (reconcile.ReplayTarget{Timeline: timeline, Position: end}).IsReached(last) {
		confirmedBefore = last.ReplayedAt
	}
	p.memory.apply(reconcile.Detached(db, confirmedBefore.Add(cluster.ReadLeaseWait)))
	return nil
}

// awaitReadLease waits for the end of the old master's read lease. That master can't get another one, so it is enough
// if its keeper reports once that it has none.
func (p *promoter) awaitReadLease(ctx context.Context, in reconcile.Input, db *cluster.DB) error {
	remaining := p.clock.Until(in.State.Promotion.ReadLeaseEnd)
	p.log.Info("waiting for the old master's read lease to end", zap.Duration("timeout", remaining))
	waitCtx, cancel := context.WithTimeout(ctx, remaining)
	defer cancel()

	old := in.Stored.Followed.DB
	keeper := in.Data.Keepers[in.Data.KeeperOf(old)]
	if keeper == nil || keeper.Status.Peer.IsZero() || p.dialPeer == nil {
		<-waitCtx.Done()
		return ctx.Err()
	}

	client := peer.NewClient(p.dialPeer, keeper.Status.Peer)
	defer client.Close()
	request := cluster.GrantRequest{ClusterUID: in.Data.Cluster.UID, Master: old} // it names no DBs, so it gets no grant
	for {
		if response, err := client.RequestGrant(waitCtx, request); err == nil && response.ReadLeaseEnded {
			p.log.Info("the old master's keeper has ended its read lease")
			p.memory.apply(reconcile.OldReadLeaseEnded(db, p.clock()))
			return nil
		}
		if !mono.Sleep(waitCtx, readLeasePollInterval) {
			return ctx.Err()
		}
	}
}

package execute

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// otherSitePollInterval is how often the preparation of a demotion reads the other site's position.
const otherSitePollInterval = 100 * time.Millisecond

// awaitOtherSite waits until the site that is to take over has replayed this primary's WAL up to the position. It fails
// if that site can't take over, so that clients are not disconnected.
func (s *switcher) awaitOtherSite(
	ctx context.Context, cd *cluster.ClusterData, conninfo string, position wal.LSN,
) error {
	err := s.monitor.Await(ctx, func(o postgresql.Observation) bool {
		return !reconcile.OtherSiteLags(cd, o.Standbys, position)
	})
	if err != nil {
		return err
	}

	own := s.monitor.Observation()
	for {
		other, err := s.sql.InspectUpstream(ctx, conninfo)
		switch err := reconcile.CheckOtherSite(cd, own, other, err); {
		case err != nil:
			return err
		case other.Timeline == own.TimelineID && other.Position >= position:
			return nil
		case !mono.Sleep(ctx, otherSitePollInterval):
			return ctx.Err()
		}
	}
}

// disconnectExternal executes reconcile.DisconnectExternal. A failure only prolongs the drain.
func (s *switcher) disconnectExternal(ctx context.Context, step reconcile.DisconnectExternal) {
	s.memory.apply(reconcile.ExternalDisconnected(step.Attempt))
	for _, pid := range step.PIDs {
		if err := s.sql.TerminateWALSender(ctx, pid); err != nil {
			s.log.Debug("cannot disconnect a standby of another cluster", zap.Error(err))
		}
	}
}

// readToken returns the token of a primary that has written its shutdown checkpoint at the position.
func (s *switcher) readToken(ctx context.Context, position wal.LSN) (*cluster.Token, error) {
	dir, err := s.dataDir.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	record, err := s.dataDir.RecordAt(dir.CheckpointTimeline, position)
	if err != nil {
		return nil, err
	}
	if dir.State != postgresql.ShutDown || record.End == 0 {
		return nil, fmt.Errorf("the WAL has no shutdown checkpoint at %s", position)
	}
	return &cluster.Token{
		SystemID: dir.SystemID, Timeline: dir.CheckpointTimeline, Position: position, Checksum: record.Checksum,
	}, nil
}

// verifyToken executes reconcile.VerifyToken.
func (s *switcher) verifyToken(ctx context.Context, in reconcile.Input, step reconcile.VerifyToken) error {
	token := *step.Operation.Args.Token
	record, err := s.dataDir.RecordAt(token.Timeline, token.Position)
	result := reconcile.JudgeReplay(in, token, record)
	if result.State == cluster.OperationStarted && !in.Observed.ReceiverUp {
		_ = s.process.WakeRecovery(ctx) // otherwise the standby reconnects after wal_retrieve_retry_interval
	}
	if result.State != cluster.OperationFailed {
		other, err := s.sql.InspectUpstream(ctx, step.Conninfo)
		result = reconcile.JudgeUpstream(result, token, other, err)
	} else if err != nil {
		result = reconcile.Judged(cluster.OperationFailed, "%s; the WAL can't be read: %v", result.Reason, err)
	}
	s.memory.apply(reconcile.TokenJudged(step.Operation, result))
	return s.publisher.Publish(ctx)
}

package keeper

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// otherSitePollInterval is how often the preparation of a demotion reads the other site's position.
const otherSitePollInterval = 100 * time.Millisecond

// awaitOtherSite waits until the site that is to take over has replayed this primary's WAL up to the position. It fails
// if that site can't take over, so that clients are not disconnected.
func (r *reconciler) awaitOtherSite(ctx context.Context, conninfo string, position wal.LSN) error {
	cd := r.reader.View().Data
	err := r.monitor.Await(ctx, func(o postgresql.Observation) bool {
		return !reconcile.OtherSiteLags(cd, o.Standbys, position)
	})
	if err != nil {
		return err
	}

	own := r.monitor.Observation()
	for {
		other, err := inspectOtherSite(ctx, r.sql, conninfo, own)
		switch {
		case err != nil:
			return err
		case other.Timeline == own.TimelineID && other.Position >= position:
			return nil
		case !mono.Sleep(ctx, otherSitePollInterval):
			return ctx.Err()
		}
	}
}

// inspectOtherSite returns the state of the site that is to take over from the primary own. It fails unless that site
// is a standby of the primary.
func inspectOtherSite(
	ctx context.Context, sql Client, conninfo string, own postgresql.Observation,
) (postgresql.UpstreamState, error) {
	other, err := sql.InspectUpstream(ctx, conninfo)
	switch {
	case err != nil:
		return other, fmt.Errorf("connect to the other site (primaryConninfo): %w", err)
	case other.Primary:
		return other, errors.New("primaryConninfo leads to a primary; it must lead to a standby of this cluster")
	case other.SystemID != own.SystemID || other.Timeline > own.TimelineID:
		return other, fmt.Errorf(
			"primaryConninfo leads to system %s on timeline %d, which is not a standby of this cluster",
			other.SystemID, other.Timeline)
	}
	return other, nil
}

// disconnectExternal executes reconcile.DisconnectExternal. A failure only prolongs the drain.
func (r *reconciler) disconnectExternal(ctx context.Context, step reconcile.DisconnectExternal) {
	r.apply(reconcile.ExternalDisconnected(step.Attempt))
	for _, pid := range step.PIDs {
		if err := r.sql.TerminateWALSender(ctx, pid); err != nil {
			r.log.Debug("cannot disconnect a standby of another cluster", zap.Error(err))
		}
	}
}

// readToken returns the token of a primary that has written its shutdown checkpoint at the position.
func (r *reconciler) readToken(ctx context.Context, position wal.LSN) (*cluster.Token, error) {
	dir, err := r.dataDir.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	record, err := r.dataDir.RecordAt(dir.CheckpointTimeline, position)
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

// keepUnarchivedWAL keeps what a demoted master has not archived, which it would recycle as a standby (protocol.md
// K18).
func (r *reconciler) keepUnarchivedWAL(ctx context.Context, in reconcile.Input, mode conf.Mode) error {
	if mode == conf.Primary || !in.EndsAtToken() {
		return nil
	}
	end := wal.Branch{Timeline: in.Observed.CheckpointTimeline, Position: in.Observed.Checkpoint}
	return r.archiver.Keep(ctx, in.Data, wal.Fork{Master: end, OwnEnd: end.Position})
}

// verifyToken executes reconcile.VerifyToken.
func (r *reconciler) verifyToken(ctx context.Context, in reconcile.Input, step reconcile.VerifyToken) error {
	token := *step.Operation.Args.Token
	record, err := r.dataDir.RecordAt(token.Timeline, token.Position)
	result := reconcile.JudgeReplay(in, token, record)
	if result.State == cluster.OperationStarted && !in.Observed.ReceiverUp {
		_ = r.process.WakeRecovery(ctx) // otherwise it reconnects after wal_retrieve_retry_interval
	}
	if result.State != cluster.OperationFailed {
		other, err := r.sql.InspectUpstream(ctx, step.Conninfo)
		result = reconcile.JudgeUpstream(result, token, other, err)
	} else if err != nil {
		result = reconcile.Judged(cluster.OperationFailed, "%s; the WAL can't be read: %v", result.Reason, err)
	}
	r.apply(reconcile.TokenJudged(step.Operation, result))
	return r.publisher.Publish(ctx)
}

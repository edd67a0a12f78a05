package monitor

import (
	"context"

	"go.uber.org/zap"
)

// cancelReplayConflicts ends the sessions that the replay of a switchover's target
// waits for: the cluster waits for it, and would give up (doc/protocol.md W4).
func (o *Monitor) cancelReplayConflicts(ctx context.Context, r Report) {
	if m := r.Sample; m == nil || m.Primary || m.Replayed >= m.Position || !o.opts.Cluster.View().TakesOver() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, clearLimit)
	defer cancel()
	n, err := o.opts.Client.CancelRecoveryConflicts(ctx)
	if err != nil {
		o.Logger.Debug("cannot look for what replay waits for", zap.Error(err))
	}
	if n > 0 {
		o.Logger.Warn("queries ended that replay waited for", zap.Int("transactions", n), zap.String("why", "switchover"))
	}
}

package monitor

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// replayNeededFor returns what waits for the standby's replay, or "" if nothing does.
func replayNeededFor(view clusterview.View, r postgresql.Observation) string {
	db := view.DB()
	startsAsStandby := !r.HasSample() && r.Running && r.StandbySignal
	if db == nil || (!r.IsStandby() && !startsAsStandby) {
		return ""
	}

	// PostgreSQL starts a WAL receiver only when replay asks for more WAL.
	delaysCommits := startsAsStandby || !r.ReceiverUp
	if !delaysCommits && r.FileParameters["synchronous_commit"] == "remote_apply" {
		delaysCommits = r.Stages.Get(cluster.StageReplay).State == cluster.Stalled
	}

	switch {
	case view.IsSwitchoverTarget():
		return "switchover"
	case db.UID != r.DBUID:
		return ""
	case conf.ModeOf(view.Data, db) == conf.Primary:
		return "promotion"
	case delaysCommits && conf.CommitsNeed(view.Data, db):
		return "commits"
	}
	return ""
}

// unblockReplay ends a pause or a conflict that blocks a replay that the cluster waits for (doc/protocol.md K21).
// recovery_min_apply_delay is left to conf.Renderer, because a reload ends that wait.
func (m *Monitor) unblockReplay(ctx context.Context, r postgresql.Observation) {
	view := m.opts.Cluster.View()
	neededFor := replayNeededFor(view, r)
	if neededFor == "" || !r.HasSample() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	why := zap.String("why", neededFor)
	mayStop := view.PauseID() == "" // doc/protocol.md K15

	var err error
	switch wait := r.ReplayWait; {
	case wait == cluster.ReplayPaused:
		// With limits that are too low PostgreSQL shuts down instead, and is started with the right ones.
		if mayStop || !r.LimitsTooLow {
			m.log.Warn("resuming the paused replay", why)
			err = m.opts.Client.ResumeReplay(ctx)
		}
	case wait == cluster.ReplayConflict || r.Replayed < r.Position:
		var n int
		if n, err = m.opts.Client.CancelRecoveryConflicts(ctx); n > 0 {
			m.log.Warn("canceled queries that blocked replay", zap.Int("transactions", n), why)
		}
	}
	if err != nil {
		m.log.Debug("cannot unblock replay", zap.Error(err))
	}
}

// limitsTooLow returns Observation.LimitsTooLow for Sample.Limits.
func (m *Monitor) limitsTooLow(ctx context.Context, limits map[string]int) bool {
	if limits == nil {
		return false
	}
	minimums, err := m.opts.DataDirectory.StandbyMinimums(ctx)
	if err != nil {
		m.log.Debug("cannot read the minimum settings of the standby", zap.Error(err))
	}
	for name, limit := range limits {
		if limit < minimums[name] {
			return true
		}
	}
	return false
}

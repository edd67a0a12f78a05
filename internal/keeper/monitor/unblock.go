package monitor

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// restoreCommandTimeout is how long restore_command may delay a replay that the cluster waits for.
	restoreCommandTimeout = 3 * time.Second
	// archiveRetryInterval is when a standby uses the archive again if it doesn't stream without it either.
	archiveRetryInterval = time.Minute
)

// replayNeededFor returns what waits for the standby's replay, or "" if nothing does.
func replayNeededFor(view clusterview.View, r Report) string {
	db := view.DB()
	if db == nil || !r.isStandby() {
		return ""
	}

	// PostgreSQL starts a WAL receiver only when replay asks for more WAL.
	delaysCommits := !r.Sample.ReceiverUp
	if r.Sample.FileParameters["synchronous_commit"] == "remote_apply" {
		delaysCommits = delaysCommits || r.Stages.Get(cluster.StageReplay).State == cluster.Stalled
	}

	switch {
	case view.IsSwitchoverTarget():
		return "switchover"
	case db.UID != r.DBUID:
		return ""
	case pgconfig.ModeOf(view.Data, db) == pgconfig.Primary:
		return "promotion"
	case delaysCommits && pgconfig.CommitsNeed(view.Data, db):
		return "commits"
	}
	return ""
}

// unblockReplay ends whatever blocks a replay that the cluster waits for (doc/protocol.md K21). Only
// recovery_min_apply_delay is left to package pgconfig, because a reload ends that wait.
func (m *Monitor) unblockReplay(ctx context.Context, r Report) {
	view := m.opts.Cluster.View()
	neededFor := replayNeededFor(view, r)
	if neededFor == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	why := zap.String("why", neededFor)
	mayStop := view.PauseID() == "" // doc/protocol.md K15

	var err error
	switch wait := r.Sample.ReplayWait; {
	case wait == cluster.ReplayPaused:
		// With limits that are too low PostgreSQL shuts down instead, and is started with the right ones.
		if mayStop || !r.LimitsTooLow {
			m.log.Warn("resuming the paused replay", why)
			err = m.opts.Client.ResumeReplay(ctx)
		}
	case wait == cluster.WaitsForCommand:
		if mayStop && m.mayAbandonArchive(r) {
			m.log.Warn("restore_command hangs, restarting postgres without it", why)
			err = m.abandonArchive()
		}
	case wait == cluster.ReplayConflict || r.Sample.Replayed < r.Sample.Position:
		var n int
		if n, err = m.opts.Client.CancelRecoveryConflicts(ctx); n > 0 {
			m.log.Warn("canceled queries that blocked replay", zap.Int("transactions", n), why)
		}
	}
	if err != nil {
		m.log.Debug("cannot unblock replay", zap.Error(err))
	}
}

// mayAbandonArchive reports whether restore_command hangs, and the instance gets its WAL from a DB of the cluster.
// Without standby.signal a promotion is being completed, and the data would start as a primary on its old timeline.
func (m *Monitor) mayAbandonArchive(r Report) bool {
	saved := m.opts.Saved.State()
	followsMember := saved.Followed.DB != "" && !saved.DB.Initializing
	onlyArchive := r.Sample.FileParameters["primary_conninfo"] == "" && r.Sample.FileParameters["restore_command"] != ""
	if !followsMember || onlyArchive {
		return false
	}
	return r.commandWait >= restoreCommandTimeout && r.DataDir.StandbySignal
}

// abandonArchive stops the instance, because PostgreSQL doesn't survive a signal to its restore_command. The
// reconciler starts it again as Report.WithoutArchive says.
func (m *Monitor) abandonArchive() error {
	m.mu.Lock()
	m.archive = archiveTracker{abandonedAt: m.clock()}
	m.mu.Unlock()
	return m.opts.Postmaster.AbortRecovery()
}

// archiveTracker tracks a standby's use of restore_command.
type archiveTracker struct {
	waitingSince mono.Time // since when every sample has shown the command running; zero if the last hasn't
	abandonedAt  mono.Time // zero while the archive is used
}

// observe returns Report.commandWait and Report.WithoutArchive.
func (a *archiveTracker) observe(r Report) (commandWait time.Duration, abandoned bool) {
	recovered := r.isPrimary() || (r.isStandby() && r.Sample.ReceiverUp)
	if recovered || r.At.Sub(a.abandonedAt) > archiveRetryInterval {
		a.abandonedAt = 0
	}

	if r.isStandby() && r.Sample.ReplayWait == cluster.WaitsForCommand {
		if a.waitingSince.IsZero() {
			a.waitingSince = r.At
		}
		commandWait = r.At.Sub(max(a.waitingSince, r.AdvancedAt))
	} else {
		a.waitingSince = 0
	}
	return commandWait, !a.abandonedAt.IsZero()
}

// limitsTooLow returns Report.LimitsTooLow for a sample, which may be nil.
func (m *Monitor) limitsTooLow(ctx context.Context, s *postgresql.Sample) bool {
	if s == nil || s.Limits == nil {
		return false
	}
	minimums, err := m.opts.DataDirectory.StandbyMinimums(ctx)
	if err != nil {
		m.log.Debug("cannot read the minimum settings of the standby", zap.Error(err))
	}
	for name, limit := range s.Limits {
		if limit < minimums[name] {
			return true
		}
	}
	return false
}

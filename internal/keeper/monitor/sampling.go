package monitor

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// sampleLoop takes a sample every half sleepInterval, more often while a change is expected or commits
// wait for standbys, on request, and as soon as a replication connection is lost.
func (m *Monitor) sampleLoop(ctx context.Context) {
	defer m.opts.Sampling.Suspend()
	var schedule pollSchedule
	var lost <-chan struct{}

	interval := fastPollInterval // the executor takes the first sample
	for m.refreshRequested.Wait(ctx, interval, lost) {
		r, err := m.Refresh(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			m.opts.Transitions.LogTransition("sample", err.Error(), zap.ErrorLevel,
				"cannot inspect the instance", zap.Error(err))
		} else {
			m.opts.Transitions.LogTransition("sample", "", zap.InfoLevel, "")
		}
		lost = connectionLost(r)
		m.opts.Publish.Notify()

		interval = schedule.next(m.opts.Cluster.View(), r, m.clock())
		m.mu.Lock()
		interval = m.latency.limitInterval(interval, m.clock())
		m.mu.Unlock()
		m.opts.Sampling.Beat(interval + m.opts.Cluster.MaxIterationTime())
	}
}

// pollSchedule chooses the interval between samples.
type pollSchedule struct {
	fastSince mono.Time // since when a change has been expected; zero if none is
	standbyAt mono.Time // of the last sample of a standby
}

func (s *pollSchedule) next(view clusterview.View, r postgresql.Observation, now mono.Time) time.Duration {
	if r.IsStandby() {
		s.standbyAt = now
	}
	justPromoted := !s.standbyAt.IsZero() && now.Sub(s.standbyAt) < promotionPollTimeout

	interval := min(view.Settings().SleepInterval.Duration, loginInterval) / 2
	if r.Primary && r.SyncNames != "" {
		interval = min(interval, syncPollInterval)
	}
	if !expectsChange(view, r) {
		s.fastSince = 0
		return interval
	}
	if s.fastSince.IsZero() {
		s.fastSince = now
	}

	if now.Sub(s.fastSince) < fastPollTimeout {
		interval = min(interval, fastPollInterval)
		if hasJoiningSyncStandby(view.DB(), r, justPromoted) {
			interval = min(interval, urgentPollInterval)
		}
	}
	if view.IsSwitchoverTarget() && view.Switchover.Stops() {
		interval = min(interval, urgentPollInterval)
	}
	return interval
}

// expectsChange reports whether the cluster is waiting for a change of the instance.
func expectsChange(view clusterview.View, r postgresql.Observation) bool {
	if view.Data == nil {
		return false
	}
	if view.PositionsMatter() {
		return true
	}

	db := view.DB()
	switch {
	case db == nil:
		return false
	case !r.HasSample() || db.UID != r.DBUID:
		return true
	case r.Primary:
		wanted := db.Spec.SynchronousStandbys
		return db.Spec.SynchronousReplication && !cluster.SameSet(cluster.Intersect(r.InSync, wanted), wanted)
	}
	return !r.ReceiverUp
}

// hasJoiningSyncStandby reports whether a synchronous standby has not reached the primary's timeline yet,
// but is connected or, just after the promotion, about to connect. Commits are waiting for that.
func hasJoiningSyncStandby(db *cluster.DB, r postgresql.Observation, justPromoted bool) bool {
	if db == nil || !r.Primary {
		return false
	}

	joined := r.Joined
	isJoining := func(uid string) bool {
		return db.Lists(uid) && !slices.Contains(joined, uid)
	}
	for uid := range standbys(r) {
		if isJoining(uid) {
			return true
		}
	}
	return justPromoted && slices.ContainsFunc(db.Spec.SynchronousStandbys, isJoining)
}

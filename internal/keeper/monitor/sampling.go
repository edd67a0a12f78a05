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
		o, err := m.Refresh(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			m.opts.Transitions.LogTransition("sample", err.Error(), zap.ErrorLevel,
				"cannot inspect the instance", zap.Error(err))
		} else {
			m.opts.Transitions.LogTransition("sample", "", zap.InfoLevel, "")
		}
		lost = connectionLost(o)
		m.opts.Publish.Notify()

		interval = schedule.next(m.opts.Cluster.View(), o, m.clock())
		m.mu.Lock()
		interval = m.latency.limitInterval(interval, m.clock())
		m.mu.Unlock()
		m.opts.Sampling.Beat(interval + m.opts.Cluster.MaxIterationTime())
	}
}

// pollSchedule chooses the interval between samples.
type pollSchedule struct {
	fastSince mono.Time // since when a change has been expected; zero if none is
	standbyAt mono.Time // when a sample last showed the instance as a standby; zero if none has
}

// next returns the interval after the observation o. While the cluster waits for a change, the interval is short, so
// that the change is published at once. That ends after fastPollTimeout, because the change may never happen.
func (s *pollSchedule) next(view clusterview.View, o postgresql.Observation, now mono.Time) time.Duration {
	if o.IsStandby() {
		s.standbyAt = now
	}
	justPromoted := !s.standbyAt.IsZero() && now.Sub(s.standbyAt) < promotionPollTimeout

	interval := min(view.Settings().SleepInterval.Duration, loginInterval) / 2
	// A synchronous primary without a list may have commits that wait for its checkpointer.
	if o.Primary && (o.SyncNames != "" || view.Settings().Synchronous()) {
		interval = min(interval, syncPollInterval)
	}
	if view.Settings().DirectClients || view.IsOptionalSyncStandby() {
		interval = min(interval, syncPollInterval)
	}
	if awaitsCatchUp(view.DB(), o) {
		interval = min(interval, catchUpPollInterval)
	}
	if !expectsChange(view, o) {
		s.fastSince = 0
		return interval
	}
	if s.fastSince.IsZero() {
		s.fastSince = now
	}

	if now.Sub(s.fastSince) < fastPollTimeout {
		interval = min(interval, fastPollInterval)
		if hasJoiningSyncStandby(view.DB(), o, justPromoted) {
			interval = min(interval, urgentPollInterval)
		}
	}
	if view.IsSwitchoverTarget() && view.Switchover.Stops() {
		interval = min(interval, urgentPollInterval)
	}
	return interval
}

// expectsChange reports whether the cluster is waiting for a change of the instance.
func expectsChange(view clusterview.View, o postgresql.Observation) bool {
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
	case !o.HasSample() || db.UID != o.DBUID: // the DB has yet to run
		return true
	case o.Primary:
		wanted := db.Spec.SynchronousStandbys
		allInSync := cluster.SameSet(cluster.Intersect(o.InSync, wanted), wanted)
		return db.Spec.SynchronousReplication && !allInSync
	}
	return !o.ReceiverUp // the standby has yet to stream
}

// hasJoiningSyncStandby reports whether a synchronous standby has not reached the primary's timeline yet,
// but is connected or, just after the promotion, about to connect. Commits are waiting for that.
func hasJoiningSyncStandby(db *cluster.DB, o postgresql.Observation, justPromoted bool) bool {
	if db == nil || !o.Primary {
		return false
	}

	isJoining := func(uid string) bool {
		return db.Lists(uid) && !slices.Contains(o.Joined, uid)
	}
	for uid := range standbys(o) {
		if isJoining(uid) {
			return true
		}
	}
	return justPromoted && slices.ContainsFunc(db.Spec.SynchronousStandbys, isJoining)
}

package sentinel

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// heartbeat is the state of the publication of the sentinel's info.
type heartbeat struct {
	publisher *store.Heartbeat
	published cluster.SentinelInfo // the info that was written last
	sentAt    mono.Time            // when the write of published was sent

	// dueAt is when publishHeartbeat is called next.
	dueAt mono.Time
	// retryAt is the end of the backoff after a failure. Until then, nothing is written just to test the store.
	retryAt mono.Time
	backoff mono.Backoff
}

// publishHeartbeat publishes the sentinel's info if that is necessary, and schedules the next call. A successful write
// also shows that the store has a quorum.
func (s *Sentinel) publishHeartbeat(ctx context.Context) error {
	sent := s.opts.Clock()
	s.heartbeat.dueAt = sent.Add(s.settings.SleepInterval.Duration)

	written, err := s.publishInfo(ctx)
	if err != nil {
		s.eventLog.storeError("publish the sentinel info", err)
		s.heartbeat.retryAt = s.opts.Clock().Add(s.heartbeat.backoff.Next())
		s.heartbeat.dueAt = min(s.heartbeat.dueAt, s.heartbeat.retryAt)
		return err
	}

	s.heartbeat.backoff.Reset()
	if written {
		s.checkStoreRecovered()
		s.evidence.RecordWrite(s.settings, sent)
		s.evidence.RecordLatency(s.settings, s.heartbeat.sentAt, s.opts.Clock())
	}
	return nil
}

// publishInfo renews the lease of the info, and writes the info unless that can be skipped.
func (s *Sentinel) publishInfo(ctx context.Context) (written bool, err error) {
	ttl := max(2*s.settings.SleepInterval.Duration, cluster.MinInfoTTL)
	if err := s.heartbeat.publisher.RenewIfOld(ctx, ttl, s.opts.Clock()); err != nil {
		return false, err
	}

	info := cluster.SentinelInfo{
		UID:          s.opts.UID,
		Program:      s.opts.Program,
		Dependencies: s.opts.Dependencies.Current(),
		Protocol:     cluster.CurrentProtocol,
		Verdicts:     s.session.verdicts,
		Problems:     s.problems,
		ClockOffsets: s.clocks.offsets(),
	}
	if s.canSkipWrite(info) {
		return false, nil
	}

	info.InfoUID = s.opts.NewUID()
	info.Published = cluster.Published(s.opts.Wall())
	s.heartbeat.sentAt = s.opts.Clock()
	if err := s.heartbeat.publisher.PublishSentinel(ctx, info); err != nil {
		return false, err
	}
	s.heartbeat.published = info
	return true, nil
}

// canSkipWrite reports whether the store has this info already, and no write is needed to test the store. Only the
// leader skips writes, because it reads the store in each interval anyway.
func (s *Sentinel) canSkipWrite(info cluster.SentinelInfo) bool {
	if !s.session.leads() || s.opts.Clock() >= s.writeDueAt() {
		return false
	}
	if s.heartbeat.backoff.Failures() > 0 {
		return false // only a write shows that the store has recovered
	}
	if revision := s.heartbeat.publisher.Revision(); revision == 0 || revision != s.watcher.SentinelRevision(info.UID) {
		return false // the key was deleted, or its lease replaced
	}

	last := s.heartbeat.published
	sameVerdicts := reflect.DeepEqual(info.Verdicts, last.Verdicts)
	sameDependencies := reflect.DeepEqual(info.Dependencies, last.Dependencies)
	sameProblems := slices.EqualFunc(info.Problems, last.Problems, event.Problem.Equal)
	return sameVerdicts && sameDependencies && sameProblems && maps.Equal(info.ClockOffsets, last.ClockOffsets)
}

// writeDueAt returns when the info must be written even if it is unchanged. The leader writes an unchanged info only to
// test the store, when no process has written for too long.
func (s *Sentinel) writeDueAt() mono.Time {
	if !s.session.leads() {
		return s.heartbeat.dueAt
	}
	return max(s.evidence.WriteDue(s.settings), s.heartbeat.retryAt)
}

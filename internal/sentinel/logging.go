package sentinel

import (
	"slices"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/event"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
)

// logEvents logs the events of a decision that was written.
func (s *Sentinel) logEvents(events []event.Event) {
	for _, e := range events {
		log.Event(s.log, e)
	}
}

// recordIdle handles a decision without a write.
func (s *Sentinel) recordIdle(d plan.Decision) {
	s.logWaiting(d.Waiting)
	if problems := event.Problems(d.Waiting); !slices.EqualFunc(problems, s.problems, event.Problem.Equal) {
		s.problems, s.heartbeatAt = problems, s.opts.Clock() // "stolonctl status" shows them
	}
	if d.Wake != 0 {
		s.passAt = min(s.passAt, d.Wake)
	}
}

// logWaiting logs what the cluster waits for: each message once, and again at growing intervals.
func (s *Sentinel) logWaiting(events []event.Event) {
	last := map[string]*log.Throttle{}
	for _, e := range events {
		key := string(e.Code) + "\x00" + e.DB + "\x00" + e.Keeper + "\x00" + e.Proxy
		if last[key] = s.lastWaiting[key]; last[key] == nil {
			last[key] = &log.Throttle{}
			if s.opts.LogCompat {
				last[key].Every = s.settings().SleepInterval.Duration * 9 / 10 // passes may be slightly early
			}
		}
		if last[key].Due(mono.Time(s.opts.Clock())) {
			log.Event(s.log, e)
		}
	}
	s.lastWaiting = last
}

// whyNotReady returns why this sentinel can neither lead nor take over; "" if it can.
func (s *Sentinel) whyNotReady() string {
	switch {
	case s.storeDown != nil:
		return "the store does not answer"
	case s.candidacy == nil:
		return "it has not entered the sentinels' election yet"
	}
	return ""
}

// logStoreError logs that the store doesn't answer: once, and again at growing intervals.
func (s *Sentinel) logStoreError(doing string, err error) {
	if s.storeDown == nil {
		s.storeDown = &log.Throttle{}
	}
	if s.storeDown.Due(mono.Time(s.opts.Clock())) {
		s.log.Error("store does not answer, trying on", zap.String("doing", doing), zap.Error(err))
	}
}

// logStoreRecovery ends the outage once every kind of store call that has failed succeeds again.
// A successful read alone proves nothing: etcd without space answers reads and refuses writes.
func (s *Sentinel) logStoreRecovery() {
	failing := s.renewing.failing() || s.beating.failing() || s.passing.failing() || s.pinging.failing()
	if s.storeDown == nil || failing {
		return
	}
	s.log.Info("store answers again")
	s.storeDown = nil
}

// logWritesRefused logs the event.StoreRejectsWrites event of a decision that could not be written.
// Its other events describe cluster data that the store doesn't have.
func (s *Sentinel) logWritesRefused(waiting []event.Event) {
	if i := slices.IndexFunc(waiting, func(e event.Event) bool { return e.Code == event.StoreRejectsWrites }); i >= 0 {
		s.logWaiting(waiting[i : i+1])
	}
}

// logStrayKeys logs keys among the election's candidates that belong to no candidate.
func (s *Sentinel) logStrayKeys(keys []string) {
	if s.strays.Due(strings.Join(keys, " "), mono.Time(s.opts.Clock())) && len(keys) > 0 {
		s.log.Warn("keys without a lease among the candidates of the sentinels' election are ignored, but sentinels of 0.17 wait for them: delete them",
			zap.Strings("keys", keys))
	}
}

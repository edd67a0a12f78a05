package sentinel

import (
	"slices"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/sentinel/plan"
)

// logEvents logs the events of a decision that was written.
func (s *Sentinel) logEvents(events []plan.Event) {
	for _, e := range events {
		s.logEvent(e)
	}
}

// recordIdle handles a decision without a write.
func (s *Sentinel) recordIdle(d plan.Decision) {
	s.logWaiting(d.Waiting)
	if texts, codes := plan.Problems(d.Waiting); !slices.Equal(texts, s.problems) {
		s.problems, s.problemCodes, s.heartbeatAt = texts, codes, s.opts.Clock() // "stolonctl status" shows them
	}
	if d.Wake != 0 {
		s.passAt = min(s.passAt, d.Wake)
	}
}

// logWaiting logs what the cluster waits for: each message once, and again at growing intervals.
func (s *Sentinel) logWaiting(events []plan.Event) {
	last := map[string]*log.Throttle{}
	for _, e := range events {
		key := e.Kind + "\x00" + e.DB + "\x00" + e.Keeper + "\x00" + e.Proxy
		if last[key] = s.lastWaiting[key]; last[key] == nil {
			last[key] = &log.Throttle{}
			if s.opts.LogCompat {
				last[key].Every = s.settings().SleepInterval.Duration * 9 / 10 // passes may be slightly early
			}
		}
		if last[key].Due(s.opts.Clock()) {
			s.logEvent(e)
		}
	}
	s.lastWaiting = last
}

// logLines returns the messages to log for an event of that kind. If 0.17 logged the event,
// these are its messages, because tools search for them. The last one gets the event's fields.
func logLines(kind string) []string {
	const failed, search = "master db is failed", "trying to find a new master to replace failed master"
	switch kind {
	case "no cluster data":
		return []string{"no cluster data available, waiting for it to appear"}
	case plan.Initialising:
		return []string{"trying to find initial master", "initializing cluster"}
	case plan.Initialised:
		return []string{"db initialized"}
	case plan.MasterFailed:
		return []string{failed, search + ": disconnecting clients first"}
	case plan.NoEligibleMasters:
		return []string{failed, search, kind}
	case plan.MasterElected:
		return []string{"electing db as the new master"}
	case plan.KeeperUnhealthy:
		return []string{"no keeper info available", kind}
	case plan.DeadKeeperRemoved:
		return []string{"removing old dead keeper"}
	}
	return []string{plan.KindText(kind)}
}

func (s *Sentinel) logEvent(e plan.Event) {
	level := map[plan.Level]zapcore.Level{
		plan.Debug: zap.DebugLevel, plan.Info: zap.InfoLevel, plan.Warn: zap.WarnLevel, plan.Error: zap.ErrorLevel,
	}[e.Level]
	if !s.log.Core().Enabled(level) {
		return
	}
	var fields []zap.Field
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, zap.String(name, value))
		}
	}
	add("db", e.DB)
	add("keeper", e.Keeper)
	add("proxy", e.Proxy)
	lines := logLines(e.Kind)
	last := len(lines) - 1
	for _, line := range lines[:last] {
		s.log.Info(line, fields...)
	}
	add("why", e.Why)
	for _, k := range cluster.SortedKeys(e.Details) {
		fields = append(fields, zap.Any(k, e.Details[k]))
	}
	s.log.Log(level, lines[last], fields...)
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
	if s.storeDown.Due(s.opts.Clock()) {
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

// logWritesRefused logs the plan.WritesRefused event of a decision that could not be written.
// Its other events describe cluster data that the store doesn't have.
func (s *Sentinel) logWritesRefused(waiting []plan.Event) {
	if i := slices.IndexFunc(waiting, func(e plan.Event) bool { return e.Kind == plan.WritesRefused }); i >= 0 {
		s.logWaiting(waiting[i : i+1])
	}
}

// logStrayKeys logs keys among the election's candidates that belong to no candidate.
func (s *Sentinel) logStrayKeys(keys []string) {
	if s.strays.Due(strings.Join(keys, " "), s.opts.Clock()) && len(keys) > 0 {
		s.log.Warn("keys without a lease among the candidates of the sentinels' election are ignored, but sentinels of 0.17 wait for them: delete them",
			zap.Strings("keys", keys))
	}
}

package monitor

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

const (
	// probeTimeout is how long the instance may take to respond to a new connection.
	probeTimeout = 5 * time.Second
	// probeRetryInterval is the time between a failed probe and the next one.
	probeRetryInterval = time.Second
	// maxProbeFailures is the number of consecutive failures after which the instance is unresponsive.
	maxProbeFailures = 2
)

// probeFailure is why a postmaster is considered unresponsive. The zero value means that it isn't.
type probeFailure struct {
	pid    int
	reason string
}

// reasonFor returns the reason if the failure is about this postmaster, and not a predecessor.
func (f probeFailure) reasonFor(pid int) string {
	if f.pid != pid {
		return ""
	}
	return f.reason
}

// probeLoop checks once per sleepInterval whether the instance responds to new connections, which the
// sampling session can't tell. The instance is unresponsive from maxProbeFailures consecutive
// failures, or one timeout, until the next success.
func (m *Monitor) probeLoop(ctx context.Context) {
	defer m.opts.Accepting.Suspend()
	failures := 0
	for {
		interval := m.opts.Cluster.View().Settings().SleepInterval.Duration
		if failures > 0 {
			interval = min(interval, probeRetryInterval)
		}
		m.opts.Accepting.Beat(interval + probeTimeout)
		if !mono.Sleep(ctx, interval) {
			return
		}
		failures = m.probe(ctx, failures)
	}
}

// probe opens one connection and returns the new number of consecutive failures. It judges only an
// instance that has a sample: any other is unhealthy anyway, and may be starting.
func (m *Monitor) probe(ctx context.Context, failures int) int {
	before := m.Observation().Report
	if before.Sample == nil {
		return 0
	}

	start := m.clock()
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	err := m.opts.Client.ProbeConnection(probeCtx)
	cancel()
	elapsed := m.clock.Since(start)

	after := m.Observation().Report
	switch {
	case ctx.Err() != nil:
		return failures
	case err == nil:
		m.setProbeFailure(probeFailure{})
		m.opts.Transitions.LogTransition("accept", "", zap.InfoLevel, "postgres answers new connections again")
		return 0
	case after.Sample == nil || after.DataDir.PID != before.DataDir.PID:
		return 0
	case elapsed > 2*probeTimeout:
		return failures // this process was suspended, and perhaps the instance too
	}

	failures++
	if failures >= maxProbeFailures || errors.Is(err, context.DeadlineExceeded) {
		m.setProbeFailure(probeFailure{pid: after.DataDir.PID, reason: err.Error()})
		m.opts.Transitions.LogTransition("accept", "failing", zap.ErrorLevel,
			"postgres does not answer new connections, so it is not healthy", zap.Error(err))
	}
	return failures
}

func (m *Monitor) setProbeFailure(failure probeFailure) {
	m.mu.Lock()
	pid := m.report.DataDir.PID
	wasResponsive := m.probeFailure.reasonFor(pid) == ""
	m.probeFailure = failure
	m.mu.Unlock()

	m.opts.OnProbe()
	if isResponsive := failure.reasonFor(pid) == ""; isResponsive != wasResponsive {
		m.opts.Publish.Notify()
	}
}

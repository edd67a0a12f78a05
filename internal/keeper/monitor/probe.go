package monitor

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// Service is measured, and only acted on where that helps. The keeper logs in every 5 s, and reports which stages of
// the WAL have stalled (doc/operations/status.md). A master that is full or rejects the keeper is alive. One whose
// logins fail with a system error is restarted once, and is unhealthy until they work. One that has lost the
// files of the keeper's database is unhealthy without a restart, which would only end the remaining sessions. Why:
// passwords and load would follow a failover, and a second restart repairs nothing that the first didn't.

const (
	// loginInterval is the time between two test logins. By default a failure is reported within 15 s.
	loginInterval = 5 * time.Second
	// minProbeTimeout applies with the default requestTimeout, or a lower one.
	minProbeTimeout = 5 * time.Second
	// probeRetryInterval is the time between a failed probe and the next one.
	probeRetryInterval = time.Second
	// maxProbeFailures is the number of consecutive fatal failures that make the instance unhealthy.
	maxProbeFailures = 2
)

// prober is the state of probeLoop.
type prober struct {
	failures   int       // consecutive fatal ones
	loggedInAt mono.Time // when a login last succeeded
}

// probeLoop tests whether the instance admits new connections, which the sampling session can't detect.
func (m *Monitor) probeLoop(ctx context.Context) {
	defer m.opts.Accepting.Suspend()
	var p prober
	for {
		interval := min(m.opts.Cluster.View().Settings().SleepInterval.Duration, loginInterval)
		if p.failures > 0 {
			interval = min(interval, probeRetryInterval)
		} else if m.Observation().Login().IsRefused() {
			interval = max(interval, probeRetryInterval) // the server logs each refusal
		}
		m.opts.Accepting.Beat(interval + m.probeTimeout())
		if !mono.Sleep(ctx, interval) {
			return
		}
		m.probe(ctx, &p)
	}
}

// probe makes one test and records its result. A fatal failure counts after maxProbeFailures in a row, or after
// one timeout. An instance that doesn't respond to the sampling session is not tested: it is unhealthy anyway, and
// may be starting.
func (m *Monitor) probe(ctx context.Context, p *prober) {
	before := m.Observation()
	if before.AwaitsSnapshot || (!before.HasSample() && !before.SampleLogin.IsFatal()) {
		*p = prober{}
		return
	}

	start := m.clock()
	login, timedOut := m.tryLogin(ctx, p)
	after := m.Observation()
	switch {
	case ctx.Err() != nil:
		return
	case login.Failure == "":
		p.failures = 0
	case after.Incarnation() != before.Incarnation() || (!after.HasSample() && !after.SampleLogin.IsFatal()):
		p.failures = 0
		return
	case m.clock.Since(start) > 2*m.probeTimeout():
		return // this process was suspended, and perhaps the instance too
	case login.IsFatal():
		if p.failures++; p.failures < maxProbeFailures && !timedOut {
			return
		}
	default:
		p.failures = 0
	}
	m.recordProbe(after.Incarnation(), login)
}

// probeTimeout returns how long the instance may take to respond to a new connection, and to complete a login.
func (m *Monitor) probeTimeout() time.Duration {
	return max(minProbeTimeout, m.opts.Cluster.View().Settings().RequestTimeout.Duration/2)
}

// tryLogin tests the postmaster, and logs in unless that has succeeded within loginInterval.
func (m *Monitor) tryLogin(ctx context.Context, p *prober) (login cluster.Login, timedOut bool) {
	timeout := m.probeTimeout()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := m.clock()

	if err := m.opts.Client.ProbeConnection(ctx); err != nil {
		p.loggedInAt = 0
		if login := postgresql.LoginOf(err); login.Failure == cluster.LoginNoSocket {
			return login, false
		}
		return cluster.Login{Failure: cluster.LoginUnanswered, Error: err.Error()}, errors.Is(err, context.DeadlineExceeded)
	}
	if !p.loggedInAt.IsZero() && start.Sub(p.loggedInAt) < loginInterval {
		return cluster.Login{}, false
	}

	err := m.opts.Client.CheckLogin(ctx)
	login = postgresql.LoginOf(err)
	switch {
	case err == nil:
		p.loggedInAt = start
	case login.Failure == "" && ctx.Err() != nil:
		login = cluster.Login{Failure: cluster.LoginBlocked, Error: "a login takes longer than " + timeout.String()}
	case login.Failure == "":
		login = cluster.Login{Failure: cluster.LoginBlocked, Error: err.Error()}
	}
	return login, false
}

// recordProbe records the established result of the probes of that server.
func (m *Monitor) recordProbe(server postgresql.Incarnation, login cluster.Login) {
	m.mu.Lock()
	changed := m.latest.Incarnation() == server && m.latest.ProbeLogin != login
	if changed {
		m.latest.ProbeLogin = login
	}
	m.mu.Unlock()

	level, message := zap.WarnLevel, "postgres refuses new logins"
	switch {
	case login.Failure == "":
		level, message = zap.InfoLevel, "postgres answers new connections again"
	case login.IsFatal():
		level, message = zap.ErrorLevel, "postgres does not answer new connections, so it is not healthy"
	}
	var fields []zap.Field
	if login.Failure != "" {
		fields = append(fields, zap.String("error", login.Error))
	}
	m.opts.Transitions.LogTransition("accept", string(login.Failure), level, message, fields...)

	m.opts.OnProbe() // even without a change, because an earlier server may have failed
	if changed {
		m.opts.Publish.Notify()
		m.opts.Changed.Notify()
	}
}

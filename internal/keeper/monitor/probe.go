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

const (
	// loginInterval is the time between two test logins. By default a failure is reported within 15 s.
	loginInterval = 5 * time.Second
	// minProbeTimeout is the timeout of a probe with the default requestTimeout, or with a lower one.
	minProbeTimeout = 5 * time.Second
	// slowLoginDelay is how long a test login may take before the postmaster is tested on a second connection.
	slowLoginDelay = 200 * time.Millisecond
	// probeRetryInterval is the time between a failed probe and the next one.
	probeRetryInterval = time.Second
	// maxProbeFailures is the number of consecutive fatal failures that make the instance unhealthy.
	maxProbeFailures = 2
)

// prober is the state of probeLoop.
type prober struct {
	failures   int       // the number of consecutive fatal failures
	loggedInAt mono.Time // when a login last succeeded
}

// probeLoop tests whether the keeper's own instance admits new connections, which the sampling session can't detect.
// The result is Observation.ProbeLogin. A failed login has consequences only if a failover or a restart would help:
//
//   - An instance that is full or rejects the keeper's password stays healthy, because the next master would have
//     the same load and the same password. So does one that is short of processor time, and one that can't fork, as
//     long as it serves the sessions that it has.
//   - An instance whose logins fail with a system error is unhealthy until they work. It is restarted only once,
//     because a second restart repairs nothing that the first didn't.
//   - An instance that has lost the files of the keeper's database is unhealthy, but is not restarted, because that
//     would only end the remaining sessions.
//
// This is the keeper's only probe of its own instance. All other probes test another server, so they can't share a
// connection with this one or with each other. doc/internals/architecture.md compares them.
func (m *Monitor) probeLoop(ctx context.Context) {
	defer m.opts.Accepting.Suspend()
	var p prober
	for {
		interval := min(m.opts.Cluster.View().Settings().SleepInterval.Duration, loginInterval)
		if p.failures > 0 {
			interval = min(interval, probeRetryInterval)
		} else if m.Observation().Login().IsRefused() {
			// The server logs each refused login, so a short sleepInterval must not flood its log.
			interval = max(interval, probeRetryInterval)
		}
		m.opts.Accepting.Beat(interval + m.probeTimeout())
		if !mono.Sleep(ctx, interval) {
			return
		}
		m.probe(ctx, &p)
	}
}

// probe makes one test and records its result. A fatal failure counts after maxProbeFailures in a row, or after
// one timeout.
func (m *Monitor) probe(ctx context.Context, p *prober) {
	before := m.Observation()
	if before.LoginsBlocked || !needsProbe(before) {
		*p = prober{}
		return
	}

	start := m.clock()
	login := m.tryLogin(ctx, p)
	after := m.Observation()
	if login.Failure == cluster.LoginNoProcess && !servesSessions(after) {
		login.Failure = cluster.LoginUnanswered
	}
	if login.TimedOut && m.opts.Client.Activity().LacksCPU {
		login = cluster.Login{Failure: cluster.LoginFails, Error: "the server is short of processor time", TimedOut: true}
	}

	switch {
	case ctx.Err() != nil:
		return
	case login.Failure == "":
		p.failures = 0
	case after.Incarnation() != before.Incarnation() || !needsProbe(after):
		// The server has stopped, crashed or ceased to answer samples during the probe, which explains the failure.
		p.failures = 0
		return
	case m.clock.Since(start) > 2*m.probeTimeout():
		// The probe has outlasted its timeout by far, so this process was suspended, and perhaps the instance too.
		return
	case login.IsFatal():
		p.failures++
		isEstablished := p.failures >= maxProbeFailures || login.TimedOut
		if !isEstablished {
			return
		}
	default:
		p.failures = 0
	}
	m.recordProbe(after.Incarnation(), login)
}

// servesSessions reports whether the instance is a primary that has clients, and whose commits complete. A test commit
// can't be relied on here, because there may be no process for its session.
func servesSessions(o postgresql.Observation) bool {
	commitsWait := o.Confirmed == 0 || o.Stages.Get(cluster.StageCommit).State == cluster.Stalled
	return o.Primary && o.HasClients && !commitsWait
}

// needsProbe reports whether a probe could change what the keeper reports about the instance. An instance without a
// sample is unhealthy anyway, and may only be starting, so it is probed only in two cases.
func needsProbe(o postgresql.Observation) bool {
	if o.HasSample() {
		return true
	}

	// The login of the sample has failed with a fatal error, which counts only once the probes confirm it.
	if o.SampleLogin.IsFatal() {
		return true
	}

	// A primary that is only too slow for a sample may still serve clients, unless its postmaster hangs (protocol.md F5).
	return o.SampleTimedOut && o.RunsAsPrimary()
}

// probeTimeout returns how long the instance may take to respond to a new connection, and to complete a login.
func (m *Monitor) probeTimeout() time.Duration {
	return max(minProbeTimeout, m.opts.Cluster.View().Settings().RequestTimeout.Duration/2)
}

// tryLogin logs in. If a login has succeeded within loginInterval, it only tests that the postmaster answers a new
// connection.
func (m *Monitor) tryLogin(ctx context.Context, p *prober) cluster.Login {
	timeout := m.probeTimeout()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := m.clock()

	hasLoggedInLately := !p.loggedInAt.IsZero() && start.Sub(p.loggedInAt) < loginInterval
	if hasLoggedInLately {
		if err := m.opts.Client.ProbeConnection(ctx); err != nil {
			p.loggedInAt = 0
			return failureOfConnection(err)
		}
		return cluster.Login{}
	}

	loginErr, connectErr := logInOrConnect(ctx, m.opts.Client)
	if connectErr != nil {
		p.loggedInAt = 0
		return failureOfConnection(connectErr)
	}
	if loginErr != nil {
		return failureOfLogin(ctx, loginErr, timeout)
	}
	p.loggedInAt = start
	return cluster.Login{}
}

// failureOfConnection describes a connection that the postmaster has not answered.
func failureOfConnection(err error) cluster.Login {
	login := postgresql.LoginOf(err)
	if login.Failure == cluster.LoginNoSocket || login.Failure == cluster.LoginNoProcess {
		return login
	}
	timedOut := errors.Is(err, context.DeadlineExceeded)
	return cluster.Login{Failure: cluster.LoginUnanswered, Error: err.Error(), TimedOut: timedOut}
}

// failureOfLogin describes a login that has failed although the postmaster answers. ctx and timeout are the login's.
func failureOfLogin(ctx context.Context, err error, timeout time.Duration) cluster.Login {
	if login := postgresql.LoginOf(err); login.Failure != "" {
		return login
	}
	if ctx.Err() != nil {
		message := "a login takes longer than " + timeout.String()
		return cluster.Login{Failure: cluster.LoginFails, Error: message, TimedOut: true}
	}
	return cluster.Login{Failure: cluster.LoginFails, Error: err.Error()}
}

// logInOrConnect logs in. A successful login also proves that the postmaster works, so one connection is normally
// enough. If the login fails or is slow, a second connection shows whether the postmaster is the cause. The two run
// concurrently and end with ctx, so a postmaster that hangs is detected after one timeout instead of two. loginErr is
// meaningless if connectErr is not nil.
func logInOrConnect(ctx context.Context, client Client) (loginErr, connectErr error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	loginEnded := make(chan struct{})
	go func() {
		defer close(loginEnded)
		loginErr = client.CheckLogin(ctx)
	}()

	select {
	case <-loginEnded:
		if loginErr == nil {
			return nil, nil
		}
	case <-time.After(slowLoginDelay):
	}

	if connectErr = client.ProbeConnection(ctx); connectErr != nil {
		cancel()
	}
	<-loginEnded
	return loginErr, connectErr
}

// recordProbe records the result of the probes, unless the instance is no longer the server that was probed.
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

	// OnProbe is called even if the result is unchanged for this server, because an earlier server may have failed.
	for _, f := range m.onProbe {
		f()
	}
	if changed {
		m.opts.Publish.Notify()
		m.opts.Changed.Notify()
	}
}

package proxy

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"
)

const (
	// probeDialTimeout bounds the lookup of the master's name and the dials of one probe.
	probeDialTimeout = 5 * time.Second
	// minProbeInterval applies if proxyCheckInterval is shorter.
	minProbeInterval = 250 * time.Millisecond
)

// prober tests whether the master would admit a new client, and keeps the latest result for the ProxyInfo (protocol.md
// F1). It is safe for concurrent use.
//
// A probe needs two connections, and neither can be omitted: one shows that the server is this DB, and the other that
// it admits users (pgwire.VerifyIdentity). A confirmation by the master's keeper can't replace the first, because the
// keeper doesn't see which server answers at its advertised address.
//
// The refuter and the verifier send the same probe, but can't use the prober's result, because each needs a probe that
// was sent after an event of its own. The relay's probe has another purpose; see Server.probe in package relay.
type prober struct {
	view          func() routeView
	routeEnforced mono.Signal // the view may have changed
	checks        *checkSchedule
	stats         *checkStats
	dial          dialFunc
	resolve       func(ctx context.Context, host string) ([]string, error)
	clock         mono.Clock
	due           mono.Signal // requests a probe before the interval has passed
	log           *zap.Logger
	failureLog    log.Throttle // only run uses it
	answeredDoubt bool         // a probe was sent during the leader's present doubt; only run uses it

	mu         sync.Mutex    // guards the fields below; the clock is not read while it is held
	result     cluster.Probe // without its Age
	observedAt mono.Time     // when the answer arrived, or when a failed probe was sent
	answeredAt mono.Time     // when a probe was last answered
}

// lastAnswered returns when a master last answered a probe, or 0 for never.
func (p *prober) lastAnswered() mono.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.answeredAt
}

// latest returns the result of the latest probe, without its Age, and the time from which that age counts. The result
// is the zero value if there is no master to probe, or no need to.
func (p *prober) latest() (cluster.Probe, mono.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.result, p.observedAt
}

// run probes the master every proxyCheckInterval and on request, until ctx ends. A master whose keeper runs 0.17 can't
// be identified, so it is not probed.
func (p *prober) run(ctx context.Context) {
	interval := time.Second
	for p.awaitDue(ctx, interval) && p.awaitNeed(ctx) {
		view := p.view()
		isRequested := view.masterInDoubt() && !p.answeredDoubt
		p.answeredDoubt = view.masterInDoubt()
		master := view.electedMaster()
		interval = max(view.checkInterval, minProbeInterval)

		var result cluster.Probe
		observedAt := p.clock()
		if !master.keeper.IsZero() {
			// A server that has accepted the connection may only be slow, so it has failInterval to answer.
			timeout := max(probeDialTimeout, view.data.Cluster.Spec.Settings().FailInterval.Duration)
			err := p.probeUntilReplaced(ctx, master, timeout)
			result = cluster.Probe{DB: master.db, Result: classifyProbe(err)}
			if result.Result == cluster.ProbeFailed && ctx.Err() == nil {
				p.logFailure(master, err)
			}
		}
		if result.Result != cluster.ProbeFailed {
			observedAt = p.clock()
		}
		previous, _ := p.latest()
		p.record(result, observedAt)
		if isRequested || (view.turn.isReserve() && previous.DB != result.DB) {
			p.checks.requestNow() // the leader has asked for this result
		}
	}
}

// awaitDue waits for the interval, for a request, or until the leader has a new doubt about the master. It returns
// false if ctx has ended.
func (p *prober) awaitDue(ctx context.Context, interval time.Duration) bool {
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for {
		switch view := p.view(); {
		case !view.masterInDoubt():
			p.answeredDoubt = false
		case !p.answeredDoubt && !view.turn.isReserve(): // awaitNeed spreads the probes of the others
			return ctx.Err() == nil
		}

		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return true
		case <-p.due:
			return true
		case <-p.routeEnforced:
		}
	}
}

// masterInDoubt reports whether the leader asks for probes.
func (v routeView) masterInDoubt() bool {
	return v.data != nil && v.data.Proxy != nil && v.data.Proxy.Status.MasterInDoubt
}

// logFailure logs the error of a probe, unless another one was logged recently. The failure of a master to which no
// clients are routed is expected, as in a switchover.
func (p *prober) logFailure(master server, err error) {
	if p.view().routedDB == master.db && p.failureLog.Due(p.clock()) {
		p.log.Warn("the periodic probe of the master has failed", zap.String("address", master.address), zap.Error(err))
	}
}

// awaitNeed returns at once if this proxy must probe. Otherwise it discards the latest result, which would become
// outdated, and waits for a doubt and then for its turn. It returns false if ctx has ended.
func (p *prober) awaitNeed(ctx context.Context) bool {
	for view := p.view(); !p.mustProbe(view); view = p.view() {
		p.record(cluster.Probe{}, 0)
		if !p.routeEnforced.Wait(ctx, max(view.checkInterval, minProbeInterval), nil) {
			return false
		}
		if next := p.view(); p.mustProbe(next) && !mono.Sleep(ctx, next.turn.within(next.checkInterval)) {
			return false
		}
	}
	return true
}

// mustProbe reports whether the sentinel needs this proxy's probes. A proxy that has lost the store must assume so.
func (p *prober) mustProbe(view routeView) bool {
	hasLostStore := p.stats.sinceSuccess(p.clock) > 2*view.checkInterval
	return !view.turn.isReserve() || view.masterInDoubt() || hasLostStore
}

// probeUntilReplaced is like probe, but gives up after the timeout, or when clients are forwarded to another DB. A
// frozen master would otherwise delay the first probe of its successor.
func (p *prober) probeUntilReplaced(ctx context.Context, master server, timeout time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(timeout, cancel).Stop()
	result := make(chan error, 1)
	go func() {
		_, err := p.probe(ctx, master)
		result <- err
	}()

	for {
		select {
		case err := <-result:
			return err
		case <-p.routeEnforced:
			if view := p.view(); view.target != "" && view.routedDB != master.db {
				cancel()
			}
		}
	}
}

// record makes a result the latest, and requests a check if the probes have begun or ceased to fail.
func (p *prober) record(result cluster.Probe, observedAt mono.Time) {
	p.mu.Lock()
	changed := (result.Result == cluster.ProbeFailed) != (p.result.Result == cluster.ProbeFailed)
	p.result = result
	p.observedAt = observedAt
	if result.DB != "" && result.Result != cluster.ProbeFailed {
		p.answeredAt = observedAt
	}
	p.mu.Unlock()

	if changed {
		p.checks.requestForStatus()
	}
}

// probe identifies the master by new connections, with the errors of pgwire.VerifyIdentity. If the master's address has
// a host name, the returned server has the IP address that was probed.
func (p *prober) probe(ctx context.Context, master server) (server, error) {
	dialCtx, cancel := context.WithTimeout(ctx, probeDialTimeout)
	defer cancel()

	host, port, err := net.SplitHostPort(master.address)
	if err != nil {
		return master, err
	}
	if !isIP(host) {
		ips, err := p.resolve(dialCtx, host)
		if err != nil || len(ips) == 0 {
			return master, errors.Join(errors.New("the master's name has no address"), err)
		}
		master.address = net.JoinHostPort(ips[0], port)
	}
	dial := func(context.Context) (net.Conn, error) { return p.dial(dialCtx, master.address) }
	return master, pgwire.VerifyIdentity(ctx, dial, master.db)
}

func classifyProbe(err error) cluster.ProbeResult {
	switch {
	case err == nil, errors.Is(err, pgwire.ErrFull):
		return cluster.ProbeAdmitted
	case errors.Is(err, pgwire.ErrNotAccepting), errors.Is(err, pgwire.ErrAmbiguous):
		return cluster.ProbeRejected
	default:
		return cluster.ProbeFailed
	}
}

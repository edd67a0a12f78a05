// Package proxy is the loop around proxy/routing and proxy/relay: it reads
// the cluster data, cuts and forwards clients accordingly, and publishes what it
// did in its ProxyInfo.
//
// Its one promise holds the cluster together: past ProxyTimeout after its last
// successful check it forwards nothing. A successful check is one store
// transaction that publishes the promise only if the cluster data is still the
// one applied, and the time counts from when that was sent (doc/protocol.md P1,
// P2). Everything else here only takes permission away.
//
// Start with Run. check.go is the check, serve.go the listening socket.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

const (
	// retryAfter is the longest pause after a failed check, and shortest the
	// shortest between any two, whatever the spec says.
	retryAfter    = time.Second
	shortestPause = 10 * time.Millisecond
	// waitingAgain is when to publish again after clients were reported as waiting: when a
	// check has found a new master, they wait no longer.
	waitingAgain = time.Second
	// noticePause is the shortest time between two publications of what was noticed about the master.
	noticePause = 100 * time.Millisecond
	// withdrawTimeout bounds the last publication, at the end of Run.
	withdrawTimeout = 2 * time.Second
	// never is before the first good check.
	never = math.MinInt64
)

// Proxy is one proxy process.
type Proxy struct {
	opts Options
	log  *zap.Logger
	fwd  *relay.Forwarder
	// fence cuts when the watch shows another route, in a goroutine of its own.
	fence *fence

	// All below belongs to the goroutine of Run.

	// The cluster data applied. While known is false the store has to be asked
	// before anything can be held against it.
	known    bool
	revision int64
	result   routing.Result
	unusable error  // why it can't be used
	address  string // result's, resolved; "" not yet
	reached  bool   // a look-up has found that address to take connections, and no dial has failed since

	// Look-ups of the master's name (resolve.go): advertised addresses.
	lookingUp, lookedUp string
	lookedUpAt          time.Duration
	lookupResults       chan lookupResult
	lookups             sync.WaitGroup
	unreachable         chan struct{} // holds a token when the master could not be dialled

	interval, timeout time.Duration // in force: those of the last good check
	heartbeat         *store.Heartbeat
	reads, writes     store.Retrier // what a write takes says nothing of reads
	waiting           int           // clients that waited for the master by the last publication
	checkAt           time.Duration // when the next check is due
	expired           bool          // no good check within the deadline; nothing flows
	expiredAt         time.Time     // zero before the first good check
	events            []cluster.HistoryEntry
	failing           *log.Throttle // that checks fail; nil: the last one did not
	lastLoggedRoute   string        // where clients are forwarded, as last logged

	noticed   chan struct{} // holds a token when the forwarder noticed something about the master
	noticedAt time.Duration // when that was last published out of turn, or is to be

	stopServing func()                   // nil while not listening
	listening   atomic.Pointer[net.Addr] // where it does, or did last
	ownAddress  sync.Once                // told that the master's address is this proxy's
	serving     sync.WaitGroup

	lastCheck atomic.Int64 // when the last good check was sent, for the metrics
}

// New returns a Proxy, or an error if the options are incomplete.
func New(o Options) (*Proxy, error) {
	switch {
	case o.UID == "":
		return nil, errors.New("proxy: no UID")
	case o.Store == nil || o.Clock == nil || o.NewUID == nil || o.Log == nil:
		return nil, errors.New("proxy: Store, Clock, NewUID and Log are required")
	case o.StoreTimeout <= 0:
		return nil, errors.New("proxy: StoreTimeout must be positive")
	case o.HoldTimeout < 0:
		return nil, errors.New("proxy: HoldTimeout must not be negative")
	}
	if o.Listen == nil {
		o.Listen = listen
	}
	if o.Dial == nil {
		o.Dial = dial
	}
	if o.Resolve == nil {
		o.Resolve = resolve
	}
	defaults := routing.Evaluate(nil, nil, o.UID)
	noticed := make(chan struct{}, 1)
	unreachable := make(chan struct{}, 1)
	token := func(c chan struct{}) func() {
		return func() {
			select {
			case c <- struct{}{}:
			default:
			}
		}
	}
	p := &Proxy{
		opts: o, log: o.Log, noticed: noticed, unreachable: unreachable, lookupResults: make(chan lookupResult),
		interval: defaults.Interval,
		timeout:  defaults.Timeout,
		expired:  true,
	}
	p.fwd = relay.New(relay.Options{
		Clock: o.Clock, Dial: p.dialMaster, MaxClients: maxClients(), KeepAlive: o.KeepAlive, HoldTimeout: o.HoldTimeout, Log: o.Log,
		Noticed: token(noticed), Unreachable: token(unreachable),
	})
	p.fence = newFence(p.fwd, o.UID)
	p.heartbeat = o.Store.NewHeartbeat()
	p.reads.Timeout, p.writes.Timeout = o.StoreTimeout, o.StoreTimeout
	p.lastCheck.Store(never)
	if err := p.registerMetrics(o.Metrics); err != nil {
		return nil, fmt.Errorf("proxy: metrics: %w", err)
	}
	return p, nil
}

// Run forwards until ctx ends, and returns nil once every connection is closed
// and the proxy's key withdrawn.
func (p *Proxy) Run(ctx context.Context) error {
	p.log.Info("proxy uid", zap.String("uid", p.opts.UID))
	ctx, stop := context.WithCancel(ctx)
	changes := p.fence.cutOnChange(p.opts.Store.DataRecord().Watch(ctx))
	defer p.shutDown()
	defer func() {
		stop()
		for range changes { // until the watch has ended
		}
		p.lookups.Wait()
	}()
	p.checkAt = p.opts.Clock()
	timer := time.NewTimer(0)
	defer timer.Stop()
	loop := p.opts.Health.Loop("check")
	defer loop.Suspend()
	for {
		select {
		case <-ctx.Done():
		case ch, ok := <-changes:
			if ok {
				p.applyWatched(ch)
			}
		case <-p.noticed:
			p.publishSoon()
		case <-p.unreachable:
			p.reached = false
			p.lookUp(ctx)
		case a := <-p.lookupResults:
			p.takeLookup(a)
		case <-timer.C:
		}
		// What else has come is looked at too, so that it doesn't matter which
		// of several wake-ups was taken first.
		open := p.receiveNotifications(changes)
		if !open || ctx.Err() != nil {
			return nil
		}
		p.closeWhenExpired()
		if p.opts.Clock() >= p.checkAt {
			p.checkOnce(ctx)
		}
		pause := p.nextWake() - p.opts.Clock()
		loop.Beat(max(0, pause) + 3*p.opts.StoreTimeout) // a check reads, keeps its lease and writes
		timer.Reset(pause)
	}
}

// receiveNotifications takes what has arrived on the proxy's channels. It reports false
// when the watch has ended, which means that the store was closed.
func (p *Proxy) receiveNotifications(changes <-chan storedData) bool {
	for {
		select {
		case ch, ok := <-changes:
			if !ok {
				return false
			}
			p.applyWatched(ch)
		case <-p.noticed:
			p.publishSoon()
		default:
			return true
		}
	}
}

// publishSoon has what the forwarder noticed of the master published at once, or after
// a pause if that was done just before. On a busy master there is something new with
// every chunk of bytes, so a publication that is already due isn't put off by more.
func (p *Proxy) publishSoon() {
	switch now := p.opts.Clock(); {
	case p.noticedAt == 0 || now >= p.noticedAt+noticePause:
		p.noticedAt = now
	case now >= p.noticedAt:
		p.noticedAt += noticePause
	}
	// Otherwise it is due already: more news in the meantime must not delay the
	// publication.
	p.checkAt = min(p.checkAt, p.noticedAt)
}

// applyWatched applies a change that the watch showed, and has it checked at once. By
// itself it can only take permission away: before the check's transaction has compared
// the revision, no client gets a new route and no deadline moves.
func (p *Proxy) applyWatched(data storedData) {
	switch {
	case data.Revision > p.revision:
		p.applyClusterData(data)
		p.checkAt = p.opts.Clock()
	case !data.Exists() && p.revision > 0:
		p.known = false
		p.checkAt = p.opts.Clock()
	}
}

// nextWake returns when the loop has something to do unless it is woken before.
func (p *Proxy) nextWake() time.Duration {
	if p.expired {
		return p.checkAt
	}
	return min(p.checkAt, p.fwd.Deadline())
}

// closeWhenExpired closes the listening socket after the deadline has passed, so that
// load balancers take this proxy out. The forwarder itself ensures that no byte
// is passed on any more.
func (p *Proxy) closeWhenExpired() {
	if p.expired || p.fwd.InTime() {
		return
	}
	p.expired, p.expiredAt = true, time.Now()
	p.fwd.Cut()
	p.lastLoggedRoute = ""
	p.log.Warn("check timeout timer fired")
	p.opts.Health.SetWaiting("no check of the cluster data has succeeded within proxyTimeout")
	if p.opts.StopListening {
		p.stopListening()
	}
}

// checkOnce does one check and schedules the next.
func (p *Proxy) checkOnce(ctx context.Context) {
	start := p.opts.Clock()
	within, end := p.fence.whileCurrent(ctx)
	err := p.check(within)
	outdated := errors.Is(context.Cause(within), errOutdated)
	end()
	p.lookUp(ctx)
	p.checkAt = start + max(p.interval, shortestPause)
	if outdated {
		p.checkAt = p.opts.Clock() // by what the watch has told
		return
	}
	if err == nil {
		if p.failing != nil {
			p.log.Info("check function succeeds again")
		}
		p.failing = nil
		p.opts.Health.SetWaiting("")
		if p.result.Route.Enabled && p.waiting > 0 {
			p.checkAt = min(p.checkAt, start+waitingAgain)
		}
		return
	}
	if p.failing == nil {
		p.failing = &log.Throttle{}
	}
	if p.expired || p.stopServing == nil {
		p.opts.Health.SetWaiting(err.Error())
	}
	if ctx.Err() == nil && p.failing.Due(mono.Time(start)) {
		p.log.Error("check function error", zap.Error(err))
	}
	p.checkAt = min(p.checkAt, p.opts.Clock()+retryAfter)
}

// logRoute logs where clients are forwarded now, if that has changed.
func (p *Proxy) logRoute(level zapcore.Level, what string, fields ...zap.Field) {
	now := fmt.Sprint(what, p.result.Route)
	if now == p.lastLoggedRoute {
		return
	}
	p.lastLoggedRoute = now
	fields = append([]zap.Field{zap.String("db", p.result.Route.DB), zap.String("address", p.result.Route.Address)}, fields...)
	p.log.Log(level, what, fields...)
}

// shutDown closes every connection first, as only then may the sentinel forget this
// proxy. The clients that wait are refused last, which may take a second.
func (p *Proxy) shutDown() {
	p.stopListening()
	p.fwd.Cut()
	p.withdraw()
	p.serving.Wait()
	p.fwd.Close()
}

// withdraw tells the sentinels that this proxy forwards no client any more. A missing
// info key would not show that: keys can disappear for other reasons.
func (p *Proxy) withdraw() {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	if err := p.opts.Store.WithdrawProxy(ctx, p.opts.UID); err != nil {
		p.log.Warn("could not tell the sentinels that this proxy stops, they wait for its deadline", zap.Error(err))
	}
	if err := p.heartbeat.Revoke(ctx); err != nil {
		p.log.Debug("could not withdraw the proxy info, it expires", zap.Error(err))
	}
}

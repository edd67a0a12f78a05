package proxy

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/hook"
	"stolon/internal/mono"
)

const (
	// maxRouteWait is how long after the fence the resume hook runs even without a route.
	maxRouteWait = 30 * time.Second
	// resumeAttempts is how often a failing resume hook is run, with resumeRetryInterval in between.
	resumeAttempts      = 3
	resumeRetryInterval = time.Second
)

// Hooks are run around a switchover. Pause requires Resume. No fence and no route waits for them in a failover.
type Hooks struct {
	// Pause runs before the drain, while clients are served.
	Pause hook.Func
	// Resume follows when clients are forwarded again, whatever has become of the switchover. It also runs
	// when the proxy starts, because its predecessor may have died in between.
	Resume hook.Func
	// Timeout is the time after which they are killed.
	Timeout time.Duration
}

// switchoverState is what the proxy knows of switchovers. Proxy.mu guards it.
type switchoverState struct {
	watched  bool                // the record has been read, which requires a permission
	record   *cluster.Switchover // nil if there is none
	progress cluster.ProxyProgress
}

// watchSwitchover follows the record of the switchover in progress until ctx ends.
func (p *Proxy) watchSwitchover(ctx context.Context) {
	for event := range p.opts.Store.SwitchoverRecord().Watch(ctx) {
		p.locked(func() {
			if !p.switchover.watched && p.published.Load() != nil {
				p.checker.schedule(p.opts.Clock()) // to announce that it drains
			}
			p.switchover.watched = true
			p.switchover.record = event.Value
		})
		p.notifySwitchover()
	}
}

// notifySwitchover wakes the loops that follow switchovers.
func (p *Proxy) notifySwitchover() {
	p.wakeDrain.Notify()
	p.wakeHooks.Notify()
}

// runDrains drains for each switchover, until ctx ends. It only holds data, so an outdated record can't affect safety.
func (p *Proxy) runDrains(ctx context.Context) {
	var last string
	for ctx.Err() == nil {
		sw, begun := p.awaitSwitchover(ctx, p.wakeDrain, time.Hour, func(sw *cluster.Switchover) bool {
			return sw != nil && sw.Phase == cluster.Draining && sw.Attempt != last
		})
		if begun {
			last = sw.Attempt
			p.drain(ctx, sw)
		}
	}
}

// drain holds requests until the fence, the end of the attempt, or a timeout. If ctx ends first, they stay held:
// the proxy is about to reset their sessions.
func (p *Proxy) drain(ctx context.Context, sw *cluster.Switchover) {
	var release func()
	next, _ := p.runPhase(ctx, p.wakeDrain, sw, func(ctx context.Context, done func()) {
		release = p.relay.Drain(ctx, done)
	})
	if next.Stops() {
		// The fence is in the same write, but arrives by another watch.
		p.awaitSwitchover(ctx, p.wakeDrain, cluster.LeaderStepDelay, func(now *cluster.Switchover) bool {
			return !now.Stops() || p.route().DB != sw.Master
		})
	}
	if ctx.Err() == nil {
		release()
	}
}

// runHooks runs the hooks around each switchover, one at a time, until ctx ends. It returns whether the resume
// hook is still due.
func (p *Proxy) runHooks(ctx context.Context) (resumeDue bool) {
	p.awaitSwitchover(ctx, p.wakeHooks, maxRouteWait, p.routeIsBack)

	var last string
	for ctx.Err() == nil {
		p.resume(ctx)

		var sw *cluster.Switchover
		for begun := false; !begun; {
			sw, begun = p.awaitSwitchover(ctx, p.wakeHooks, time.Hour, func(sw *cluster.Switchover) bool {
				return sw.AwaitsProxies() && sw.Attempt != last
			})
			if ctx.Err() != nil {
				return false
			}
		}
		last = sw.Attempt

		if p.pauseUntilFence(ctx, sw) {
			p.awaitSwitchover(ctx, p.wakeHooks, maxRouteWait, func(now *cluster.Switchover) bool {
				return p.routeIsBack(now) || (now != nil && now.Attempt != last)
			})
		}
	}
	return true
}

// pauseUntilFence runs the pause hook, and waits for the end of the drain. It returns false if the leader has not
// taken its next step in time.
func (p *Proxy) pauseUntilFence(ctx context.Context, sw *cluster.Switchover) (inTime bool) {
	attempt := sw.Attempt
	inTime = true
	if sw.Phase == cluster.Pausing {
		sw, inTime = p.runPhase(ctx, p.wakeHooks, sw, p.pause)
	}
	if inTime && sw.AwaitsProxies() && sw.Attempt == attempt {
		_, inTime = p.runPhase(ctx, p.wakeHooks, sw, func(context.Context, func()) {})
	}
	return inTime
}

// runPhase runs part, whose call of done is reported to the leader. It cancels part when the phase ends or has
// timed out, and returns the record at that time and whether the phase has ended.
func (p *Proxy) runPhase(
	ctx context.Context, wake mono.Signal, sw *cluster.Switchover, part func(ctx context.Context, done func()),
) (next *cluster.Switchover, ended bool) {
	partCtx, cancel := context.WithCancel(ctx)
	done := func() { p.reportProgress(cluster.ProxyProgress{Attempt: sw.Attempt, Phase: sw.Phase}) }
	var running sync.WaitGroup
	running.Go(func() { part(partCtx, done) })

	timeout := sw.ProxyPhaseTimeout()
	next, ended = p.awaitSwitchover(ctx, wake, timeout, func(now *cluster.Switchover) bool {
		return now == nil || now.Attempt != sw.Attempt || now.Phase != sw.Phase
	})
	cancel()
	running.Wait()
	if !ended && ctx.Err() == nil {
		p.reportProgress(cluster.ProxyProgress{Attempt: sw.Attempt, Phase: sw.Phase, Resumed: true})
	}
	return next, ended
}

// reportProgress publishes the progress with an immediate check, unless its phase has ended.
func (p *Proxy) reportProgress(progress cluster.ProxyProgress) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if sw := p.switchover.record; sw == nil || sw.Attempt != progress.Attempt || sw.Phase != progress.Phase {
		return
	}
	p.switchover.progress = progress
	p.checker.schedule(p.opts.Clock())
}

// awaitSwitchover waits until match, which is called with mu, accepts the record. It returns the record, and
// false if the timeout has passed or ctx has ended first.
func (p *Proxy) awaitSwitchover(
	ctx context.Context, wake mono.Signal, timeout time.Duration, match func(*cluster.Switchover) bool,
) (sw *cluster.Switchover, matched bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		p.locked(func() {
			sw = p.switchover.record
			matched = match(sw)
		})
		if matched || !wake.Wait(ctx, timeout, nil) {
			return sw, matched
		}
	}
}

// routeIsBack reports whether clients are forwarded, and no switchover is about to end that. The caller holds mu.
func (p *Proxy) routeIsBack(sw *cluster.Switchover) bool {
	leaving := (sw.AwaitsProxies() || sw.Stops()) && sw.Master == p.route().DB
	return !leaving && p.relay.Target() != "" && p.relay.HasLease()
}

func (p *Proxy) pause(ctx context.Context, done func()) {
	defer done()
	if p.opts.Hooks.Pause == nil {
		return
	}
	if err := p.opts.Hooks.Pause(ctx); err != nil {
		p.log.Warn("--pause-hook has failed, continuing without it", zap.Error(err))
	}
}

// resume runs the resume hook, once even if ctx has ended: a proxy that stops must leave nothing paused.
func (p *Proxy) resume(ctx context.Context) {
	for attempt := 1; ; attempt++ {
		err := p.opts.Hooks.Resume(context.WithoutCancel(ctx))
		if err == nil {
			return
		}
		if attempt == resumeAttempts || ctx.Err() != nil {
			p.log.Error("--resume-hook has failed; run it by hand if clients are paused", zap.Error(err))
			return
		}
		mono.Sleep(ctx, resumeRetryInterval)
	}
}

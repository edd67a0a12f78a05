package proxy

import (
	"context"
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

// Hooks are run around a switchover. Pause requires Resume. In a failover, neither the fence nor the new route waits
// for a hook.
type Hooks struct {
	// Pause runs before the drain, while clients are served.
	Pause hook.Func
	// Resume runs when clients are forwarded again, whatever the outcome of the switchover. It also runs when the proxy
	// starts, because the previous process may have died after its Pause.
	Resume hook.Func
	// Timeout is the time after which a hook is killed.
	Timeout time.Duration
}

// hookRunner runs the Hooks, one at a time.
type hookRunner struct {
	phases phaseFollower
	hooks  Hooks
	log    *zap.Logger
}

// run runs the hooks around each switchover until ctx ends. It returns whether the resume hook is still due.
func (h *hookRunner) run(ctx context.Context) (resumeDue bool) {
	h.phases.await(ctx, maxRouteWait, h.routeIsBack)

	var last string
	for ctx.Err() == nil {
		h.resume(ctx)

		var sw *cluster.Switchover
		for begun := false; !begun; {
			sw, begun = h.phases.await(ctx, time.Hour, func(sw *cluster.Switchover) bool {
				return sw.AwaitsProxies() && sw.Attempt != last
			})
			if ctx.Err() != nil {
				return false
			}
		}
		last = sw.Attempt

		if h.pauseUntilFence(ctx, sw) {
			h.phases.await(ctx, maxRouteWait, func(now *cluster.Switchover) bool {
				return h.routeIsBack(now) || (now != nil && now.Attempt != last)
			})
		}
	}
	return true
}

// pauseUntilFence runs the pause hook, and waits for the end of the drain. It returns false if the leader has not
// taken its next step in time.
func (h *hookRunner) pauseUntilFence(ctx context.Context, sw *cluster.Switchover) (inTime bool) {
	attempt := sw.Attempt
	inTime = true
	if sw.Phase == cluster.Pausing {
		sw, inTime = h.phases.runPhase(ctx, sw, h.pause)
	}
	if inTime && sw.AwaitsProxies() && sw.Attempt == attempt {
		_, inTime = h.phases.runPhase(ctx, sw, func(context.Context, func()) {})
	}
	return inTime
}

// routeIsBack reports whether clients are forwarded, and the switchover, which may be nil, is not about to fence them.
func (h *hookRunner) routeIsBack(sw *cluster.Switchover) bool {
	view := h.phases.view()
	leaving := (sw.AwaitsProxies() || sw.Stops()) && sw.Master == view.routedDB
	return !leaving && view.target != "" && view.hasLease
}

// pause runs the pause hook, if there is one, and calls done even if the hook fails.
func (h *hookRunner) pause(ctx context.Context, done func()) {
	defer done()
	if h.hooks.Pause == nil {
		return
	}
	if err := h.hooks.Pause(ctx); err != nil {
		h.log.Warn("--pause-hook has failed, continuing without it", zap.Error(err))
	}
}

// resume runs the resume hook. It makes one attempt even if ctx has ended, because a proxy that stops must leave
// nothing paused.
func (h *hookRunner) resume(ctx context.Context) {
	for attempt := 1; ; attempt++ {
		err := h.hooks.Resume(context.WithoutCancel(ctx))
		if err == nil {
			return
		}
		if attempt == resumeAttempts || ctx.Err() != nil {
			h.log.Error("--resume-hook has failed; run it by hand if clients are paused", zap.Error(err))
			return
		}
		mono.Sleep(ctx, resumeRetryInterval)
	}
}

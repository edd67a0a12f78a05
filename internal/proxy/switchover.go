package proxy

import (
	"context"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// switchoverWatcher follows the record of the switchover in progress, and keeps the proxy's progress in it for the
// ProxyInfo. It is safe for concurrent use.
type switchoverWatcher struct {
	store     *store.Client
	checks    *checkSchedule
	stats     *checkStats
	followers []mono.Signal // notified after each change of the record

	mu       sync.Mutex          // guards the fields below; the clock is not read while it is held
	watched  bool                // the record has been read, which the store's access rules may forbid
	record   *cluster.Switchover // nil if there is no switchover
	progress cluster.ProxyProgress
}

// run follows the record until ctx ends.
func (w *switchoverWatcher) run(ctx context.Context) {
	for event := range w.store.SwitchoverRecord().Watch(ctx) {
		w.mu.Lock()
		isFirst := !w.watched
		w.watched = true
		w.record = event.Value
		w.mu.Unlock()

		if isFirst && w.stats.published.Load() != nil {
			w.checks.requestNow() // the published ProxyInfo doesn't yet say that this proxy drains
		}
		for _, wake := range w.followers {
			wake.Notify()
		}
	}
}

// current returns the latest record, or nil.
func (w *switchoverWatcher) current() *cluster.Switchover {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.record
}

// status returns the progress to publish, and whether the proxy can take part in switchovers.
func (w *switchoverWatcher) status() (progress cluster.ProxyProgress, drains bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.progress, w.watched
}

// report publishes the progress with an immediate check, unless the phase that it concerns has ended.
func (w *switchoverWatcher) report(progress cluster.ProxyProgress) {
	w.mu.Lock()
	isCurrent := w.record != nil && w.record.Attempt == progress.Attempt && w.record.Phase == progress.Phase
	if isCurrent {
		w.progress = progress
	}
	w.mu.Unlock()

	if isCurrent {
		w.checks.requestNow()
	}
}

// newFollower returns a phaseFollower. routeEnforced must be notified when the view may have changed, and must have no
// other reader. The call must precede run.
func (w *switchoverWatcher) newFollower(view func() routeView, routeEnforced mono.Signal) phaseFollower {
	w.followers = append(w.followers, routeEnforced)
	return phaseFollower{watcher: w, view: view, wake: routeEnforced}
}

// phaseFollower lets one goroutine wait for the phases of a switchover.
type phaseFollower struct {
	watcher *switchoverWatcher
	view    func() routeView
	wake    mono.Signal // the record or the view may have changed
}

// await waits until match accepts the record, which may be nil. It returns the record, and false if the timeout has
// passed or ctx has ended first.
func (f phaseFollower) await(
	ctx context.Context, timeout time.Duration, match func(*cluster.Switchover) bool,
) (sw *cluster.Switchover, matched bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		sw = f.watcher.current()
		if matched = match(sw); matched || !f.wake.Wait(ctx, timeout, nil) {
			return sw, matched
		}
	}
}

// runPhase runs the proxy's part of the current phase of sw. When the part calls done, the leader is told. The part is
// canceled when the phase ends or times out. runPhase returns the record at that time, and whether the phase has ended.
func (f phaseFollower) runPhase(
	ctx context.Context, sw *cluster.Switchover, part func(ctx context.Context, done func()),
) (next *cluster.Switchover, ended bool) {
	partCtx, cancel := context.WithCancel(ctx)
	done := func() { f.watcher.report(cluster.ProxyProgress{Attempt: sw.Attempt, Phase: sw.Phase}) }
	var running sync.WaitGroup
	running.Go(func() { part(partCtx, done) })

	next, ended = f.await(ctx, sw.ProxyPhaseTimeout(), func(now *cluster.Switchover) bool {
		return now == nil || now.Attempt != sw.Attempt || now.Phase != sw.Phase
	})
	cancel()
	running.Wait()
	if !ended && ctx.Err() == nil {
		f.watcher.report(cluster.ProxyProgress{Attempt: sw.Attempt, Phase: sw.Phase, Resumed: true})
	}
	return next, ended
}

// drainer holds the clients' requests before the fence of a switchover, so that no commit loses its response. It only
// holds data, so an outdated record can't affect safety.
type drainer struct {
	phases phaseFollower
	hold   func(ctx context.Context, drained func()) (release func()) // relay.Relay.Drain
}

// run drains once for each attempt of a switchover, until ctx ends.
func (d *drainer) run(ctx context.Context) {
	var last string
	for ctx.Err() == nil {
		sw, begun := d.phases.await(ctx, time.Hour, func(sw *cluster.Switchover) bool {
			return sw != nil && sw.Phase == cluster.Draining && sw.Attempt != last
		})
		if begun {
			last = sw.Attempt
			d.drain(ctx, sw)
		}
	}
}

// drain holds requests until the fence, the end of the attempt, or a timeout. If ctx ends first, the requests stay
// held, because the proxy is about to reset their sessions.
func (d *drainer) drain(ctx context.Context, sw *cluster.Switchover) {
	var release func()
	next, _ := d.phases.runPhase(ctx, sw, func(ctx context.Context, done func()) { release = d.hold(ctx, done) })
	if next.Stops() {
		// The leader has fenced the proxies in the same write, but the fence arrives by another watch.
		d.phases.await(ctx, cluster.LeaderStepDelay, func(now *cluster.Switchover) bool {
			return !now.Stops() || d.phases.view().routedDB != sw.Master
		})
	}
	if ctx.Err() == nil {
		release()
	}
}

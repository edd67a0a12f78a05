package monitor

import (
	"context"
	"errors"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// Await refreshes until an observation that has a sample satisfies done. It returns ErrExited if the
// instance is not running, and another error if missing files rule out a sample.
func (m *Monitor) Await(ctx context.Context, done func(postgresql.Observation) bool) error {
	return m.refreshUntil(ctx, func(o postgresql.Observation) (bool, error) { return checkAwaited(o, done) })
}

// AwaitReplay is like Await, but also fails if replay is stuck. It is for a promotion, which then needs a restart.
func (m *Monitor) AwaitReplay(ctx context.Context, done func(postgresql.Observation) bool) error {
	return m.refreshUntil(ctx, func(o postgresql.Observation) (bool, error) {
		reached, err := checkAwaited(o, done)
		if !reached && err == nil && o.ReplayStuck {
			return false, errReplayStuck
		}
		return reached, err
	})
}

// UnlessReplayIsStuck calls f, and cancels it if a later observation shows that replay is stuck.
func (m *Monitor) UnlessReplayIsStuck(ctx context.Context, f func(context.Context) error) error {
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch.Go(func() {
		for mono.Sleep(ctx, time.Second) {
			if m.Observation().ReplayStuck {
				cancel(errReplayStuck)
			}
		}
	})

	err := f(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errReplayStuck) {
		return errReplayStuck
	}
	return err
}

// checkAwaited reports whether an observation satisfies done. It returns an error if no later observation will.
func checkAwaited(o postgresql.Observation, done func(postgresql.Observation) bool) (reached bool, err error) {
	switch {
	case o.HasSample() && done(o):
		return true, nil
	case !o.Running:
		return false, ErrExited
	case o.SampleLogin.Failure == cluster.LoginNoFiles:
		return false, errors.New(o.SampleLogin.Error)
	}
	return false, nil
}

// refreshUntil refreshes until check returns true or an error. A Refresh that fails is repeated until ctx ends.
func (m *Monitor) refreshUntil(ctx context.Context, check func(postgresql.Observation) (bool, error)) error {
	tick := time.NewTicker(fastPollInterval)
	defer tick.Stop()
	for {
		o, refreshErr := m.Refresh(ctx)
		if refreshErr == nil {
			if reached, err := check(o); reached || err != nil {
				return err
			}
		}

		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), refreshErr)
		case <-tick.C:
		}
	}
}

// WhileAdvancing calls wait with a context that ends after the timeout, and calls it again as long as recovery has
// advanced within the last timeout. It returns the result of the last call. A timeout of 0 means no limit.
//
// The timeout counts only time without progress, because a recovery that was aborted while it advanced would have at
// least as much to do in its next attempt. Progress includes the initial fsync of the files, and the final checkpoint.
//
// The sentinel extends its own timeouts likewise, by Observation.Progress: convergenceTimeout, initTimeout,
// syncTimeout, and the failInterval of a recovering master without a standby that is in sync. Progress never extends a
// lease, a drain or a switchover.
func (m *Monitor) WhileAdvancing(ctx context.Context, timeout time.Duration, wait func(context.Context) error) error {
	m.addWaiters(1)
	defer m.addWaiters(-1)

	return m.clock.WhileAdvancing(ctx, timeout, func() mono.Time { return m.Observation().AdvancedAt }, wait)
}

func (m *Monitor) addWaiters(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress.waiters += n
}

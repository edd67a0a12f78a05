package mono

import (
	"context"
	"time"
)

// Signal wakes one loop that sleeps between its iterations. Notifications that arrive before the
// loop waits again are coalesced. Create one with NewSignal.
type Signal chan struct{}

// NewSignal returns a Signal without a pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify ends the current Wait, or the next one if none is in progress. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait returns true after timeout, on a notification, or when event, which may be nil, is ready.
// It returns false when ctx ends.
func (s Signal) Wait(ctx context.Context, timeout time.Duration, event <-chan struct{}) bool {
	t := time.NewTimer(timeout)
	defer t.Stop()

	select {
	case <-ctx.Done():
		return false
	case <-s:
	case <-event:
	case <-t.C:
	}

	// The iteration that starts now covers any notification that is still pending.
	select {
	case <-s:
	default:
	}
	return true
}

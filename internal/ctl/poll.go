package ctl

import (
	"context"
	"iter"
	"time"

	"stolon/internal/mono"
)

// poll runs the body of a range loop at once, even if ctx has ended, and then after each interval until ctx ends.
// Commands use it to wait for a condition of the cluster. They wait for the result of an operation with execute.
func poll(ctx context.Context, interval time.Duration) iter.Seq[struct{}] {
	return pollWithBackoff(ctx, interval, interval)
}

// pollWithBackoff is like poll, but the interval begins at shortest and grows by a quarter each time, up to longest.
// The end of a wait is therefore noticed with a delay that is small in proportion to the wait.
func pollWithBackoff(ctx context.Context, shortest, longest time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		interval := shortest
		for yield(struct{}{}) && mono.Sleep(ctx, interval) {
			interval = min(interval*5/4, longest)
		}
	}
}

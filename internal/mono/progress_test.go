package mono

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhileAdvancingEndsOneTimeoutAfterTheLastProgress(t *testing.T) {
	const timeout = 10 * time.Second
	for _, advancesFor := range []time.Duration{0, 3 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			clock := Clock(func() Time { return Time(time.Since(start)) })
			advancedAt := func() Time { return min(clock(), Time(advancesFor)) }

			err := clock.WhileAdvancing(t.Context(), timeout, advancedAt, func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			})
			if got, want := time.Since(start), advancesFor+timeout; got != want || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("with progress for %s: %v after %s, want a timeout after %s", advancesFor, err, got, want)
			}
		})
	}
}

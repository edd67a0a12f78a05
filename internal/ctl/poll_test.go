package ctl

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollBacksOffUntilTheContextEnds(t *testing.T) {
	for timeout, want := range map[time.Duration][]int64{0: {0}, 350 * time.Millisecond: {0, 80, 180, 290}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()

			start := time.Now()
			var got []int64
			for range pollWithBackoff(ctx, 80*time.Millisecond, 110*time.Millisecond) {
				got = append(got, time.Since(start).Milliseconds())
			}
			if !slices.Equal(got, want) {
				t.Errorf("within %s: got polls after %v ms, want %v", timeout, got, want)
			}
		})
	}
}

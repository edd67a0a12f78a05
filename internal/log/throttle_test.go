package log_test

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/log"
	"stolon/internal/mono"
)

func TestThrottleIntervalsGrow(t *testing.T) {
	var throttle log.Throttle
	start := mono.Time(time.Hour)
	var got []float64
	for elapsed := time.Duration(0); elapsed < 24*time.Hour; elapsed += time.Second {
		if throttle.Due(start.Add(elapsed)) {
			got = append(got, elapsed.Minutes())
		}
	}
	if want := []float64{0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 871, 1231}; !slices.Equal(got, want) {
		t.Errorf("due after %v minutes, want %v", got, want)
	}
}

func TestConditionIsDueWhenItChanges(t *testing.T) {
	const minute = mono.Time(time.Minute)
	var c log.Condition
	for i, tt := range []struct {
		state string
		now   mono.Time
		due   bool
	}{
		{"", 0, false},
		{"a", 1, true},
		{"a", 2, false},
		{"b", 3, true},
		{"b", 4, false},
		{"a", 5, true},
		{"a", 5 + minute, true},
		{"", 6 + minute, true},
		{"", 60 * minute, false},
	} {
		if got := c.Due(tt.state, tt.now); got != tt.due {
			t.Errorf("step %d: Due(%q, %s) = %t, want %t", i, tt.state, tt.now, got, tt.due)
		}
	}
}

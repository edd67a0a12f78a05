package log_test

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/log"
)

func TestALastingConditionIsToldAtGrowingIntervals(t *testing.T) {
	var l log.Throttle
	var told []time.Duration
	for now := time.Hour; now < 25*time.Hour; now += time.Second {
		if l.Due(now) {
			told = append(told, now-time.Hour)
		}
	}
	minutes := func(n int) time.Duration { return time.Duration(n) * time.Minute }
	want := []time.Duration{0, minutes(1), minutes(3), minutes(7), minutes(15), minutes(31), minutes(63), minutes(127), minutes(255), minutes(511), minutes(871), minutes(1231)}
	if !slices.Equal(told, want) {
		t.Errorf("told after %v, want %v", told, want)
	}
}

func TestAConditionIsToldWhenItChanges(t *testing.T) {
	var c log.Condition
	for i, tt := range []struct {
		state string
		now   time.Duration
		due   bool
	}{
		{"", 0, false}, {"a", 1, true}, {"a", 2, false}, {"b", 3, true}, {"b", 4, false}, {"a", 5, true}, {"a", 5 + time.Minute, true}, {"", 6 + time.Minute, true}, {"", time.Hour, false},
	} {
		if got := c.Due(tt.state, tt.now); got != tt.due {
			t.Errorf("step %d: Due(%q, %s) = %t, want %t", i, tt.state, tt.now, got, tt.due)
		}
	}
}

package mono_test

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/mono"
)

func TestBackoffDoublesUpToMax(t *testing.T) {
	tests := map[string]struct {
		backoff mono.Backoff
		want    []time.Duration
	}{
		"plain":     {mono.Backoff{Min: 2, Max: 10}, []time.Duration{2, 4, 8, 10, 10}},
		"immediate": {mono.Backoff{Min: 2, Max: 10, Immediate: true}, []time.Duration{0, 2, 4, 8, 10}},
		"constant":  {mono.Backoff{Min: 3, Max: 3}, []time.Duration{3, 3, 3}},
	}
	for name, test := range tests {
		for _, round := range []string{"first round", "after Reset"} {
			var got []time.Duration
			for range test.want {
				got = append(got, test.backoff.Next())
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("%s, %s: delays = %v, want %v", name, round, got, test.want)
			}
			test.backoff.Reset()
		}
	}
}

func TestBackoffDoesNotOverflow(t *testing.T) {
	b := mono.Backoff{Min: time.Second, Max: time.Hour}
	if got := b.Delay(1000); got != time.Hour {
		t.Errorf("Delay(1000) = %s, want %s", got, time.Hour)
	}
}

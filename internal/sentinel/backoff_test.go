package sentinel

import (
	"slices"
	"testing"
	"time"
)

func TestTheFirstRetryComesAtOnceAndThePausesGrow(t *testing.T) {
	var r retry
	var got []time.Duration
	for range 8 {
		got = append(got, r.nextPause()/time.Millisecond)
	}
	if want := []time.Duration{0, 50, 100, 200, 400, 800, 1000, 1000}; !slices.Equal(got, want) {
		t.Errorf("pauses in ms %d, want %d", got, want)
	}
	if r.succeeded(); r.nextPause() != 0 {
		t.Error("a pause after a call that had succeeded before")
	}
}

package harness

import (
	"testing"
	"time"
)

// pollInterval is the interval at which conditions are checked.
const pollInterval = 50 * time.Millisecond

// Await polls until ok returns true. On timeout it fails the test with the last string that ok
// returned.
func Await(t testing.TB, timeout time.Duration, what string, ok func() (string, bool)) {
	t.Helper()
	AwaitEvery(t, pollInterval, timeout, what, ok)
}

// AwaitEvery is like Await, with another interval between the polls.
func AwaitEvery(t testing.TB, interval, timeout time.Duration, what string, ok func() (string, bool)) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for {
		observed, done := ok()
		if done {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %s waiting until %s; last state: %s", timeout, what, observed)
		}
		time.Sleep(interval)
	}
}

// Consistently fails the test if ok returns false within d.
func Consistently(t testing.TB, d time.Duration, what string, ok func() (string, bool)) {
	t.Helper()
	start := time.Now()
	for time.Since(start) < d {
		if observed, holds := ok(); !holds {
			t.Fatalf("after %s it no longer holds that %s; seen: %s", time.Since(start).Round(time.Millisecond), what, observed)
		}
		time.Sleep(pollInterval)
	}
}

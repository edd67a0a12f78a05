package mono

import (
	"context"
	"time"
)

// Backoff computes exponentially increasing delays between the attempts of one operation. Set
// the exported fields; the rest is ready for use. It is not safe for concurrent use.
type Backoff struct {
	// Min is the first delay. Each further one is twice the previous one, up to Max.
	Min, Max time.Duration
	// Immediate makes the first retry follow without delay. Min then applies to the second.
	Immediate bool

	failures int
}

// Delay returns the delay after the given number of consecutive failures, 0 for none. It does not
// depend on the failures that Next has recorded.
func (b Backoff) Delay(failures int) time.Duration {
	if b.Immediate {
		failures--
	}
	if failures <= 0 {
		return 0
	}

	delay := b.Min
	for ; failures > 1 && delay < b.Max; failures-- {
		delay *= 2
	}
	return min(delay, b.Max)
}

// Next records a failure and returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	b.failures++
	return b.Delay(b.failures)
}

// Wait records a failure and sleeps until the next attempt. It returns false if ctx ends first.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Failures returns the number of failures since the last Reset.
func (b Backoff) Failures() int { return b.failures }

// Reset records a success: the next failure is the first again.
func (b *Backoff) Reset() { b.failures = 0 }

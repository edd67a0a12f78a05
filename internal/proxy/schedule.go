package proxy

import (
	"context"
	"errors"
	"sync"
	"time"

	"stolon/internal/mono"
)

const (
	// minStatusInterval limits how often changes of the master's status are published.
	minStatusInterval = 100 * time.Millisecond
	// never is later than any other time.
	never = mono.Time(1<<63 - 1)
)

// errOutdated is the cause with which a new epoch cancels the check in progress.
var errOutdated = errors.New("the cluster data has changed")

// checkSchedule collects the requests for a check that is earlier than the lease needs it. A part of the proxy that has
// something to publish first changes its own state, and then requests a check. It is safe for concurrent use.
type checkSchedule struct {
	clock mono.Clock
	wake  mono.Signal // wakes the checker

	mu       sync.Mutex              // guards the fields below; the clock is not read while it is held
	dueAt    mono.Time               // the time of the earliest request, or never
	statusAt mono.Time               // the time of the last or the pending check of requestForStatus
	cancel   context.CancelCauseFunc // cancels the latest check
	deferred bool                    // requestDeferred was called since the latest check began
}

// newCheckSchedule returns a schedule whose first check is due at once.
func newCheckSchedule(clock mono.Clock) *checkSchedule {
	return &checkSchedule{clock: clock, wake: mono.NewSignal(), dueAt: clock(), cancel: func(error) {}}
}

// requestAt makes a check due at that time, unless one is due earlier.
func (s *checkSchedule) requestAt(at mono.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dueAt = min(s.dueAt, at)
	s.wake.Notify()
}

func (s *checkSchedule) requestNow() { s.requestAt(s.clock()) }

// requestDeferred makes a check due after the delay, or at the next call of expedite.
func (s *checkSchedule) requestDeferred(delay time.Duration) {
	s.mu.Lock()
	s.deferred = true
	s.mu.Unlock()

	s.requestAt(s.clock().Add(delay))
}

// expedite makes a deferred check due now, if there is one. It doesn't read the clock.
func (s *checkSchedule) expedite() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.deferred {
		s.dueAt = 0
		s.wake.Notify()
	}
}

// requestForStatus requests a check that publishes the master's status: now, or minStatusInterval after the last such
// check.
func (s *checkSchedule) requestForStatus() {
	now := s.clock()
	s.mu.Lock()
	switch earliest := s.statusAt.Add(minStatusInterval); {
	case s.statusAt.IsZero() || now >= earliest:
		s.statusAt = now
	case now >= s.statusAt:
		s.statusAt = earliest
	}
	at := s.statusAt
	s.mu.Unlock()

	s.requestAt(at)
}

// next returns the time of the earliest request, or never.
func (s *checkSchedule) next() mono.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dueAt
}

// begin records that a check begins, which satisfies all requests so far.
func (s *checkSchedule) begin(cancel context.CancelCauseFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dueAt = never
	s.deferred = false
	s.cancel = cancel
}

// abandon cancels the check in progress, if there is one.
func (s *checkSchedule) abandon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel(errOutdated)
}

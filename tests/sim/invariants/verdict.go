package invariants

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"stolon/tests/sim/world"
)

// traceLength is how many events a Violation has.
const traceLength = 15

// Verdict holds the first violation of a run, and what the run's current scenario expects.
type Verdict struct {
	w *world.World

	mu        sync.Mutex // never held across a call
	violation *Violation
	tolerant  bool // see Invariant.HoldsWithLegacy
	expected  expectations
}

type expectations struct {
	electionAllowed bool
	resyncForbidden bool
	idleReason      string // "" unless the cluster must be idle
	idleSince       time.Time
}

// Failf records a violation, unless there is one already or the invariant is suspended.
func (v *Verdict) Failf(id ID, format string, args ...any) {
	holdsWithLegacy := slices.ContainsFunc(All(), func(i Invariant) bool { return i.ID == id && i.HoldsWithLegacy })
	violation := &Violation{ID: id, Message: fmt.Sprintf(format, args...)}

	v.mu.Lock()
	counts := v.violation == nil && (holdsWithLegacy || !v.tolerant)
	if counts {
		v.violation = violation
	}
	v.mu.Unlock()

	if counts {
		violation.Trace = v.w.Trace.Tail(traceLength)
		v.w.Trace.Printf("VIOLATION %s", violation)
	}
}

// Violation returns the first violation, or nil.
func (v *Verdict) Violation() *Violation {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.violation
}

// Violated reports whether there is a violation.
func (v *Verdict) Violated() bool { return v.Violation() != nil }

// Await polls until the condition holds, and returns false if it still doesn't at the timeout.
// After a violation it returns true at once, so that the run ends soon.
func (v *Verdict) Await(timeout time.Duration, condition func() bool) bool {
	r := v.w.RNG("await")
	deadline := time.Now().Add(timeout)
	for !condition() && !v.Violated() {
		left := time.Until(deadline)
		if left <= 0 {
			return false
		}
		v.w.Sleep(min(left, r.Duration(200*time.Millisecond, 300*time.Millisecond)))
	}
	return true
}

// Eventually requires that check returns nil within Config.RecoveryTimeout. after names the last
// thing that has happened, for the message.
func (v *Verdict) Eventually(id ID, after string, check func() error) {
	var err error
	timeout := v.w.Config.RecoveryTimeout
	if !v.Await(timeout, func() bool { err = check(); return err == nil }) {
		v.Failf(id, "%s after %s: %v", timeout, after, err)
	}
}

// AllowElection suspends I9 until end is called.
func (v *Verdict) AllowElection() (end func()) {
	return v.expect(func(e *expectations, on bool) { e.electionAllowed = on })
}

// ForbidResync makes any base backup a violation until end is called.
func (v *Verdict) ForbidResync() (end func()) {
	return v.expect(func(e *expectations, on bool) { e.resyncForbidden = on })
}

// ExpectIdle requires until end is called that no client is disconnected, no instance changes and
// no generation moves (I12). reason completes the sentence "... although".
func (v *Verdict) ExpectIdle(reason string) (end func()) {
	return v.expect(func(e *expectations, on bool) {
		e.idleReason, e.idleSince = "", time.Now()
		if on {
			e.idleReason = reason
		}
	})
}

func (v *Verdict) expect(set func(e *expectations, on bool)) (end func()) {
	update := func(on bool) {
		v.mu.Lock()
		defer v.mu.Unlock()
		set(&v.expected, on)
	}
	update(true)
	return func() { update(false) }
}

func (v *Verdict) expectations() expectations {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.expected
}

// activity records something that an idle cluster doesn't do, whose cause is not older than since.
func (v *Verdict) activity(since time.Time, format string, args ...any) {
	if e := v.expectations(); e.idleReason != "" && !since.Before(e.idleSince) {
		v.Failf(Convergence, "%s although %s", fmt.Sprintf(format, args...), e.idleReason)
	}
}

// setTolerant returns the previous value.
func (v *Verdict) setTolerant(tolerant bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	previous := v.tolerant
	v.tolerant = tolerant
	return previous
}

package fence

import (
	"sync/atomic"

	"stolon/internal/mono"
)

// Route is the permission to forward data to and from one server. A fence ends it for good: if the server
// is used again, that is another Route. It is safe for concurrent use.
type Route struct {
	Address string

	gate    *Gate
	fenced  atomic.Bool
	done    chan struct{}
	members atomic.Int64
}

// Verdict says what to do with data that has been read.
type Verdict int

// The verdicts.
const (
	Forward    Verdict = iota
	Hold               // keep it, and check again after the next renewal or fence
	Disconnect         // discard it, and reset the connection
)

// Check returns the verdict for data that was read before the call, and the time that it is based on.
//
// The lease is read before the clock, so a suspension in between errs on the safe side. The fence is
// read last, so a lease for the next master never applies to this route.
func (r *Route) Check() (Verdict, mono.Time) {
	forwardUntil := mono.Time(r.gate.forwardUntil.Load())
	now := r.gate.clock()

	switch {
	case r.Fenced():
		return Disconnect, now
	case now < forwardUntil:
		return Forward, now
	case now < r.gate.Deadline():
		return Hold, now
	}
	return Disconnect, now
}

// MayForward reports whether the verdict is Forward.
func (r *Route) MayForward() bool {
	verdict, _ := r.Check()
	return verdict == Forward
}

// Fenced reports whether the route has been fenced. Its members may not all be reset yet.
func (r *Route) Fenced() bool { return r.fenced.Load() }

// Done returns a channel that is closed when the route is fenced.
func (r *Route) Done() <-chan struct{} { return r.done }

// Fence ends the route and resets its members.
func (r *Route) Fence() {
	r.gate.fence(func(other *Route) bool { return other == r })
}

// Join registers m, so that a fence resets it. It returns false if the route is fenced already.
func (r *Route) Join(m Member) bool {
	g := r.gate
	g.mu.Lock()
	defer g.mu.Unlock()

	if r.Fenced() {
		return false
	}
	g.joined++
	g.members[m] = membership{route: r, order: g.joined}
	r.members.Add(1)
	return true
}

// Leave unregisters a member whose connection to the server is closed. Call it once for each Join.
func (r *Route) Leave(m Member) {
	r.gate.mu.Lock()
	defer r.gate.mu.Unlock()

	delete(r.gate.members, m)
	r.members.Add(-1)
}

// Members returns the number of members.
func (r *Route) Members() int { return int(r.members.Load()) }

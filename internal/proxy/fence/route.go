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

// Reading is the state of the lease at one instant. It is valid for all data that was read before it was taken.
type Reading struct {
	Now          mono.Time
	forwardUntil mono.Time
}

// Read takes a Reading. It reads the lease before the clock, so a suspension in between errs on the safe side.
func (g *Gate) Read() Reading {
	forwardUntil := mono.Time(g.forwardUntil.Load())
	return Reading{Now: g.clock(), forwardUntil: forwardUntil}
}

// Check returns the verdict for data that was read before the Reading was taken. The fence is read after
// the lease, so a lease for the next master never applies to this route.
func (r *Route) Check(at Reading) Verdict {
	switch {
	case r.Fenced():
		return Disconnect
	case at.Now < at.forwardUntil:
		return Forward
	case at.Now < r.gate.Deadline():
		return Hold
	}
	return Disconnect
}

// MayForward reports whether the verdict is Forward now.
func (r *Route) MayForward() bool { return r.Check(r.gate.Read()) == Forward }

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

// List returns the members in the order in which they joined.
func (r *Route) List() []Member {
	return r.gate.membersOf(func(other *Route) bool { return other == r })
}

// Members returns the number of members.
func (r *Route) Members() int { return int(r.members.Load()) }

// Package fence decides whether a proxy may forward data, and resets the connections for which it may not
// any more (protocol.md C1, P3, P5). It knows neither sockets nor the store.
//
// A Gate has the deadlines, and a Route for each server. Gate.Read and Route.Check are called between every
// read and its write, because no timer is guaranteed to run first when a suspended process resumes.
package fence

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/mono"
)

// resetBatch is the number of members that one goroutine resets. Resetting a socket takes microseconds of
// the kernel's time, so a large fence uses all cores.
const resetBatch = 512

// Deadlines limit the permission to forward. From Lease on, data is held. At Disconnect every route is
// fenced. A Lease after Disconnect counts as Disconnect.
type Deadlines struct {
	Lease      mono.Time
	Disconnect mono.Time
}

// Member is a connection on a Route.
type Member interface {
	// Reset closes the sockets without sending buffered data, and then calls Route.Leave.
	// They are closed when it returns, even if another goroutine is resetting them too.
	Reset()
}

// Gate is the permission of one proxy to forward data. It is safe for concurrent use.
//
// It never reads the clock while it holds its mutex: the simulator suspends a process by blocking
// in its clock.
type Gate struct {
	clock   mono.Clock
	onFence func()

	// These are mono.Times. They are written under mu, and read without it.
	leaseExpiry  atomic.Int64
	deadline     atomic.Int64
	forwardUntil atomic.Int64 // leaseExpiry while there is a route to the master, and otherwise 0

	timerRuns sync.WaitGroup // counts the timer while it is armed

	mu      sync.Mutex
	master  *Route   // nil for none
	routes  []*Route // those that aren't fenced
	members map[Member]membership
	joined  uint64
	timer   *time.Timer // fences at the deadline
}

type membership struct {
	route *Route
	order uint64 // members are reset in the order in which they joined, so that simulations are reproducible
}

// NewGate returns a Gate without routes. onFence is called after each fence and at the deadline.
// It must not block.
func NewGate(clock mono.Clock, onFence func()) *Gate {
	return &Gate{clock: clock, onFence: onFence, members: map[Member]membership{}}
}

// Deadline returns the time at which every route is fenced.
func (g *Gate) Deadline() mono.Time { return mono.Time(g.deadline.Load()) }

// BeforeDeadline reports whether connections may stay open. It reads the deadline before the
// clock, so a suspension in between errs on the safe side.
func (g *Gate) BeforeDeadline() bool {
	deadline := g.Deadline()
	return g.clock() < deadline
}

// LeaseExpiry returns the time until which data may be forwarded. It is never after Deadline.
func (g *Gate) LeaseExpiry() mono.Time { return mono.Time(g.leaseExpiry.Load()) }

// HasLease reports whether the lease is valid. It reads the expiry before the clock.
func (g *Gate) HasLease() bool {
	expiry := g.LeaseExpiry()
	return g.clock() < expiry
}

// Master returns the address of the route to the master, or "".
func (g *Gate) Master() string {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.master == nil {
		return ""
	}
	return g.master.Address
}

// Renew sets the master's address, "" for none, and the deadlines, which may be earlier than the current
// ones. It returns the route to the master, or nil.
//
// It first fences the route to another master. If the previous Disconnect has passed, it fences every
// route: connections that should have been reset by then must not resume.
func (g *Gate) Renew(master string, d Deadlines) *Route {
	expired := !g.BeforeDeadline()
	g.fence(func(r *Route) bool { return expired || (r == g.master && r.Address != master) })

	now := g.clock()
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.master == nil && master != "" {
		g.master = g.openLocked(master)
	}
	g.setLeaseLocked(min(d.Lease, d.Disconnect))
	g.setDeadlineLocked(d.Disconnect, now)
	return g.master
}

func (g *Gate) setLeaseLocked(expiry mono.Time) {
	g.leaseExpiry.Store(int64(expiry))
	if g.master != nil {
		g.forwardUntil.Store(int64(expiry))
	}
}

// setDeadlineLocked sets the deadline and arms the timer that fences at it.
func (g *Gate) setDeadlineLocked(deadline, now mono.Time) {
	g.deadline.Store(int64(deadline))
	g.stopTimerLocked()
	g.timerRuns.Add(1)
	g.timer = time.AfterFunc(max(deadline.Sub(now), time.Millisecond), g.onTimer)
}

func (g *Gate) stopTimerLocked() {
	if g.timer != nil && g.timer.Stop() {
		g.timerRuns.Done()
	}
}

// onTimer fences if the deadline has passed, and otherwise rearms the timer. Timers use a different
// clock than the Gate, so they can fire early or late. Safety doesn't depend on them.
func (g *Gate) onTimer() {
	defer g.timerRuns.Done()

	now := g.clock()
	g.fence(func(*Route) bool { return now >= g.Deadline() })

	g.mu.Lock()
	expired := now >= g.Deadline()
	if !expired {
		g.setDeadlineLocked(g.Deadline(), now)
	}
	g.mu.Unlock()

	if expired {
		g.onFence() // there may have been no route
	}
}

// OpenStandby returns a new route to a standby. It carries data only while the route to the master does,
// because at other times the standby may be promoted without waiting for this proxy.
func (g *Gate) OpenStandby(address string) *Route {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.openLocked(address)
}

func (g *Gate) openLocked(address string) *Route {
	r := &Route{Address: address, gate: g, done: make(chan struct{})}
	g.routes = append(g.routes, r)
	return r
}

// FenceMaster fences the route to the master, if there is one. When it returns, all connections on that
// route are reset, and no route carries data until Renew names a master.
func (g *Gate) FenceMaster() {
	g.fence(func(r *Route) bool { return r == g.master })
	g.resetFenced()
}

// Close fences every route and ends the deadlines. Renew must not be called afterwards.
func (g *Gate) Close() {
	g.fence(func(*Route) bool { return true })
	g.resetFenced()

	g.mu.Lock()
	g.stopTimerLocked()
	g.leaseExpiry.Store(0)
	g.deadline.Store(0)
	g.mu.Unlock()

	g.timerRuns.Wait()
}

// fence fences the routes for which due, evaluated under the mutex, is true.
func (g *Gate) fence(due func(*Route) bool) {
	g.mu.Lock()
	open := len(g.routes)
	for _, r := range g.routes {
		if due(r) {
			r.fenced.Store(true)
			close(r.done)
		}
	}
	g.routes = slices.DeleteFunc(g.routes, (*Route).Fenced)
	if g.master != nil && g.master.Fenced() {
		g.master = nil
		g.forwardUntil.Store(0)
	}
	changed := len(g.routes) < open
	g.mu.Unlock()

	if changed {
		g.resetFenced()
		g.onFence()
	}
}

// resetFenced resets the members of all fenced routes. That includes those which a concurrent fence is
// resetting: the proxy may publish as soon as this call returns.
func (g *Gate) resetFenced() {
	var batches sync.WaitGroup
	for batch := range slices.Chunk(g.membersOf((*Route).Fenced), resetBatch) {
		batches.Go(func() {
			for _, member := range batch {
				member.Reset()
			}
		})
	}
	batches.Wait()
}

// membersOf returns the members of the matching routes, in the order in which they joined.
func (g *Gate) membersOf(match func(*Route) bool) []Member {
	type entry struct {
		Member
		order uint64
	}
	var entries []entry
	g.mu.Lock()
	for member, m := range g.members {
		if match(m.route) {
			entries = append(entries, entry{member, m.order})
		}
	}
	g.mu.Unlock()

	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.order, b.order) })
	members := make([]Member, len(entries))
	for i, e := range entries {
		members[i] = e.Member
	}
	return members
}

// Members returns the number of members of all routes.
func (g *Gate) Members() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.members)
}

// Package relay copies bytes between clients and the master, and fences them (doc/protocol.md C1).
//
// A session may carry bytes only while its target is the current one and the deadline of the last
// successful check has not passed. Both are checked between every read and its write, because no
// timer is guaranteed to run first when a suspended process resumes (doc/protocol.md P3 to P5).
//
// The package knows nothing of the store, and of PostgreSQL's protocol only the startup phase.
// Start with Relay. The other files follow a client's connection:
//
//	client.go     a client before the server's first response
//	hold.go       holding clients while there is no usable master
//	handshake.go  the startup packet and the first response
//	session.go    copying bytes
//	target.go     the health of the target, and probes
//	wire.go       the messages of the startup phase
package relay

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

const (
	// dialTimeout bounds one attempt to connect to the master.
	dialTimeout = 5 * time.Second
	// halfCloseTimeout is how long a client may keep sending after the master has closed its side.
	// Linux keeps such a socket for the same time.
	halfCloseTimeout = time.Minute
	// minAcceptBackoff and maxAcceptBackoff bound the delay after an accept error such as EMFILE.
	minAcceptBackoff = 5 * time.Millisecond
	maxAcceptBackoff = time.Second
)

// Options configure a Relay.
type Options struct {
	Clock     mono.Clock
	Dial      func(ctx context.Context, address string) (net.Conn, error)
	KeepAlive net.KeepAliveConfig // for client connections
	// HoldTimeout is how long a client waits for a usable master. 0 disables holding.
	HoldTimeout time.Duration
	// MaxClients bounds the number of clients, each of which needs two file descriptors. 0 means no limit.
	MaxClients int
	// OnStatusChange, unless nil, is called when TargetStatus or Unresponsive changes. It must not block.
	OnStatusChange func()
	// OnDialError, unless nil, is called when dialing the target fails. It must not block.
	OnDialError func()
	Log         *zap.Logger
}

// Relay forwards clients to at most one target. It is safe for concurrent use.
//
// It never reads the clock while it holds a mutex: the simulator suspends a process by blocking
// in its clock.
type Relay struct {
	opts     Options
	epoch    atomic.Uint64 // incremented by each fence
	deadline atomic.Int64  // a mono.Time; see Deadlines.Disconnect

	leaseExpiry atomic.Int64 // a mono.Time; no byte is forwarded from then on

	group      sync.WaitGroup // every goroutine, and the timer while it is armed
	closing    chan struct{}  // closed by Close
	connecting chan struct{}  // a semaphore of maxConnecting slots

	accepted atomic.Int64
	fenced   atomic.Int64
	clients  atomic.Int64 // that are being served or held

	// These are about the target, and are read without mu; see target.go.
	refusesConnections atomic.Bool
	lastAlive          atomic.Int64 // a mono.Time; 0 if not since it became the target

	mu            sync.Mutex
	target        string        // "" for none
	changed       chan struct{} // closed and replaced by a fence, and when target or health changes
	renewed       chan struct{} // closed and replaced by a fence and by SetTarget
	health        targetHealth
	probing       bool
	sessions      map[*session]struct{}
	lastSessionID uint64
	held          int              // held clients that have sent a startup packet
	silent        []*pendingClient // held clients that haven't, oldest first
	timer         *time.Timer      // fences at the deadline
}

// New returns a Relay without a target.
func New(o Options) *Relay {
	if o.OnStatusChange == nil {
		o.OnStatusChange = func() {}
	}
	if o.OnDialError == nil {
		o.OnDialError = func() {}
	}
	return &Relay{
		opts:       o,
		closing:    make(chan struct{}),
		connecting: make(chan struct{}, maxConnecting),
		changed:    make(chan struct{}),
		renewed:    make(chan struct{}),
		sessions:   map[*session]struct{}{},
	}
}

// Stats counts a Relay's client connections.
type Stats struct {
	Sessions int   // connected to the master, or being connected
	Held     int   // waiting for a master
	Accepted int64 // in total
	Fenced   int64 // in total, including those closed at the deadline
}

// Stats returns the current counts.
func (r *Relay) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Stats{
		Sessions: len(r.sessions),
		Held:     r.held + len(r.silent),
		Accepted: r.accepted.Load(),
		Fenced:   r.fenced.Load(),
	}
}

// Target returns the address to which new clients are forwarded, or "".
func (r *Relay) Target() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.target
}

// Deadlines limit the permission to forward. From Lease on, the data of sessions is held and new clients
// wait. At Disconnect the relay is fenced. A Lease after Disconnect counts as Disconnect.
type Deadlines struct {
	Lease      mono.Time
	Disconnect mono.Time
}

// Until returns deadlines that hold no data: both are t.
func Until(t mono.Time) Deadlines { return Deadlines{Lease: t, Disconnect: t} }

// Deadline returns the time at which sessions are disconnected.
func (r *Relay) Deadline() mono.Time { return mono.Time(r.deadline.Load()) }

// BeforeDeadline reports whether sessions may stay connected. It reads the deadline before the
// clock, so a suspension in between errs on the safe side.
func (r *Relay) BeforeDeadline() bool {
	deadline := r.Deadline()
	return r.opts.Clock() < deadline
}

// LeaseExpiry returns the time until which bytes may be forwarded. It is never after Deadline.
func (r *Relay) LeaseExpiry() mono.Time { return mono.Time(r.leaseExpiry.Load()) }

// HasLease reports whether bytes may be forwarded. It reads the expiry before the clock.
func (r *Relay) HasLease() bool {
	expiry := r.LeaseExpiry()
	return r.opts.Clock() < expiry
}

// SetTarget sets the address for new clients, "" for none, and the deadlines of all sessions, which may
// be earlier than the current ones. Data that was held flows again if the lease is valid.
// It fences first if the target changes or the previous Disconnect has passed: sessions that
// should have been fenced by then must not resume.
func (r *Relay) SetTarget(address string, d Deadlines) {
	if r.Target() != address || !r.BeforeDeadline() {
		r.Fence()
	}

	now := r.opts.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()

	changed := r.target != address
	if changed {
		r.resetHealthLocked()
	}
	resumed := now >= r.LeaseExpiry() && now < d.Lease
	r.target = address
	r.leaseExpiry.Store(int64(min(d.Lease, d.Disconnect)))
	r.setDeadlineLocked(d.Disconnect, now)
	r.wakeSessionsLocked()
	if changed || resumed {
		r.broadcastLocked() // last, because the clients that wake up read the deadline
	}
}

// ShortenDeadlines sets each of the deadlines, unless the current one is earlier.
func (r *Relay) ShortenDeadlines(d Deadlines) {
	now := r.opts.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()

	r.leaseExpiry.Store(int64(min(r.LeaseExpiry(), d.Lease, d.Disconnect)))
	if d.Disconnect < r.Deadline() {
		r.setDeadlineLocked(d.Disconnect, now)
	}
}

// renewals returns a channel that is closed by the next SetTarget or fence.
func (r *Relay) renewals() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.renewed
}

// wakeSessionsLocked wakes the sessions that hold data.
func (r *Relay) wakeSessionsLocked() {
	close(r.renewed)
	r.renewed = make(chan struct{})
}

// setDeadlineLocked sets the deadline and arms the timer that fences at it.
func (r *Relay) setDeadlineLocked(deadline, now mono.Time) {
	r.deadline.Store(int64(deadline))
	r.stopTimerLocked()
	r.group.Add(1)
	r.timer = time.AfterFunc(max(deadline.Sub(now), time.Millisecond), r.onTimer)
}

func (r *Relay) stopTimerLocked() {
	if r.timer != nil && r.timer.Stop() {
		r.group.Done()
	}
}

// onTimer fences if the deadline has passed, and otherwise rearms the timer. Timers use a
// different clock than Options.Clock, so they can fire early or late. Safety doesn't depend on them.
func (r *Relay) onTimer() {
	defer r.group.Done()

	now := r.opts.Clock()
	if !r.fenceIf(func() bool { return now >= r.Deadline() }) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.setDeadlineLocked(r.Deadline(), now)
	}
}

// changes returns a channel that is closed at the next change of the target or of its health.
func (r *Relay) changes() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// broadcastLocked wakes the held clients and the prober.
func (r *Relay) broadcastLocked() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// Fence closes every session and clears the target. Held clients keep waiting.
//
// When it returns, no byte of an old session will be forwarded, and dials in progress will be
// discarded. Sockets are reset instead of closed gracefully: a buffered acknowledgement must not
// reach the client, nor a buffered request the old master.
func (r *Relay) Fence() {
	r.fenceIf(func() bool { return true })
}

// fenceIf evaluates due under the mutex, fences if it is true, and returns it.
func (r *Relay) fenceIf(due func() bool) bool {
	r.mu.Lock()
	if !due() {
		r.mu.Unlock()
		return false
	}
	r.epoch.Add(1)
	r.wakeSessionsLocked()
	r.target = ""
	r.resetHealthLocked()
	r.broadcastLocked()
	sessions := slices.SortedFunc(maps.Keys(r.sessions), func(a, b *session) int { return cmp.Compare(a.id, b.id) })
	r.mu.Unlock()

	// This includes the sessions that a concurrent fence is closing: the proxy may publish
	// as soon as this one returns.
	for _, s := range sessions {
		s.reset()
	}
	return true
}

// Close fences, rejects the held clients, and waits for all goroutines of the Relay.
// Every call of Serve must have returned.
func (r *Relay) Close() {
	close(r.closing)
	r.Fence()

	r.mu.Lock()
	r.stopTimerLocked()
	r.leaseExpiry.Store(0)
	r.deadline.Store(0)
	r.mu.Unlock()

	r.group.Wait()
}

func (r *Relay) isClosing() bool {
	select {
	case <-r.closing:
		return true
	default:
		return false
	}
}

// Serve accepts clients until l is closed. Cancel ctx just before closing l.
// It retries after accept errors, because giving up would also end the existing sessions.
func (r *Relay) Serve(ctx context.Context, l net.Listener) {
	backoff := mono.Backoff{Min: minAcceptBackoff, Max: maxAcceptBackoff}
	warned := false
	for {
		conn, err := l.Accept()
		if err == nil {
			if warned {
				r.opts.Log.Info("connections can be accepted again")
			}
			warned = false
			backoff.Reset()
			r.admit(conn)
			continue
		}
		if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}

		// A single error may only mean that a client disconnected while it was in the backlog.
		delay := backoff.Next()
		if delay == maxAcceptBackoff && !warned {
			warned = true
			r.opts.Log.Warn("cannot accept connections, retrying", zap.Error(err))
		}
		mono.Sleep(ctx, delay)
	}
}

// admit starts serving a new client, or rejects it if there are too many.
func (r *Relay) admit(conn net.Conn) {
	r.accepted.Add(1)

	atLimit := r.opts.MaxClients > 0 && r.clients.Load() >= int64(r.opts.MaxClients)
	if atLimit && !r.evictSilentClient() {
		// Waiting for its startup packet would tie up a file descriptor.
		_, _ = conn.Write(fatalError(tooManyConnections, "stolon-proxy: too many clients for the limit of open files"))
		_ = conn.Close()
		return
	}

	r.clients.Add(1)
	r.group.Go(func() {
		defer r.clients.Add(-1)
		r.serveClient(conn)
	})
}

// serveClient serves one client until its connection has ended.
func (r *Relay) serveClient(conn net.Conn) {
	type keepAliveConn interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}
	if c, ok := conn.(keepAliveConn); ok {
		_ = c.SetKeepAliveConfig(r.opts.KeepAlive) // if the client is gone, the first read fails too
	}

	c := &pendingClient{relay: r, conn: conn, heldSince: time.Now()}
	s, reason := c.connect()
	if s == nil {
		c.reject(reason)
		return
	}
	defer r.removeSession(s)
	s.forward(c)
}

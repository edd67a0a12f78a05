// Package relay connects clients to PostgreSQL servers and copies their data, as far as package fence
// permits. It knows nothing of the store, and of PostgreSQL's protocol only the startup phase.
//
// Start with Relay. The other files follow a client's connection:
//
//	accept.go     admitting or refusing it
//	access.go     the limits by address and by number of connections
//	client.go     a client before the server's first response, which has a goroutine
//	target.go     choosing a server
//	server.go     whether a server accepts clients; probe.go tests a server that didn't
//	hold.go       holding clients while there is no usable server
//	handshake.go  the startup packet and the first response
//	session.go    the states of a session
//	flow.go       copying the data of an established session, with the fence check
//	drain.go      holding requests before a planned fence
//	loop.go       the event loops that call flow.go for TCP sockets
//	socket.go     the sockets of event loops, and other connections, such as the simulator's
package relay

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/netutil"
	"stolon/internal/proxy/fence"
)

// Options configure a Relay.
type Options struct {
	Clock mono.Clock
	// Dial connects to the master, and DialStandby to a standby. Only a *net.TCPConn can be on an event loop.
	Dial, DialStandby func(ctx context.Context, address string) (net.Conn, error)
	KeepAlive         net.KeepAliveConfig // for client connections
	// HoldTimeout is how long a client waits for a usable server. 0 disables holding.
	HoldTimeout time.Duration
	// Access applies to the clients of all ports together. Each client needs two file descriptors.
	Access AccessPolicy
	// LogConnections logs each session with the source address that its server sees.
	LogConnections bool
	// FallBackToMaster sends the clients of the read-only port to the master while no standby is usable.
	FallBackToMaster bool
	// EventLoops is the number of event loops. A busy loop occupies one of the runtime's GOMAXPROCS.
	// With 0, and for connections other than TCP sockets, each session has two goroutines instead.
	EventLoops int

	// OnStatusChange, unless nil, is called when TargetStatus changes. It must not block.
	OnStatusChange func()
	// OnDialError, unless nil, is called when dialing the master fails. It must not block.
	OnDialError func()
	// OnNoServer, unless nil, is called when there is no server for a client. It must neither block nor read the clock.
	OnNoServer func()
	Log        *zap.Logger
}

// Relay forwards clients to at most one master, its target, and to standbys. It is safe for concurrent use.
//
// It never reads the clock while it holds a mutex: the simulator suspends a process by blocking
// in its clock.
type Relay struct {
	opts   Options
	gate   *fence.Gate
	access *AccessController
	loops  []*loop

	group      sync.WaitGroup       // every goroutine
	closing    chan struct{}        // closed by Close
	connecting chan struct{}        // a semaphore of maxConnecting slots
	refusing   *netutil.ConnLimiter // limits the refusedConns
	refusalLog *zap.Logger

	changed broadcast // wakes held clients: a server or its health has changed
	renewed broadcast // wakes the goroutines that hold data

	tlsRequests tlsRequests

	accepted atomic.Int64
	refused  atomic.Int64
	fenced   atomic.Int64

	lastReceived atomic.Int64 // a mono.Time; see ReceivedUntil

	mu sync.Mutex
	// master is the last target that SetTarget has created. Its route may have been fenced since, so use masterLocked.
	master *target
	// wanted is the argument of the last SetStandbys, and standbys has one target for each of its entries. The slice
	// standbys is replaced and never modified, so a copy of it stays valid without the mutex.
	wanted   []Standby
	standbys []*target
	// held is the number of clients in the heldQueue, and heldSources counts the same clients by their source.
	held        int
	heldSources Counter
	// silent has the clients in the silentQueue, oldest first. One may have sent its packet since it was queued.
	silent []*pendingClient
}

// New returns a Relay without a target.
func New(o Options) *Relay {
	if o.OnStatusChange == nil {
		o.OnStatusChange = func() {}
	}
	if o.OnDialError == nil {
		o.OnDialError = func() {}
	}
	if o.OnNoServer == nil {
		o.OnNoServer = func() {}
	}
	r := &Relay{
		opts:       o,
		access:     NewAccessController(o.Access),
		closing:    make(chan struct{}),
		connecting: make(chan struct{}, maxConnecting),
		refusing:   netutil.NewConnLimiter(maxRefusing, evictRefused),
		refusalLog: newRefusalLog(o.Log),
	}
	r.gate = fence.NewGate(o.Clock, func() {
		r.wakeSessions()
		r.changed.notify()
	})

	for range o.EventLoops {
		l, err := newLoop(r.gate)
		if err != nil {
			o.Log.Warn("cannot create an event loop; forwarding will be slower", zap.Error(err))
			break
		}
		r.loops = append(r.loops, l)
		r.group.Go(func() { l.run(r.closing) })
	}
	return r
}

// Stats counts a Relay's client connections.
type Stats struct {
	Clients  int   // admitted and not yet gone, in any state
	Sessions int   // connected to a server, or being connected
	Standby  int   // those of Sessions whose server is a standby
	Held     int   // waiting for a server
	Accepted int64 // in total
	Refused  int64 // in total, by Options.Access
	Fenced   int64 // in total, including those closed at the deadline
}

// Stats returns the current counts.
func (r *Relay) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()

	stats := Stats{
		Clients:  r.access.Clients(),
		Sessions: r.gate.Members(),
		Held:     r.held + len(r.silent),
		Accepted: r.accepted.Load(),
		Refused:  r.refused.Load(),
		Fenced:   r.fenced.Load(),
	}
	for _, t := range r.standbys {
		stats.Standby += t.route.Members()
	}
	return stats
}

// Deadlines limit the permission to forward. From Lease on, the data of sessions is held and new clients
// wait. At Disconnect all sessions are reset.
type Deadlines = fence.Deadlines

// Until returns deadlines without a period in which data is held: both are t.
func Until(t mono.Time) Deadlines { return Deadlines{Lease: t, Disconnect: t} }

// Target returns the address of the master to which new clients are forwarded, or "".
func (r *Relay) Target() string { return r.gate.Master() }

// Deadline returns the time at which sessions are disconnected.
func (r *Relay) Deadline() mono.Time { return r.gate.Deadline() }

// BeforeDeadline reports whether sessions may stay connected.
func (r *Relay) BeforeDeadline() bool { return r.gate.BeforeDeadline() }

// LeaseExpiry returns the time until which bytes may be forwarded. It is never after Deadline.
func (r *Relay) LeaseExpiry() mono.Time { return r.gate.LeaseExpiry() }

// HasLease reports whether bytes may be forwarded.
func (r *Relay) HasLease() bool { return r.gate.HasLease() }

// SetTarget sets the master's address, "" for none, and the deadlines of all sessions, which may be
// earlier than the current ones. Data that was held flows again if the lease is valid. It fences first
// if the target changes or the previous Disconnect has passed. Calls must not overlap.
func (r *Relay) SetTarget(address string, d Deadlines) {
	hadLease := r.HasLease()
	route := r.gate.Renew(address, d)

	r.mu.Lock()
	changed := route != nil && (r.master == nil || r.master.route != route)
	if changed {
		r.master = r.newTarget(route, masterRole)
	}
	r.openStandbysLocked() // the deadline may have fenced them
	r.mu.Unlock()

	r.wakeSessions()
	if changed || !hadLease {
		r.changed.notify()
	}
}

// Fence closes every session with the master and clears the target. Held clients keep waiting. Sessions
// with standbys hold their data until there is a target again.
//
// When it returns, no byte of a closed session will be forwarded, and dials in progress will be
// discarded. Sockets are reset instead of closed gracefully: a buffered acknowledgement must not
// reach the client, nor a buffered request the old master.
func (r *Relay) Fence() { r.gate.FenceMaster() }

// wakeSessions lets the sessions that hold data check the fence again.
func (r *Relay) wakeSessions() {
	r.renewed.notify()
	for _, l := range r.loops {
		l.wake()
	}
}

// Close closes all sessions, rejects the held clients, and waits for all goroutines of the Relay.
// Every call of Serve must have returned.
func (r *Relay) Close() {
	close(r.closing)
	r.gate.Close()
	r.wakeSessions()
	r.group.Wait()
	for _, l := range r.loops {
		l.close()
	}
}

func (r *Relay) isClosing() bool {
	select {
	case <-r.closing:
		return true
	default:
		return false
	}
}

// broadcast wakes any number of goroutines. The zero value is ready to use.
type broadcast struct {
	mu sync.Mutex
	ch chan struct{}
}

// next returns a channel that the next notify closes.
func (b *broadcast) next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

func (b *broadcast) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

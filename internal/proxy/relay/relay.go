// Package forward moves bytes between clients and the master, and stops moving them:
// it is the fence of a cluster (doc/protocol.md C1). A connection may carry bytes only while
// the route that it was made for is the present one and the deadline of the
// last successful check has not passed; both are looked at between every read
// and its write, because after a pause of the process nothing else runs in
// time (doc/protocol.md P3 to P5).
//
// It knows nothing of the store, and of PostgreSQL only how a session begins
// and how a client is refused (startup.go). Start with Forwarder, the route and
// its end. session.go is one client, hold.go how it waits while there is no master,
// gone.go how a client that has left is noticed, open.go what happens until the master
// has answered, refuse.go how a client is refused, suspect.go what is noticed about the
// master in the meantime.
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

	"stolon/internal/clock"
	"stolon/internal/mono"
)

const (
	// dialTimeout is how long a client waits for a master that doesn't answer.
	dialTimeout = 5 * time.Second
	// halfOpen is how long a client may go on sending after its master has
	// ended, as long as Linux keeps such a socket.
	halfOpen = time.Minute
	// shortPause and longPause bound the wait after an accept error, such as
	// too many open files.
	shortPause, longPause = 5 * time.Millisecond, time.Second
)

// Options is what a Forwarder needs.
type Options struct {
	Clock     clock.Clock
	Dial      func(ctx context.Context, address string) (net.Conn, error)
	KeepAlive net.KeepAliveConfig // of client connections
	// HoldTimeout is how long a client waits while there is no master that can
	// be reached; 0 not at all.
	HoldTimeout time.Duration
	// MaxClients bounds the clients, each of which costs two descriptors; 0 doesn't.
	MaxClients int
	// Noticed, unless nil, is called when Suspect changes. It must not wait.
	Noticed func()
	// Unreachable, unless nil, is called when the target could not be dialled. It
	// must not wait.
	Unreachable func()
	Log         *zap.Logger
}

// Forwarder forwards clients to one address, or to none.
type Forwarder struct {
	opts     Options
	epoch    atomic.Uint64 // raised by every cut
	deadline atomic.Int64  // by o.Clock; nothing flows from then on

	mu       sync.Mutex
	target   string        // "" for none
	changed  chan struct{} // closed and replaced when target or state changes, and by a cut
	sessions map[*session]struct{}
	waiting  int              // clients that have spoken and wait for a master
	silent   []*pendingClient // and those that have not, in the order they came
	last     uint64           // number of the newest pair
	timer    *time.Timer
	group    sync.WaitGroup // every goroutine, and the timer while it is armed
	closing  chan struct{}  // closed by Close: no client waits any more
	turns    chan struct{}  // holds a token for each client that has waited and is being connected, until the server answers

	accepted, cutOff atomic.Int64
	clients          atomic.Int64 // that are served or wait now

	// What is known of the target; see backend.go.
	probing            bool
	state              backendState // whether it accepts clients
	refusesConnections atomic.Bool  // it refuses connections
	seenAlive          atomic.Int64 // when it last lived; 0: not since it is the target
}

// New returns a Forwarder that has no target yet.
func New(o Options) *Forwarder {
	return &Forwarder{opts: o, sessions: map[*session]struct{}{}, changed: make(chan struct{}), closing: make(chan struct{}), turns: make(chan struct{}, maxConnecting)}
}

// Open returns how many connections are being served, Accepted how many were ever
// accepted, and CutOff how many of these were ended by a cut or by the deadline.
func (f *Forwarder) Open() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.sessions)
}

// Held returns how many clients wait for a master.
func (f *Forwarder) Held() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.waiting + len(f.silent)
}

func (f *Forwarder) Accepted() int64 { return f.accepted.Load() }
func (f *Forwarder) CutOff() int64   { return f.cutOff.Load() }

// Target returns where new clients are forwarded, "" for nowhere.
func (f *Forwarder) Target() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.target
}

// Deadline returns the time, by the clock, until which bytes may flow.
func (f *Forwarder) Deadline() time.Duration { return time.Duration(f.deadline.Load()) }

// InTime reports whether bytes may flow. It reads the deadline before the
// clock, so a pause in between errs on the safe side.
func (f *Forwarder) InTime() bool {
	deadline := f.Deadline()
	return f.opts.Clock() < deadline
}

// Lead makes address the target of new clients and until the deadline of all. It cuts
// first if the target was another one, or if the last deadline has passed: connections
// that should have been cut by then must not come to life again.
func (f *Forwarder) Lead(address string, until time.Duration) {
	if f.Target() != address || !f.InTime() {
		f.Cut()
	}
	now := f.opts.Clock()
	f.mu.Lock()
	defer f.mu.Unlock()
	changed := f.target != address
	if changed {
		f.resetBackendState()
	}
	f.target = address
	f.setDeadline(until, now)
	// Only once the deadline is the new one: who wakes looks at it.
	if changed {
		f.wakeWaiting()
	}
}

// Shorten brings the deadline forward to until, unless it is earlier already.
func (f *Forwarder) Shorten(until time.Duration) {
	now := f.opts.Clock()
	f.mu.Lock()
	defer f.mu.Unlock()
	if until < f.Deadline() {
		f.setDeadline(until, now)
	}
}

// setDeadline sets the deadline and the timer that cuts at it. The caller holds mu.
// setDeadline doesn't read the clock itself, because in the simulator that takes as
// long as the process is stopped.
func (f *Forwarder) setDeadline(until, now time.Duration) {
	f.deadline.Store(int64(until))
	f.disarm()
	f.group.Add(1)
	f.timer = time.AfterFunc(max(until-now, time.Millisecond), f.onDeadline)
}

func (f *Forwarder) disarm() {
	if f.timer != nil && f.timer.Stop() {
		f.group.Done()
	}
}

// onDeadline cuts if the deadline is still the one that the timer was set for. The
// timer runs by another clock than opts.Clock: it may stand still while that one goes
// on, so it is not relied upon, and it may be ahead.
func (f *Forwarder) onDeadline() {
	defer f.group.Done()
	now := f.opts.Clock()
	if !f.cutIfDue(func() bool { return now >= f.Deadline() }) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.setDeadline(f.Deadline(), now)
	}
}

// wakeWaiting makes the clients that wait look again. The caller holds mu.
func (f *Forwarder) wakeWaiting() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// Cut closes every connection and forwards no client; clients that wait for a master go
// on waiting. When Cut returns, no byte of an old connection will be passed on any more,
// and a dial that is under way will come to nothing. Sockets are reset rather than
// closed in order: an acknowledgement that was not sent yet must not reach the client,
// nor a request the old master.
func (f *Forwarder) Cut() {
	f.cutIfDue(func() bool { return true })
}

// cutIfDue cuts if due says so, and reports whether it did.
func (f *Forwarder) cutIfDue(due func() bool) bool {
	f.mu.Lock()
	if !due() {
		f.mu.Unlock()
		return false
	}
	f.epoch.Add(1)
	f.target = ""
	f.resetBackendState()
	f.wakeWaiting()
	pairs := slices.SortedFunc(maps.Keys(f.sessions), func(a, b *session) int { return cmp.Compare(a.number, b.number) })
	f.mu.Unlock()
	// Also those that another cut is closing just now: this one may be the one
	// after which the proxy publishes.
	for _, p := range pairs {
		p.reset()
	}
	return true
}

// Close cuts, refuses the clients that wait, and waits for every goroutine of
// the Forwarder to end. Every Serve must have returned.
func (f *Forwarder) Close() {
	close(f.closing)
	f.Cut()
	f.mu.Lock()
	f.disarm()
	f.deadline.Store(0)
	f.mu.Unlock()
	f.group.Wait()
}

// Serve accepts clients until l is closed; ctx ends just before. Errors of
// accept are waited out: existing connections are worth more than the new ones
// that can't be had.
func (f *Forwarder) Serve(ctx context.Context, l net.Listener) {
	pause := time.Duration(0)
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			if pause == longPause {
				f.opts.Log.Info("connections can be accepted again")
			}
			pause = 0
			f.accepted.Add(1)
			if f.opts.MaxClients > 0 && f.clients.Load() >= int64(f.opts.MaxClients) && !f.makeRoom() {
				// Without waiting for its start-up, which would take a descriptor.
				_, _ = conn.Write(fatalError(tooManyConnections, "stolon-proxy: too many clients for the limit of open files"))
				conn.Close()
				continue
			}
			f.clients.Add(1)
			f.group.Go(func() {
				defer f.clients.Add(-1)
				f.serveClient(conn)
			})
			continue
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		case pause != longPause && 2*pause >= longPause:
			// Not one client that went away while it waited: it lasts.
			f.opts.Log.Warn("cannot accept connections, trying on", zap.Error(err))
		}
		pause = min(max(2*pause, shortPause), longPause)
		mono.Sleep(ctx, pause)
	}
}

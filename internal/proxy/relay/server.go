package relay

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/log"
	"stolon/internal/mono"
)

const (
	// DialTimeout bounds one attempt to connect to a server.
	DialTimeout = 5 * time.Second
	// acceptingTTL is how long a response proves that the server accepts clients, if the server has no open session. No
	// server restarts that quickly.
	acceptingTTL = 20 * time.Millisecond
	// reasonTTL is how long a response proves that the server rejects clients. The next probe has been answered by then,
	// unless it has failed.
	reasonTTL = maxProbeBackoff + DialTimeout
	// receivedResolution is the precision of the times at which data was received. Without it, all event loops would write
	// to the same memory for every packet.
	receivedResolution = time.Millisecond
)

// serverRole is how messages refer to a server.
type serverRole string

// The roles.
const (
	masterRole  serverRole = "the master"
	standbyRole serverRole = "the standby"
)

// serverOptions configure a Server. The callbacks must not block.
type serverOptions struct {
	Address string
	Role    serverRole
	Done    <-chan struct{} // closed when the server is no longer used, which ends its probes
	Probers *sync.WaitGroup // counts the goroutine that probes

	Clock mono.Clock
	Dial  func(ctx context.Context, address string) (net.Conn, error)
	// HoldTimeout is how long clients wait for the server. With 0 they never do.
	HoldTimeout time.Duration

	OnChange       func() // clients that wait should try again
	OnStatusChange func() // the fault may have changed, or a server that refuses connections has sent data
	OnDialError    func()
	Log            *zap.Logger
}

// Server is what is known about one server since clients were routed to it. It is safe for concurrent use,
// and never reads the clock while it holds its mutex.
//
// A server that is starting or shutting down accepts connections but rejects every client (57P03); see
// BackendInitialize in backend_startup.c. A master that waits for its synchronous standbys rejects users through
// pg_hba.conf (protocol.md K10), which a probe can detect. Nothing here affects safety.
type Server struct {
	opts serverOptions

	refuses      atomic.Bool  // the last conclusive dial was refused
	unreachable  atomic.Bool  // the last dial failed
	lastDialed   atomic.Int64 // the mono.Time of the last successful dial; 0 for never
	lastReceived atomic.Int64 // a mono.Time; 0 for never
	lastAnswered atomic.Int64 // a mono.Time; 0 for never
	sessions     atomic.Int64 // the established sessions, whose end would reveal that of the server

	mu sync.Mutex
	// unavailable is the reason why all clients are held.
	unavailable holdReason
	// restricted is the reason why encrypting clients are held. It is set if probes were
	// admitted before the server went down and have been rejected since.
	restricted holdReason

	// probing is true while the goroutine of startProbing runs. There is at most one.
	probing bool
	// probed is true if a probe has got a response, and the server hasn't been down since.
	probed bool
	// probeAdmitted is true if pg_hba.conf has admitted the last probe. A rejection that sets restricted leaves it true,
	// so that the next probe is judged in the same way.
	probeAdmitted bool
	failureLog    log.Throttle // of the probes that have failed

	// acceptance is what the server's responses and failures have last shown. acceptingAt is when it last accepted a
	// client or a probe.
	acceptance  acceptance
	acceptingAt mono.Time
	// upAt is when acceptance last changed from down to accepting, or 0 if it never has.
	upAt mono.Time
	// unanswered is true if the server has accepted a connection without responding in time, and has accepted no client
	// since.
	unanswered bool
}

// acceptance says whether a server accepts clients. Only Server.setAcceptanceLocked changes it. Every transition is
// possible, except that from down to inDoubt.
type acceptance int

const (
	// inDoubt means that nothing is known yet, or that a connection has failed since the server last accepted a client.
	inDoubt acceptance = iota
	// accepting means that the server has accepted a client, and nothing has contradicted that since.
	accepting
	// down means that the server has refused a connection or rejected all clients, and has accepted none since.
	down
)

// A holdReason is a response by which the server has rejected clients. The zero value means that it has not.
//
// While there is a reason, the held clients make no attempts of their own, and wait for a probe to succeed. But the
// probes may keep failing, so a reason expires after reasonTTL. The server is then not known to accept clients either,
// until it has responded again.
type holdReason struct {
	text       string
	observedAt mono.Time
}

// at returns the text, or "" if it has expired by now.
func (r holdReason) at(now mono.Time) string {
	if now.Sub(r.observedAt) >= reasonTTL {
		return ""
	}
	return r.text
}

// newServer returns a Server of which nothing is known.
func newServer(o serverOptions) *Server {
	return &Server{opts: o, failureLog: log.Throttle{Every: failureLogInterval}}
}

// NotAccepting returns the reason for clients of a server that rejects them with the given error message.
func (s *Server) NotAccepting(message string) string {
	return string(s.opts.Role) + " accepts no connections: " + message
}

// NotReachable returns the reason for clients if a dial fails.
func (s *Server) NotReachable() string { return string(s.opts.Role) + " can't be reached" }

// A Fault is why new connections to a server fail. The server is probed as long as it has one.
type Fault string

// The faults. If several apply, the first counts.
const (
	NoFault     Fault = ""
	Refused     Fault = "refused"     // the last conclusive dial was refused
	Unanswered  Fault = "unanswered"  // the server accepted a connection, and has not responded to a startup packet since
	Unreachable Fault = "unreachable" // the last dial has failed for another reason, such as a timeout
)

// Status returns the server's fault, and how long ago it last accepted a connection or sent a byte: 0 if it has done
// neither (protocol.md F1).
func (s *Server) Status() (fault Fault, sinceAlive time.Duration) {
	lastAlive := max(mono.Time(s.lastDialed.Load()), mono.Time(s.lastReceived.Load()))
	if !lastAlive.IsZero() {
		sinceAlive = max(s.opts.Clock.Since(lastAlive), 1)
	}
	return s.Fault(), sinceAlive
}

// Fault returns why new connections to the server fail.
func (s *Server) Fault() Fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faultLocked()
}

func (s *Server) faultLocked() Fault {
	switch {
	case s.refuses.Load():
		return Refused
	case s.unanswered:
		return Unanswered
	case s.unreachable.Load():
		return Unreachable
	}
	return NoFault
}

// LastAnswered returns when the latest request was sent that the server has answered, or 0 for never. A request is any
// data to the server, and its answer any later data from the server on the same session. The result may be too early by
// a millisecond.
func (s *Server) LastAnswered() mono.Time { return mono.Time(s.lastAnswered.Load()) }

// Unavailable returns why the server is known to reject every client at present, or "".
func (s *Server) Unavailable(now mono.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unavailable.at(now)
}

// Healthy reports whether nothing suggests that a new client would fail.
func (s *Server) Healthy() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.healthyLocked()
}

func (s *Server) healthyLocked() bool {
	rejects := s.unavailable.text != "" || s.restricted.text != ""
	return !rejects && s.faultLocked() == NoFault
}

// KnownToAccept reports whether the server is known to accept clients. An open session keeps that
// knowledge valid, because all sessions end when their server does.
func (s *Server) KnownToAccept() bool {
	now := s.opts.Clock()
	s.mu.Lock()
	defer s.mu.Unlock()

	admitsUsers := s.probed && s.restricted.text == ""
	current := s.sessions.Load() > 0 || now.Sub(s.acceptingAt) < acceptingTTL
	return s.acceptance == accepting && admitsUsers && current
}

// CheckAccepting returns why clients should be held, or "" if the server accepts them.
// It probes unless a reason is known that has not expired.
func (s *Server) CheckAccepting(timeout time.Duration) (reason string) {
	now := s.opts.Clock()
	s.mu.Lock()
	reason = cmp.Or(s.unavailable.at(now), s.restricted.at(now))
	s.mu.Unlock()

	if reason != "" {
		return reason
	}
	return s.probe(timeout)
}

// AdmitsProbe reports whether pg_hba.conf admits a probe now, which shows that the server doesn't keep all users out.
func (s *Server) AdmitsProbe(timeout time.Duration) bool {
	if s.CheckAccepting(timeout) != "" {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.probeAdmitted
}

// Dial connects to the server and records the result. Of all errors only a refused connection is
// evidence that the server is down.
func (s *Server) Dial(ctx context.Context) (net.Conn, error) {
	conn, err := s.opts.Dial(ctx, s.opts.Address)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return nil, err // the caller has given up, which says nothing about the server
	}

	failed := err != nil
	if hadFailed := s.unreachable.Swap(failed); hadFailed != failed {
		s.opts.OnStatusChange()
	}
	if err == nil {
		s.lastDialed.Store(int64(s.opts.Clock()))
		if s.refuses.Swap(false) {
			s.opts.OnStatusChange()
		}
		return conn, nil
	}

	refused := errors.Is(err, syscall.ECONNREFUSED)
	s.mu.Lock()
	if refused {
		s.setAcceptanceLocked(down)
	} else {
		s.setAcceptanceLocked(inDoubt)
	}
	s.mu.Unlock()

	s.opts.OnDialError()
	if refused && !s.refuses.Swap(true) {
		s.opts.OnStatusChange()
	}
	s.startProbing()
	return nil, err
}

// setAcceptanceLocked records new evidence. A server that is down stays so until it accepts a client, because any other
// failure says nothing new, and upAt must record when it has come up.
func (s *Server) setAcceptanceLocked(next acceptance) {
	if s.acceptance == down && next == inDoubt {
		return
	}
	s.acceptance = next
	if next == down {
		s.probed = false // the server may come up with a pg_hba.conf that keeps users out
	}
}

// AddSessions adds n, which may be negative, to the number of established sessions.
func (s *Server) AddSessions(n int) { s.sessions.Add(int64(n)) }

// RecordReceived records that data from the server was read just before now. askedAt is when the same session last sent
// data to the server.
func (s *Server) RecordReceived(askedAt, now mono.Time) {
	advance(&s.lastReceived, now)
	advance(&s.lastAnswered, askedAt)
	if s.refuses.Load() {
		s.opts.OnStatusChange() // the server refuses connections, but is alive
	}
}

// advance stores t if it is later than the stored time by at least receivedResolution. The stored time never decreases.
func advance(stored *atomic.Int64, t mono.Time) {
	for old := stored.Load(); t.Sub(mono.Time(old)) >= receivedResolution; old = stored.Load() {
		stored.CompareAndSwap(old, int64(t))
	}
}

// RecordClosed records that the server has closed a connection unexpectedly, so it may have died.
func (s *Server) RecordClosed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setAcceptanceLocked(inDoubt)
}

// RecordSessionLost is like RecordClosed, for an established session. It also probes the server.
func (s *Server) RecordSessionLost() {
	s.RecordClosed()
	s.startProbing()
}

// RecordUnanswered records that the server has not responded to a startup packet in time.
func (s *Server) RecordUnanswered() {
	s.mu.Lock()
	changed := !s.unanswered
	s.unanswered = true
	s.setAcceptanceLocked(inDoubt)
	s.mu.Unlock()

	if changed {
		s.opts.Log.Warn(string(s.opts.Role)+" accepts connections, but does not answer", s.addressField())
		s.opts.OnStatusChange()
		s.startProbing()
	}
}

// RecordUnavailable records that the server rejects all clients with the given error message.
// Clients are then held until a probe succeeds, or the reason expires.
func (s *Server) RecordUnavailable(message string) {
	if s.opts.HoldTimeout == 0 {
		return
	}
	now := s.opts.Clock()
	s.mu.Lock()
	changed := s.unavailable.text == ""
	s.unavailable = holdReason{text: s.NotAccepting(message), observedAt: now}
	s.setAcceptanceLocked(down)
	s.mu.Unlock()

	if changed {
		s.opts.OnChange()
		s.opts.Log.Info(string(s.opts.Role)+" accepts no connections, clients wait",
			s.addressField(), zap.String("why", message))
	}
	s.startProbing()
}

// RecordAccepting records that the server accepts clients. It reports whether the server came up
// less than HoldTimeout ago, in which case users that it rejects may be admitted soon.
func (s *Server) RecordAccepting() (recentlyUp bool) {
	now := s.opts.Clock()
	s.mu.Lock()
	if s.acceptance == down {
		s.upAt = now
	}
	s.setAcceptanceLocked(accepting)
	s.acceptingAt = now
	s.unanswered = false

	recovered := s.unavailable.text != ""
	s.unavailable = holdReason{}
	recentlyUp = !s.upAt.IsZero() && now.Sub(s.upAt) < s.opts.HoldTimeout
	s.mu.Unlock()

	if recovered {
		s.opts.OnChange()
		s.opts.Log.Info(string(s.opts.Role)+" accepts connections again", s.addressField())
	}
	return recentlyUp
}

func (s *Server) addressField() zap.Field { return zap.String("address", s.opts.Address) }

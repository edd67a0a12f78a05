package relay

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"
)

const (
	// loginTime is how long a drain lets a session continue that has just been established. Its login takes several
	// requests, and TLS hides which of them is the last.
	loginTime = 40 * time.Millisecond
	// quietTime is how long a server must have sent nothing for its response to count as complete.
	quietTime = 10 * time.Millisecond
	// lockWaitTime is how long a drain waits before it assumes that a request waits for a lock.
	lockWaitTime = 30 * time.Millisecond
	// A session that was last used more than dormantTime before a drain is dormant, and is reset only after
	// dormantLockWaitTime. Such a session rarely has locks, and if hundreds of them were reset early, the exit of their
	// backends would take the CPUs from the processes that fence.
	dormantTime         = time.Second
	dormantLockWaitTime = cluster.DrainTimeout / 2
	// drainPollInterval is how often a drain inspects the sessions.
	drainPollInterval = 2 * time.Millisecond
)

// drainStage is how far the drain of a target has come. Only Relay.Drain changes it: it goes through the stages in
// their order, and its release returns to notDraining.
type drainStage int32

const (
	notDraining     drainStage = iota
	holdingLogins              // new clients are held
	holdingRequests            // the data of all clients is held too
)

func (t *target) drainStage() drainStage { return drainStage(t.drain.Load()) }

func (t *target) setDrainStage(stage drainStage) { t.drain.Store(int32(stage)) }

// The values of turn.respondedAt that are not times.
const (
	awaited    = math.MaxInt64     // a request has been forwarded since the last response
	delivering = math.MaxInt64 - 1 // the client has not been sent all of the response
)

// turn records which side of a session has sent last. The proxy can't parse a session that uses TLS, so this is all
// that it knows of requests and responses.
type turn struct {
	// respondedAt is the mono.Time at which the server's last data was delivered to the client. While the turn is not
	// complete, it is awaited or delivering. Both are later than any time, so one comparison covers all three cases.
	respondedAt atomic.Int64
	// requestHeld is true while the drain holds data of the client.
	requestHeld atomic.Bool
}

// beginRequest reports whether data of the client may be forwarded.
//
// A drain may begin at the same moment. The drain sets its stage and then reads respondedAt, so this function does the
// reverse. Either the drain sees the request and waits for its response, or the request sees the drain and is held.
func (t *turn) beginRequest(to *target) bool {
	previous := t.respondedAt.Swap(awaited)
	held := to.drainStage() == holdingRequests
	if held {
		t.respondedAt.CompareAndSwap(awaited, previous)
	}
	if t.requestHeld.Load() != held {
		t.requestHeld.Store(held)
	}
	return !held
}

// deliverRequest is like deliver for data of the client, but records the turn, and holds the data during a drain. A
// cancel request is never held, because it ends a query for which the drain waits.
func (s *session) deliverRequest(data []byte, now mono.Time) (rest []byte) {
	f := &s.flows[clientSide]
	isCancelRequest := !f.used && pgwire.IsCancelRequest(data)
	if len(data) == 0 || isCancelRequest {
		return s.deliver(clientSide, data)
	}
	if !s.turn.beginRequest(s.target) {
		f.state = holding
		return data
	}

	s.askedAt.Store(int64(now))
	return s.deliver(clientSide, data)
}

// deliverResponse is like deliver for data of the server, but records the turn.
func (s *session) deliverResponse(data []byte, now mono.Time) (rest []byte) {
	s.turn.respondedAt.Store(delivering)
	rest = s.deliver(serverSide, data)
	if len(rest) == 0 {
		// The client may have sent its next request already, and the turn then stays awaited.
		s.turn.respondedAt.CompareAndSwap(delivering, int64(now))
	}
	return rest
}

// respondedBy reports whether the server has responded to the last request, has sent nothing since the time at, and the
// client's host has acknowledged the response. The session must have been established.
func (s *session) respondedBy(at mono.Time) bool {
	return mono.Time(s.turn.respondedAt.Load()) <= at && !s.sockets[clientSide].unacknowledged()
}

// admitsLogins reports whether a startup packet, or the response to one, may be forwarded.
func (t *target) admitsLogins() bool { return t.drainStage() == notDraining && t.route.MayForward() }

// Drain prepares a planned fence of the master. If a fence interrupted a request, the transaction could commit while
// its client gets an error. So Drain holds new clients, then all requests, and calls drained once the requests that
// were forwarded have their responses. After lockWaitTime it resets the idle sessions, whose transactions may have
// locks.
//
// It returns when ctx ends. The hold lasts until the fence, or until release is called. Calls must not overlap.
func (r *Relay) Drain(ctx context.Context, drained func()) (release func()) {
	r.mu.Lock()
	t := r.masterLocked()
	r.mu.Unlock()
	if t == nil {
		drained()
		<-ctx.Done()
		return func() {}
	}

	t.setDrainStage(holdingLogins)
	if wait := r.opts.Clock.Until(mono.Time(t.lastLogin.Load()).Add(loginTime)); wait > 0 {
		mono.Sleep(ctx, wait)
	}
	t.setDrainStage(holdingRequests)
	r.awaitResponses(ctx, t, sync.OnceFunc(drained))

	return func() {
		t.setDrainStage(notDraining)
		r.wakeSessions()
		r.changed.notify()
	}
}

// awaitResponses polls the target's sessions until ctx ends, and calls drained whenever none awaits a response.
func (r *Relay) awaitResponses(ctx context.Context, t *target, drained func()) {
	var sessions []*session
	for _, member := range t.route.List() {
		if s, ok := member.(*session); ok {
			sessions = append(sessions, s)
		}
	}

	start := r.opts.Clock()
	for ctx.Err() == nil {
		now := r.opts.Clock()
		sessions = slices.DeleteFunc(sessions, func(s *session) bool { return !s.mayRespond() })
		awaitsResponse := func(s *session) bool { return !s.respondedBy(now.Add(-quietTime)) }
		if !slices.ContainsFunc(sessions, awaitsResponse) {
			drained()
		}
		if len(sessions) == 0 {
			<-ctx.Done()
			return
		}

		// A request may be waiting for a lock that an idle session has, also through another proxy. The fence would release
		// that lock, and the request might then commit without a response. So the idle sessions are reset beforehand.
		if now.Sub(start) >= lockWaitTime {
			resetIdle(sessions, start, now)
		}
		mono.Sleep(ctx, drainPollInterval)
	}
}

// resetIdle resets the sessions whose clients have their responses. A response counts as complete after lockWaitTime,
// or when the client has sent its next request.
func resetIdle(sessions []*session, start, now mono.Time) {
	for _, s := range sessions {
		isSparedAsDormant := now.Sub(start) < dormantLockWaitTime && s.respondedBy(start.Add(-dormantTime))
		if isSparedAsDormant {
			continue
		}

		isIdle := s.respondedBy(now.Add(-lockWaitTime)) || (s.turn.requestHeld.Load() && s.respondedBy(now))
		if isIdle {
			s.Reset()
		}
	}
}

// mayRespond reports whether the session is established and its server may still send data.
func (s *session) mayRespond() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == established || s.state == clientFinished
}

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
	// loginTime is how long a new session may continue in a drain. TLS hides the end of its login.
	loginTime = 40 * time.Millisecond
	// quietTime is how long a server must have sent nothing for its response to count as complete.
	quietTime = 10 * time.Millisecond
	// lockWaitTime is how long a drain waits before it assumes that a request waits for a lock.
	lockWaitTime = 30 * time.Millisecond
	// A session that was last used more than dormantTime before a drain is spared for dormantLockWaitTime instead. Such
	// a session rarely has locks, and the exit of hundreds of backends would take the CPUs from the processes that
	// fence.
	dormantTime         = time.Second
	dormantLockWaitTime = cluster.DrainTimeout / 2
	// drainPollInterval is how often a drain inspects the sessions.
	drainPollInterval = 2 * time.Millisecond
)

// drainStage is how far the drain of a target has come.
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

// turn records which side of a session has sent last. That is all that TLS reveals of a request.
type turn struct {
	respondedAt atomic.Int64 // a mono.Time, awaited or delivering
	requestHeld atomic.Bool
}

// beginRequest reports whether data of the client may be forwarded. It records the request before it
// reads the stage, so that a drain misses none.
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

// deliverInTurn is like deliver, but records the turn, and holds a request during a drain. A cancel
// request passes, because it ends a query for which the drain waits.
func (s *session) deliverInTurn(from side, data []byte, now mono.Time) (rest []byte) {
	switch {
	case from == serverSide:
	case len(data) == 0, !s.flows[from].used && pgwire.IsCancelRequest(data):
		return s.deliver(from, data)
	case s.turn.beginRequest(s.target):
		s.askedAt.Store(int64(now))
		return s.deliver(from, data)
	default:
		s.flows[from].state = holding
		return data
	}

	s.turn.respondedAt.Store(delivering)
	if rest = s.deliver(from, data); len(rest) == 0 {
		s.turn.respondedAt.CompareAndSwap(delivering, int64(now)) // unless the next request has come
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

// Drain prepares a fence of the master that leaves no request without its response. It holds new clients, then all
// requests, and calls drained once the forwarded ones have their responses. After lockWaitTime it resets the idle
// sessions, whose transactions may have locks.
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
		if !slices.ContainsFunc(sessions, func(s *session) bool { return !s.respondedBy(now.Add(-quietTime)) }) {
			drained()
		}
		if len(sessions) == 0 {
			<-ctx.Done()
			return
		}

		// A request that waits for a lock, perhaps through another proxy, would get the lock at the fence and might
		// commit.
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
		if now.Sub(start) < dormantLockWaitTime && s.respondedBy(start.Add(-dormantTime)) {
			continue
		}
		if s.respondedBy(now.Add(-lockWaitTime)) || (s.turn.requestHeld.Load() && s.respondedBy(now)) {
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

package relay

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

const (
	// maxHeld bounds the held clients that have sent a startup packet. Each needs a file descriptor.
	maxHeld = 1000
	// maxSilent bounds those that haven't. Such connections are cheap to open, and must not
	// displace real clients.
	maxSilent = 1000
	// maxConnecting bounds the previously held clients that await the master's first response at the
	// same time. A master that has just started would reject most of a thousand.
	maxConnecting = 16

	// minRetryBackoff and maxRetryBackoff bound the delay between a held client's attempts.
	// A change of the target ends the delay.
	minRetryBackoff = 20 * time.Millisecond
	maxRetryBackoff = 320 * time.Millisecond
)

// The reasons that clients see in error messages.
const (
	reasonNoMaster    = "the cluster has no master at present"
	reasonChanging    = "the cluster is changing its master"
	reasonUnreachable = "the master can't be reached"
	reasonExpired     = "this proxy has lost contact with the store and can't tell which server is the master"
	reasonNoLease     = "this proxy can't confirm at present which server is the master"
	reasonStopping    = "this proxy is being stopped"
)

// reasonNotAccepting wraps the error message of a master that rejects clients.
func reasonNotAccepting(message string) string {
	return "the master accepts no connections: " + message
}

// outcome is the result of one attempt to connect a client to the master.
type outcome int

const (
	connected  outcome = iota
	retryLater         // after a backoff
	retryNow
	clientGone // it has disconnected, or was fenced
)

// connect connects the client to the master, or returns nil and the reason to give the client.
//
// While there is no master, or it is unreachable or rejects clients, a client that wants a session
// is held: for up to HoldTimeout, and only until the deadline (doc/protocol.md P8). Whatever it has
// sent after its startup packet stays in its socket.
func (c *pendingClient) connect() (s *session, reason string) {
	defer c.dequeue()

	r := c.relay
	timeout := dialTimeout // the first dial may take longer than HoldTimeout
	backoff := mono.Backoff{Min: minRetryBackoff, Max: maxRetryBackoff}
	for {
		changed := r.changes()
		s, result, reason := c.attemptInTurn(timeout)
		switch {
		case result == connected || result == clientGone:
			return s, reason
		case !r.BeforeDeadline():
			return nil, reasonExpired
		case result == retryNow:
			continue
		case c.wantsNoSession():
			return nil, reason
		case c.holdTimeLeft() > 0 && !c.enqueue():
			return nil, reason + ", and too many clients wait for one already"
		}

		if r.awaitChange(changed, min(backoff.Next(), c.holdTimeLeft())) {
			backoff.Reset()
		}

		timeout = min(dialTimeout, c.holdTimeLeft())
		switch {
		case r.isClosing():
			return nil, reasonStopping
		case timeout <= 0:
			return nil, fmt.Sprintf("%s (waited %s, --hold-timeout)", reason, r.opts.HoldTimeout)
		}
	}
}

// awaitChange reports whether changed is closed before the timeout and before the Relay closes.
func (r *Relay) awaitChange(changed <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	select {
	case <-r.closing:
	case <-changed:
		return true
	case <-timer.C:
	}
	return false
}

// attemptInTurn is attempt, but a client that was held first waits for one of maxConnecting slots.
func (c *pendingClient) attemptInTurn(timeout time.Duration) (*session, outcome, string) {
	if !c.wasHeld {
		return c.attempt(timeout)
	}

	if c.startupReceived() && !c.wantsNoSession() {
		expired := time.NewTimer(c.holdTimeLeft())
		defer expired.Stop()
		select {
		case c.relay.connecting <- struct{}{}:
			c.hasSlot = true
			defer c.releaseSlot()
		case <-c.relay.closing:
			return nil, retryLater, reasonChanging
		case <-expired.C:
			return nil, retryLater, "the master responds too slowly for all waiting clients"
		}
	}

	if c.disconnected() {
		return nil, clientGone, ""
	}
	return c.attempt(timeout)
}

// releaseSlot lets the next held client connect, if this one has a slot. Call it before anything
// that waits for the client, so that a slow one doesn't delay the others.
func (c *pendingClient) releaseSlot() {
	if c.hasSlot {
		c.hasSlot = false
		<-c.relay.connecting
	}
}

// attempt tries once to connect the client to the master. It may wait for data from either.
func (c *pendingClient) attempt(timeout time.Duration) (*session, outcome, string) {
	r := c.relay
	accepting := r.isKnownToAccept()
	if c.wantsEncryption() && !accepting {
		// A rejection would be encrypted, so only a probe can find out.
		if reason := r.checkAccepting(timeout); reason != "" {
			return nil, retryLater, reason
		}
		accepting = true
	}

	s, reason := c.dial(timeout)
	if s == nil {
		return nil, retryLater, reason
	}
	c.dequeue()

	s.serverAccepts = accepting
	if result, reason := s.handshake(c); result != connected {
		r.removeSession(s)
		return nil, result, reason
	}
	return s, connected, ""
}

// dial opens a session with the current target, or returns nil and the reason.
func (c *pendingClient) dial(timeout time.Duration) (s *session, reason string) {
	r := c.relay
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	s, reason = r.newSession(cancel)
	if s == nil {
		return nil, reason
	}
	server, err := r.opts.Dial(ctx, s.target)
	r.recordDial(s.target, err)
	if err == nil && s.attach(c.conn, server) {
		return s, ""
	}

	r.removeSession(s)
	if err == nil {
		return nil, reasonChanging
	}
	r.opts.Log.Debug("cannot reach the master", zap.String("address", s.target), zap.Error(err))
	return nil, reasonUnreachable
}

// queue says against which limit a held client counts.
type queue int

const (
	notQueued   queue = iota
	silentQueue       // Relay.silent, limited by maxSilent
	heldQueue         // Relay.held, limited by maxHeld
)

// enqueue counts the client as held, and reports false if there are too many.
//
// A client that has sent nothing yet is always admitted, if necessary by evicting the one that has
// been silent for longest. A real client sends its startup packet long before it is the oldest.
func (c *pendingClient) enqueue() bool {
	c.readNextPacket()
	want := silentQueue
	if c.startupReceived() {
		want = heldQueue
	}

	r := c.relay
	var evicted *pendingClient
	r.mu.Lock()
	switch {
	case c.queue == want:
	case want == heldQueue && r.held >= maxHeld:
		r.mu.Unlock()
		return false
	case want == heldQueue:
		c.dequeueLocked()
		r.held++
	default:
		if len(r.silent) >= maxSilent {
			evicted = r.silent[max(0, r.oldestSilentLocked())]
			evicted.dequeueLocked()
		}
		r.silent = append(r.silent, c)
	}
	c.queue = want
	r.mu.Unlock()

	if evicted != nil {
		_ = evicted.conn.Close()
	}
	c.wasHeld = true
	return true
}

func (c *pendingClient) dequeue() {
	c.relay.mu.Lock()
	defer c.relay.mu.Unlock()
	c.dequeueLocked()
}

func (c *pendingClient) dequeueLocked() {
	r := c.relay
	switch c.queue {
	case heldQueue:
		r.held--
	case silentQueue:
		r.silent = slices.DeleteFunc(r.silent, func(other *pendingClient) bool { return other == c })
	}
	c.queue = notQueued
}

// oldestSilentLocked returns the index of the first client in r.silent that has still sent nothing, or -1.
func (r *Relay) oldestSilentLocked() int {
	return slices.IndexFunc(r.silent, func(c *pendingClient) bool { return !c.startupReceived() })
}

// evictSilentClient closes the held client that has been silent for longest, and reports whether there was one.
func (r *Relay) evictSilentClient() bool {
	r.mu.Lock()
	i := r.oldestSilentLocked()
	if i < 0 {
		r.mu.Unlock()
		return false
	}
	c := r.silent[i]
	c.dequeueLocked()
	r.mu.Unlock()

	_ = c.conn.Close()
	return true
}

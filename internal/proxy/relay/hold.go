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
	maxHeld          = 1000
	maxHeldPerSource = 900
	// maxSilent bounds the held clients that have sent nothing. Such connections are cheap to open, and must not
	// displace real clients.
	maxSilent = 1000
	// maxConnecting bounds the previously held clients that await the master's first response at the
	// same time. A master that has just started would reject most of a thousand simultaneous clients.
	maxConnecting = 16

	// minRetryBackoff and maxRetryBackoff bound the delay between a held client's attempts.
	// A change of the target ends the delay.
	minRetryBackoff = 20 * time.Millisecond
	maxRetryBackoff = 320 * time.Millisecond
	// leaseWait is how long a client waits for the lease if HoldTimeout is 0.
	leaseWait = time.Second
)

// The reasons that clients see in error messages.
const (
	reasonNoMaster  = "the cluster has no master at present"
	reasonChanging  = "the cluster is changing its master"
	reasonNoStandby = "no standby is reachable and streams within --replica-max-lag"
	reasonExpired   = "this proxy has lost contact with the store and can't tell which server is the master"
	reasonNoLease   = "this proxy can't confirm at present which server is the master"
	reasonStopping  = "this proxy is being stopped"
)

// outcome is the result of one attempt to connect a client to the master.
type outcome int

const (
	connected  outcome = iota // the client has a session
	retryLater                // the client is held, and tries again after a backoff
	retryNow                  // another attempt may succeed at once
	clientGone                // the client has disconnected, or was fenced
)

// connect connects the client to the master, or returns nil and the reason to give the client.
//
// While there is no master, or it is unreachable or rejects clients, a client that wants a session is held: for up to
// HoldTimeout, and only until Relay.Deadline, at which a proxy whose lease has not been renewed disconnects its
// sessions. Whatever the client has sent after its startup packet stays in its socket. After that deadline the proxy
// can't know whether there is a master, so clients get SQLSTATE 57P03 instead of waiting.
//
// If a fence, a closed connection or 57P03 precedes the server's first response, the client is held again, and its
// startup packet is sent again later. Nothing else is ever sent twice, because a statement could then run twice.
func (c *pendingClient) connect() (*session, string) {
	defer c.dequeue()

	r := c.relay
	timeout := DialTimeout // the first dial may take longer than HoldTimeout
	backoff := mono.Backoff{Min: minRetryBackoff, Max: maxRetryBackoff}
	for {
		changed := r.changed.next()
		hadLease := r.HasLease()
		s, result, reason := c.attemptInTurn(timeout)
		switch {
		case result == connected || result == clientGone:
			return s, reason
		case !r.BeforeDeadline():
			return nil, reasonExpired
		case result == retryNow && !c.hasWaitedTooLong():
			continue
		case r.opts.HoldTimeout <= 0 && c.awaitsLease(hadLease, changed):
			r.awaitChange(changed, minRetryBackoff)
			continue
		case c.wantsNoSession():
			return nil, reason
		case c.holdTimeLeft() > 0 && !c.enqueue():
			return nil, reason + ", and too many clients wait for one already"
		}

		if r.awaitChange(changed, min(backoff.Next(), c.holdTimeLeft())) {
			backoff.Reset()
		}

		timeout = min(DialTimeout, c.holdTimeLeft())
		switch {
		case r.isClosing():
			return nil, reasonStopping
		case timeout <= 0:
			return nil, fmt.Sprintf("%s (waited %s, --hold-timeout)", reason, r.opts.HoldTimeout)
		}
	}
}

// awaitsLease reports whether a client tries again although holding is turned off, because the lease is missing or may
// have been renewed during the attempt. Each new generation of the route ends the lease for a moment (protocol.md L3),
// even if it only enables another proxy, and clients must not fail for that.
//
// hadLease and changed are from before the attempt. A renewal closes changed only after it has taken effect, so the
// lease is checked as well.
func (c *pendingClient) awaitsLease(hadLease bool, changed <-chan struct{}) bool {
	r := c.relay
	if r.Target() == "" || c.holdTimeLeft() < -leaseWait {
		return false
	}
	if !hadLease || !r.HasLease() {
		return true
	}
	select {
	case <-changed:
		return true
	default:
		return false
	}
}

// hasWaitedTooLong reports whether the client has exceeded HoldTimeout by the time of one dial. Attempts that follow
// each other without a delay are allowed until then, so that a client gets them even if holding is turned off.
func (c *pendingClient) hasWaitedTooLong() bool {
	return c.holdTimeLeft() < -DialTimeout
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

// attemptInTurn is like attempt, but a client that was held first waits for one of maxConnecting slots.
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
// that waits for the client, so that a slow client doesn't delay the others.
func (c *pendingClient) releaseSlot() {
	if c.hasSlot {
		c.hasSlot = false
		<-c.relay.connecting
	}
}

// attempt tries once to connect the client to a server. It may wait for data from the client or the server.
func (c *pendingClient) attempt(timeout time.Duration) (*session, outcome, string) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s, result, reason := c.relay.newSession(c, cancel)
	if s == nil {
		return nil, result, reason
	}

	result = retryLater
	if reason = c.dial(ctx, s, timeout); reason == "" {
		c.dequeue()
		result, reason = s.handshake(c)
	}
	if result == connected {
		return s, connected, ""
	}

	s.close()
	standbyHasFailed := result == retryLater && s.target.role == standbyRole && !s.target.server.Healthy()
	if standbyHasFailed {
		return nil, retryNow, reason // the next attempt chooses another standby
	}
	return nil, result, reason
}

// dial connects the session to its server and attaches the client, or returns the reason why it can't.
func (c *pendingClient) dial(ctx context.Context, s *session, timeout time.Duration) (reason string) {
	server := s.target.server
	if s.target.role == standbyRole {
		timeout = min(timeout, standbyDialTimeout)
	}

	c.response = nil
	c.serverAccepts = server.KnownToAccept()
	mayBeHeld := c.relay.opts.HoldTimeout > 0
	if c.wantsEncryption() && !c.serverAccepts && mayBeHeld {
		// The proxy could not read an encrypted rejection, and so could not hold the client for it. Only a probe can show
		// beforehand whether the server accepts clients.
		if reason := server.CheckAccepting(timeout); reason != "" {
			return reason
		}
		c.serverAccepts = true
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := server.Dial(ctx)
	if err != nil {
		c.relay.opts.Log.Debug("cannot reach the server", zap.String("address", s.target.route.Address), zap.Error(err))
		return server.NotReachable()
	}
	if !s.attach(c.conn, conn) {
		return reasonChanging
	}
	c.server = conn
	return ""
}

// queue says against which limit a held client counts.
type queue int

const (
	notQueued   queue = iota
	silentQueue       // Relay.silent, limited by maxSilent
	heldQueue         // Relay.held, limited by maxHeld
)

// enqueue counts the client as held, and reports false if there are too many.
func (c *pendingClient) enqueue() bool {
	c.readNextPacket()
	c.recordTLSRequest()
	if !c.startupReceived() {
		c.joinSilentQueue()
	} else if !c.joinHeldQueue() {
		return false
	}
	c.wasHeld = true
	return true
}

// joinHeldQueue counts a client that has sent its startup packet, and reports false if a limit is reached.
func (c *pendingClient) joinHeldQueue() bool {
	r := c.relay
	r.mu.Lock()
	defer r.mu.Unlock()

	if c.queue == heldQueue {
		return true
	}
	if r.held >= maxHeld || !r.heldSources.Add(c.source, maxHeldPerSource) {
		return false
	}
	c.dequeueLocked()
	r.held++
	c.queue = heldQueue
	return true
}

// joinSilentQueue counts a client that has sent nothing yet. If the queue is full, its oldest client leaves it, and is
// disconnected if it is still silent. In a storm of logins most have sent their packets since they joined. They count
// against maxHeld after their next attempt.
func (c *pendingClient) joinSilentQueue() {
	r := c.relay
	r.mu.Lock()
	if c.queue == silentQueue {
		r.mu.Unlock()
		return
	}

	var evicted *pendingClient
	if len(r.silent) >= maxSilent {
		oldest := r.silent[0]
		if !oldest.startupReceived() {
			evicted = oldest
		}
		oldest.dequeueLocked()
	}
	r.silent = append(r.silent, c)
	c.queue = silentQueue
	r.mu.Unlock()

	if evicted != nil {
		_ = evicted.conn.Close()
	}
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
		r.heldSources.Remove(c.source)
	case silentQueue:
		r.silent = slices.DeleteFunc(r.silent, func(other *pendingClient) bool { return other == c })
	}
	c.queue = notQueued
}

// evictSilentClient closes the eligible held client that has been silent for longest, and frees its slot.
// It reports whether there was one.
func (r *Relay) evictSilentClient(eligible func(*pendingClient) bool) bool {
	r.mu.Lock()
	i := slices.IndexFunc(r.silent, func(c *pendingClient) bool { return eligible(c) && !c.startupReceived() })
	if i < 0 {
		r.mu.Unlock()
		return false
	}
	c := r.silent[i]
	c.dequeueLocked()
	r.mu.Unlock()

	_ = c.conn.Close()
	c.releaseAdmission()
	return true
}

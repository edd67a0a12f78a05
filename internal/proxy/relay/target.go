package relay

import (
	"cmp"
	"context"
	"errors"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
)

const (
	// refusedProbeInterval separates the probes of a target that refuses connections.
	refusedProbeInterval = 250 * time.Millisecond
	// maxProbeBackoff bounds the delay between the probes of a target that accepts connections but
	// rejects clients. A probe occupies only one of the server's processes.
	maxProbeBackoff = 100 * time.Millisecond
	// responseTimeout is how long a server may take to respond to a startup packet before it is
	// reported as unresponsive.
	responseTimeout = 5 * time.Second
	// acceptingTTL is how long a response proves that the server accepts clients, if no session with
	// it is open. No server restarts that quickly.
	acceptingTTL = 20 * time.Millisecond
)

// targetHealth is what is known about whether the target accepts clients.
//
// A server that is starting or shutting down accepts connections but rejects every client (57P03).
// A master that waits for its synchronous standbys rejects users through pg_hba.conf
// (doc/protocol.md K10), which a probe can detect.
type targetHealth struct {
	// unavailable is the reason why all clients are held, or "".
	unavailable string
	// restricted is the reason why encrypting clients are held, or "". It is set if probes were
	// admitted before the server went down and have been rejected since.
	restricted string

	probed        bool // a probe got a response, and the server hasn't been down since
	probeAdmitted bool

	accepting    bool // it accepted a client, and nothing has contradicted that since
	acceptingAt  mono.Time
	unresponsive bool // it accepted a connection but didn't respond within responseTimeout

	down bool      // it refused or rejected everybody, and hasn't been seen to accept since
	upAt mono.Time // when it was first seen to accept after being down; 0 for never

	// active counts the established sessions, whose end would reveal that of the server. Those of
	// a previous target count until they are closed.
	active int
}

func (h *targetHealth) setDown() {
	h.down = true
	h.accepting = false
	h.probed = false
}

// TargetStatus reports whether the target refuses connections, and how long ago it last accepted a
// connection or sent a byte: 0 if it has done neither since it became the target (doc/protocol.md P9).
func (r *Relay) TargetStatus() (refuses bool, sinceAlive time.Duration) {
	lastAlive := mono.Time(r.lastAlive.Load())
	now := r.opts.Clock()
	if !lastAlive.IsZero() {
		sinceAlive = max(now.Sub(lastAlive), 1)
	}
	return r.refusesConnections.Load(), sinceAlive
}

// Unresponsive reports whether the target accepts connections but doesn't respond to startup packets.
func (r *Relay) Unresponsive() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.health.unresponsive
}

// resetHealthLocked forgets what is known about the target.
func (r *Relay) resetHealthLocked() {
	r.refusesConnections.Store(false)
	r.lastAlive.Store(0)
	r.health = targetHealth{active: r.health.active}
}

func (r *Relay) addActive(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.health.active += n
}

// isKnownToAccept reports whether the target is known to accept clients. An open session keeps that
// knowledge valid, because all sessions end when their server does.
func (r *Relay) isKnownToAccept() bool {
	now := r.opts.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()

	h := r.health
	admitsUsers := h.probed && h.restricted == ""
	current := h.active > 0 || now.Sub(h.acceptingAt) < acceptingTTL
	return h.accepting && admitsUsers && current
}

// checkAccepting returns why clients should be held, or "" if the target accepts them.
// It probes unless a reason is known already.
func (r *Relay) checkAccepting(timeout time.Duration) (reason string) {
	r.mu.Lock()
	reason = cmp.Or(r.health.unavailable, r.health.restricted)
	r.mu.Unlock()

	if reason != "" {
		return reason
	}
	return r.probe(timeout)
}

// invalidateAccepting records that the target may have stopped accepting clients.
func (r *Relay) invalidateAccepting(target string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.target == target {
		r.health.accepting = false
	}
}

// recordUnresponsive records that the target has not responded to a startup packet within responseTimeout.
func (r *Relay) recordUnresponsive(target string) {
	r.mu.Lock()
	changed := r.target == target && !r.health.unresponsive
	if changed {
		r.health.unresponsive = true
		r.health.accepting = false
	}
	r.mu.Unlock()

	if changed {
		r.opts.Log.Warn("the master accepts connections, but does not answer", zap.String("address", target))
		r.opts.OnStatusChange()
		r.startProbing()
	}
}

// recordUnavailable records that the target rejects all clients with the given error message.
// Clients are then held until a probe succeeds.
func (r *Relay) recordUnavailable(target, message string) {
	r.mu.Lock()
	if r.target != target || r.opts.HoldTimeout == 0 {
		r.mu.Unlock()
		return
	}
	changed := r.health.unavailable == ""
	r.health.unavailable = reasonNotAccepting(message)
	r.health.setDown()
	if changed {
		r.broadcastLocked()
	}
	r.mu.Unlock()

	if changed {
		r.opts.Log.Info("the master accepts no connections, clients wait",
			zap.String("address", target), zap.String("why", message))
	}
	r.startProbing()
}

// recordAccepting records that the target accepts clients. It reports whether the target came up
// less than HoldTimeout ago, in which case users that it rejects may be admitted soon.
func (r *Relay) recordAccepting(target string) (recentlyUp bool) {
	now := r.opts.Clock()
	r.mu.Lock()
	if r.target != target {
		r.mu.Unlock()
		return false
	}

	h := &r.health
	if h.down {
		h.down = false
		h.upAt = now
	}
	h.accepting = true
	h.acceptingAt = now
	h.unresponsive = false

	recovered := h.unavailable != ""
	if recovered {
		h.unavailable = ""
		r.broadcastLocked()
	}
	recentlyUp = !h.upAt.IsZero() && now.Sub(h.upAt) < r.opts.HoldTimeout
	r.mu.Unlock()

	if recovered {
		r.opts.Log.Info("the master accepts connections again", zap.String("address", target))
	}
	return recentlyUp
}

// recordProbe records whether pg_hba.conf admitted a probe. It returns why encrypting clients
// should be held, or "".
func (r *Relay) recordProbe(target string, admitted bool, message string) (reason string) {
	recentlyUp := r.recordAccepting(target)
	r.mu.Lock()
	if r.target != target {
		r.mu.Unlock()
		return reasonChanging
	}

	h := &r.health
	h.probed = true
	if !admitted && recentlyUp && h.probeAdmitted {
		reason = reasonNotAccepting(message)
	} else {
		h.probeAdmitted = admitted
	}
	changed := (reason == "") != (h.restricted == "")
	h.restricted = reason
	if changed {
		r.broadcastLocked()
	}
	r.mu.Unlock()

	if reason != "" {
		r.startProbing()
	}
	return reason
}

// recordAlive records that the master has just sent data. If it also refuses connections, the
// sentinels must learn that it is alive.
func (r *Relay) recordAlive() {
	r.lastAlive.Store(int64(r.opts.Clock()))
	if r.refusesConnections.Load() {
		r.opts.OnStatusChange()
	}
}

// recordDial records the result of a dial. Of all errors only a refused connection is evidence
// that the target is down.
func (r *Relay) recordDial(target string, err error) {
	refused := errors.Is(err, syscall.ECONNREFUSED)
	if err != nil {
		r.invalidateAccepting(target)
		r.opts.OnDialError()
		if !refused {
			return
		}
	}

	now := r.opts.Clock()
	r.mu.Lock()
	if r.target != target {
		r.mu.Unlock()
		return
	}
	changed := r.refusesConnections.Swap(refused) != refused
	if refused {
		r.health.setDown()
	} else {
		r.lastAlive.Store(int64(now))
	}
	r.mu.Unlock()

	if changed {
		r.opts.OnStatusChange()
		if refused {
			r.startProbing()
		}
	}
}

// startProbing starts the prober, unless it is running. It probes at least once, and then until
// the target is healthy.
func (r *Relay) startProbing() {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.probing || r.target == "" {
		return
	}
	r.probing = true
	r.group.Go(func() {
		backoff := mono.Backoff{Min: minRetryBackoff, Max: maxProbeBackoff}
		for {
			changed := r.changes()
			r.probe(dialTimeout)
			again, refuses := r.continueProbing()
			if !again {
				return
			}

			delay := backoff.Next()
			if refuses {
				delay = refusedProbeInterval
			}
			if r.awaitChange(changed, delay) {
				backoff.Reset()
			}
		}
	})
}

// continueProbing reports whether another probe is needed, and whether the target refuses
// connections. If none is needed, it marks the prober as stopped.
func (r *Relay) continueProbing() (again, refuses bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	refuses = r.refusesConnections.Load()
	rejects := r.health.unavailable != "" || r.health.restricted != ""
	unhealthy := refuses || rejects || r.health.unresponsive
	r.probing = unhealthy && r.target != "" && !r.isClosing()
	return r.probing, refuses
}

// probe sends the target a startup packet and records the response. It returns why clients
// should be held, or "".
func (r *Relay) probe(timeout time.Duration) (reason string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	target, changed := r.Target(), r.changes()
	if target == "" || r.isClosing() {
		return reasonNoMaster
	}
	finished := make(chan struct{})
	defer close(finished)
	go func() { // a probe that hangs must not outlive its target
		select {
		case <-changed:
		case <-r.closing:
		case <-finished:
		}
		cancel()
	}()

	conn, err := r.opts.Dial(ctx, target)
	r.recordDial(target, err)
	if err != nil {
		return reasonUnreachable
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	if _, err := conn.Write(startupPacket(conf.Prober, conf.Prober)); err != nil {
		return reasonUnreachable
	}
	data, _ := readResponse(conn) // an error leaves the response incomplete
	if requestsCleartextPassword(conn, data) {
		// This is how the keeper's pg_hba.conf signals the restriction to probes; see conf.Prober.
		return r.recordProbe(target, false, "users are not admitted until the synchronous standbys have caught up")
	}

	switch response, message := classifyResponse(data); response {
	case responseUnavailable:
		r.recordUnavailable(target, message)
		return reasonNotAccepting(message)
	case responseRegular, responseRejected, responseTooManyClients:
		return r.recordProbe(target, response != responseRejected, message)
	}
	return reasonUnreachable
}

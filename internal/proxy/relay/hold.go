package relay

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
)

const (
	// maxHeld bounds the clients that wait, each of which costs a descriptor, and
	// maxSilent those of them that have said nothing yet: such connections cost
	// their maker nothing, and must not take the places of the others.
	maxHeld, maxSilent = 1000, 1000
	// maxConnecting is how many of the clients that have waited are connected at a time,
	// each until the master has given its first answer. A master that has just started
	// would refuse most of a thousand.
	maxConnecting = 16
	// firstRetry and lastRetry bound the pause before a master that could not
	// be reached is dialled again. A change of the route ends it.
	firstRetry, lastRetry = 20 * time.Millisecond, 320 * time.Millisecond

	noMaster    = "the cluster has no master at present"
	changing    = "the cluster is changing its master"
	unreachable = "the master can't be reached"
)

// connectClient connects a client with the master. While there is no master, or it
// can't be reached or accepts no clients, a client that wants a session waits, up to
// HoldTimeout and only while the deadline has not passed (doc/protocol.md P8). What it has sent after its start-up packet stays in its socket, and it is
// connected only to the present target. When there is nothing to wait for any more,
// connectClient returns nil and what to tell the client.
func (f *Forwarder) connectClient(c *pendingClient) (p *session, why string) {
	defer c.release()
	limit := dialTimeout // the first time a dial may outlast the hold
	for pause := firstRetry; ; pause = min(2*pause, lastRetry) {
		changed := f.routeChange()
		p, out, why := f.tryWhenAllowed(c, limit)
		switch {
		case out == connected || out == gone:
			return p, why
		case !f.InTime():
			return nil, "this proxy has lost contact with the store and can't tell which server is the master"
		case out == atOnce:
			continue
		case c.wantsNoSession():
			return nil, why
		case c.timeLeft() > 0 && !c.startWaiting():
			return nil, why + ", and too many clients wait for one already"
		}
		retry := time.NewTimer(min(pause, c.timeLeft()))
		select {
		case <-f.closing:
		case <-changed:
			pause = firstRetry
		case <-retry.C:
		}
		retry.Stop()
		limit = min(dialTimeout, c.timeLeft())
		switch {
		case f.closed():
			return nil, "this proxy is being stopped"
		case limit <= 0:
			return nil, fmt.Sprintf("%s (waited %s, --hold-timeout)", why, f.opts.HoldTimeout)
		}
	}
}

// tryWhenAllowed is tryMaster for a client that may have waited with many others: only
// maxConnecting of these are connected at a time.
func (f *Forwarder) tryWhenAllowed(c *pendingClient, limit time.Duration) (*session, outcome, string) {
	if !c.waited {
		return f.tryMaster(c, limit)
	}
	if c.hasSpoken() && !c.wantsNoSession() {
		over := time.NewTimer(c.timeLeft())
		defer over.Stop()
		select {
		case f.turns <- struct{}{}:
			c.inTurn = true
			defer c.endTurn()
		case <-f.closing:
			return nil, later, changing
		case <-over.C:
			return nil, later, "the master answers too slowly for all that wait"
		}
	}
	if c.hasLeft() {
		return nil, gone, ""
	}
	return f.tryMaster(c, limit)
}

// endTurn lets the next waiting client be connected, if this one has taken a turn. It is
// called before anything that waits for the client: a slow one must not delay the
// others.
func (c *pendingClient) endTurn() {
	if c.inTurn {
		c.inTurn = false
		<-c.f.turns
	}
}

// tryMaster makes one attempt to connect the client with the master. It may wait for
// data from either of them.
func (f *Forwarder) tryMaster(c *pendingClient, limit time.Duration) (*session, outcome, string) {
	sure := f.isKnownToAccept()
	if c.isEncrypted() && !sure {
		why := ""
		if sure, why = f.probeAcceptance(limit); !sure {
			return nil, later, why
		}
	}
	p, why := f.dialMaster(limit, c)
	if p == nil {
		return nil, later, why
	}
	c.release()
	p.serverAccepts = sure
	out, why := p.passStartup(c)
	if out != connected {
		f.removeSession(p)
		return nil, out, why
	}
	return p, connected, ""
}

// dialMaster connects the client with the master. If there is none it returns why.
func (f *Forwarder) dialMaster(limit time.Duration, c *pendingClient) (p *session, why string) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	p, why = f.newSession(cancel)
	if p == nil {
		return nil, why
	}
	server, err := f.opts.Dial(ctx, p.target)
	f.noteDial(p.target, err)
	if err == nil && p.join(c.conn, server) {
		return p, ""
	}
	f.removeSession(p)
	if err == nil {
		return nil, changing
	}
	f.opts.Log.Debug("cannot reach the master", zap.String("address", p.target), zap.Error(err))
	return nil, unreachable
}

// routeChange returns a channel that is closed when the route changes, or what is known
// of its target.
func (f *Forwarder) routeChange() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// A place is where a client counts that waits for a master.
type place int

const (
	nowhere place = iota
	amongSilent
	amongHeld
)

// startWaiting counts the client among those that wait, if there is room: among the
// silent ones until it has sent something. If these are too many, the client that has
// been silent for longest makes room: one that is about to speak does so long before
// that.
func (c *pendingClient) startWaiting() bool {
	if c.start == nil {
		c.readNextPacket()
	}
	f, spoken := c.f, c.hasSpoken()
	var evicted *pendingClient
	f.mu.Lock()
	ok := true
	switch {
	case spoken && c.place == amongHeld, !spoken && c.place == amongSilent:
	case spoken && f.waiting >= maxHeld:
		ok = false
	case spoken:
		c.leavePlace()
		f.waiting++
		c.place = amongHeld
	default:
		if len(f.silent) >= maxSilent {
			evicted = f.silent[max(0, f.longestSilent())]
			evicted.leavePlace()
		}
		f.silent = append(f.silent, c)
		c.place = amongSilent
	}
	f.mu.Unlock()
	if evicted != nil {
		evicted.conn.Close()
	}
	c.waited = c.waited || ok
	return ok
}

// longestSilent returns the index in silent of the client that has been silent for
// longest, -1 if all have spoken meanwhile. The caller holds mu.
func (f *Forwarder) longestSilent() int {
	return slices.IndexFunc(f.silent, func(c *pendingClient) bool { return !c.hasSpoken() })
}

// makeRoom closes the client that has waited in silence for longest, if there is one.
func (f *Forwarder) makeRoom() bool {
	f.mu.Lock()
	n := f.longestSilent()
	if n < 0 {
		f.mu.Unlock()
		return false
	}
	c := f.silent[n]
	c.leavePlace()
	f.mu.Unlock()
	c.conn.Close()
	return true
}

func (c *pendingClient) release() {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	c.leavePlace()
}

// leavePlace ends the client's wait. The caller holds mu of the Forwarder.
func (c *pendingClient) leavePlace() {
	switch c.place {
	case amongHeld:
		c.f.waiting--
	case amongSilent:
		c.f.silent = slices.DeleteFunc(c.f.silent, func(other *pendingClient) bool { return other == c })
	}
	c.place = nowhere
}

func (f *Forwarder) closed() bool {
	select {
	case <-f.closing:
		return true
	default:
		return false
	}
}

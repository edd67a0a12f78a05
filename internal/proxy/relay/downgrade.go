package relay

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"stolon/internal/postgresql/pgwire"
)

// A client that merely prefers TLS may take an unanswered request for a server without TLS. pgJDBC does so after 5 s,
// and connects again in clear text. The proxy doesn't terminate TLS, so it can't answer while it has no master.
// Instead it refuses that second connection, which it recognizes by its source and its time.
const (
	// minTLSWait is how long a request must have been unanswered. A server that works answers sooner.
	minTLSWait = 500 * time.Millisecond
	// fallbackTime is how soon the second connection must follow the end of the first.
	fallbackTime = time.Second

	reasonDowngrade = "a client at this address has just stopped waiting for TLS while there was no master, " +
		"so this connection in clear text may be its fallback; connect again"
)

// A tlsRequest is a client's request for encryption that no server has answered.
type tlsRequest struct {
	conn  net.Conn
	since time.Time
}

// tlsRequests has the requests that are unanswered, or were abandoned within fallbackTime. Its zero value is empty.
type tlsRequests struct {
	mu       sync.Mutex
	bySource map[netip.Addr][]*tlsRequest
}

func (t *tlsRequests) add(source netip.Addr, r *tlsRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bySource == nil {
		t.bySource = map[netip.Addr][]*tlsRequest{}
	}
	t.bySource[source] = append(t.bySource[source], r)
}

// remove reports whether the request was still there.
func (t *tlsRequests) remove(source netip.Addr, r *tlsRequest) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.bySource[source], r)
	if i < 0 {
		return false
	}
	if t.bySource[source] = slices.Delete(t.bySource[source], i, i+1); len(t.bySource[source]) == 0 {
		delete(t.bySource, source)
	}
	return true
}

// abandoned returns a request of the source whose client has given up, or nil.
func (t *tlsRequests) abandoned(source netip.Addr) *tlsRequest {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.bySource[source] {
		if time.Since(r.since) >= minTLSWait && peerClosed(r.conn) {
			return r
		}
	}
	return nil
}

// recordTLSRequest does nothing unless the client's packet asks for encryption, and is not recorded yet.
func (c *pendingClient) recordTLSRequest() {
	if c.tlsRequest == nil && c.wantsEncryption() {
		c.tlsRequest = &tlsRequest{conn: c.conn, since: c.startup.finishedAt}
		c.relay.tlsRequests.add(c.source, c.tlsRequest)
	}
}

// endTLSRequest forgets the client's request: at once if it gets an answer, and otherwise after fallbackTime.
func (c *pendingClient) endTLSRequest(isAnswered bool) {
	r, requests, source := c.tlsRequest, &c.relay.tlsRequests, c.source
	c.tlsRequest = nil
	switch {
	case r == nil:
	case isAnswered || time.Since(r.since) < minTLSWait:
		requests.remove(source, r)
	default:
		time.AfterFunc(fallbackTime, func() { requests.remove(source, r) })
	}
}

// isFallback reports whether the client seems to repeat an abandoned request in clear text. Each such request refuses
// at most one client. Only if there is one, it waits for the client's first packet.
func (c *pendingClient) isFallback() bool {
	requests := &c.relay.tlsRequests
	if requests.abandoned(c.source) == nil {
		return false
	}

	c.readNextPacket()
	select {
	case <-c.startup.done:
	case <-time.After(fallbackTime):
		return false
	}
	if pgwire.ClassifyPacket(c.startup.data) != pgwire.PlainStartup {
		return false
	}
	for r := requests.abandoned(c.source); r != nil; r = requests.abandoned(c.source) {
		if requests.remove(c.source, r) { // otherwise it has accounted for another client
			return true
		}
	}
	return false
}

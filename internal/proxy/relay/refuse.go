package relay

import "time"

// refusal bounds what a client may take to hear that it is refused. Health
// checks and port scanners never ask.
const refusal = time.Second

// refuse tells a client that it can't be served, as PostgreSQL would, and closes its
// connection. A client that doesn't speak the protocol is only disconnected, and so is
// a request to cancel a query, which PostgreSQL never answers.
func (c *pendingClient) refuse(why string) {
	defer c.conn.Close()
	timer := time.AfterFunc(refusal, func() { c.conn.Close() })
	defer timer.Stop()
	// At most one request for each kind of encryption comes before the start-up
	// packet; both are answered "no".
	for range 3 {
		if c.start == nil {
			c.readNextPacket()
		}
		<-c.start.done
		switch packetKind(c.start.b) {
		case plainStartup:
			// A client that has gone misses nothing.
			_, _ = c.conn.Write(fatalError(cannotConnectNow, "stolon-proxy: "+why))
			return
		case encryptionRequest:
			if _, err := c.conn.Write([]byte{'N'}); err != nil {
				return
			}
			c.start = nil
		default:
			return
		}
	}
}

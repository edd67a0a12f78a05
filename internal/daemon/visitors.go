package daemon

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
)

// mostVisitors bounds the connections to the metrics port, each of which costs a
// descriptor that a proxy's clients or the store may need.
const mostVisitors = 32

// visitors are the connections to an HTTP server. When there are too many the
// oldest one makes room, an idle one first, so that no visitor can keep others out.
type visitors struct {
	mu   sync.Mutex
	here []visitor // oldest first
}

type visitor struct {
	conn net.Conn
	busy bool // it is being answered
}

// note keeps count of the connections; it is meant for http.Server.ConnState.
func (v *visitors) note(conn net.Conn, s http.ConnState) {
	v.mu.Lock()
	defer v.mu.Unlock()
	i := slices.IndexFunc(v.here, func(o visitor) bool { return o.conn == conn })
	switch {
	case s == http.StateNew:
		if len(v.here) >= mostVisitors {
			oldest := max(0, slices.IndexFunc(v.here, func(o visitor) bool { return !o.busy }))
			abort(v.here[oldest].conn)
			v.here = slices.Delete(v.here, oldest, oldest+1)
		}
		v.here = append(v.here, visitor{conn: conn})
	case i < 0: // it had to make room
	case s == http.StateClosed || s == http.StateHijacked:
		v.here = slices.Delete(v.here, i, i+1)
	default:
		v.here[i].busy = s == http.StateActive
	}
}

// abort closes conn without TLS's closing alert, which would wait for a peer that doesn't read.
func abort(conn net.Conn) {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	conn.Close()
}

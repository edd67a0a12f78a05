package etcd

import (
	"context"
	"net"
	"sync/atomic"
)

// trackedConn remembers the connection to one endpoint. gRPC opens it and offers no way
// to close it.
type trackedConn struct{ conn atomic.Pointer[net.TCPConn] }

// dial opens the connection; it is meant for grpc.WithContextDialer.
func (l *trackedConn) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if tcp, ok := conn.(*net.TCPConn); ok {
		l.conn.Store(tcp)
	}
	return conn, err
}

// received reports how many bytes had arrived on a connection at some moment.
type received struct {
	conn  *net.TCPConn
	bytes uint64
}

func (l *trackedConn) received() received {
	h := received{conn: l.conn.Load()}
	if h.conn == nil {
		return h
	}
	raw, err := h.conn.SyscallConn()
	if err != nil {
		return h
	}
	_ = raw.Control(func(fd uintptr) { // not of a closed connection
		h.bytes = bytesReceived(fd)
	})
	return h
}

// closeIfSilent closes the connection if nothing has arrived on it since then. A living
// server acknowledges each request at least, so one that is merely slow is left alone.
func (l *trackedConn) closeIfSilent(since received) {
	now := l.received()
	if now.conn == nil || now.bytes > since.bytes || now.conn != since.conn && now.bytes > 0 {
		return
	}
	now.conn.Close() // gRPC notices, and makes another when it needs one
}

package etcd

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
	"time"

	"stolon/internal/store/kv"
)

// trackedConn holds the current connection to one endpoint, because gRPC offers no way to close it.
type trackedConn struct {
	conn atomic.Pointer[net.TCPConn]
	// latency is the time.Duration that the last answered request took. After a connection was closed as silent, latency
	// is the whole timeout, so that the next connection is kept if the round trip has merely grown.
	latency atomic.Int64
}

// dial is the argument of grpc.WithContextDialer.
func (t *trackedConn) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if tcp, ok := conn.(*net.TCPConn); ok {
		t.conn.Store(tcp)
	}
	return conn, err
}

// traffic is the number of bytes that a connection had received at some moment.
type traffic struct {
	conn  *net.TCPConn // nil if there is none
	bytes uint64
}

func (t *trackedConn) received() traffic {
	conn := t.conn.Load()
	if conn == nil {
		return traffic{}
	}

	counted := traffic{conn: conn}
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { counted.bytes = bytesReceived(fd) }) // fails for a closed connection
	}
	return counted
}

// supervise watches the connection during one request. The caller calls the returned function at the end of the
// request. If the connection is silent before that, for a quarter of the timeout and for twice its latency, supervise
// closes it. An attempt that was sent and then abandoned for a later one is supervised too, because the server may have
// acknowledged that attempt just before the connection died.
func (t *trackedConn) supervise(timeout time.Duration) (end func(answered bool)) {
	began, before := time.Now(), t.received()
	latency := cmp.Or(time.Duration(t.latency.Load()), timeout) // before the first answer it may be that long
	timer := time.AfterFunc(max(timeout/4, 2*latency), func() {
		if t.closeIfSilent(before) {
			t.latency.Store(int64(timeout))
		}
	})
	return func(answered bool) {
		if answered || time.Since(began) < kv.HedgeDelay {
			timer.Stop()
		}
		if answered {
			t.latency.Store(int64(time.Since(began)))
		}
	}
}

// closeIfSilent closes the connection if it has received nothing since before. A live server at least acknowledges each
// request, so the connection to one that is merely slow stays open.
func (t *trackedConn) closeIfSilent(before traffic) (closed bool) {
	now := t.received()
	if now != before || now.bytes == 0 { // gRPC has its own timeout for a connection that is not yet established
		return false
	}
	return now.conn.Close() == nil // gRPC reconnects when it needs to
}

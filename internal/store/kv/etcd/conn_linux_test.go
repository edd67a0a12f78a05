package etcd

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"stolon/internal/store/kv"
)

// If a connection dies just after it has acknowledged a request, only the repetitions can notice that, and each of them
// is abandoned for a later one.
func TestAbandonedAttemptClosesASilentConnection(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(err)
	defer l.Close()
	var tracked trackedConn
	client, err := tracked.dial(t.Context(), l.Addr().String())
	must(err)
	defer client.Close()
	server, err := l.Accept()
	must(err)
	defer server.Close()

	_, err = server.Write([]byte{0})
	must(err)
	_, err = client.Read(make([]byte, 1))
	must(err)
	tracked.latency.Store(int64(time.Millisecond))

	end := tracked.supervise(10 * kv.HedgeDelay)
	time.Sleep(kv.HedgeDelay)
	end(false)

	must(server.SetReadDeadline(time.Now().Add(10 * time.Second)))
	if _, err := server.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the server read %v, want the end of the connection", err)
	}
}

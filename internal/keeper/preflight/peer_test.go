package preflight

import (
	"net"
	"testing"

	"go.uber.org/zap"

	"stolon/internal/postgresql/conf"
)

// A command line from before the peer port existed may give PostgreSQL the same number.
func TestPeerPortLeavesThePortOfPostgreSQLFree(t *testing.T) {
	unused, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(unused.Addr().String())
	_ = unused.Close()

	c := &Config{Options: withSetup(conf.Setup{ListenAddress: host, AdvertiseAddress: host, Port: port}),
		PeerPort: PeerConfig{Port: port}}
	l, advertised := c.ListenPeer(t.Context(), zap.NewNop())
	if l == nil {
		t.Fatal("ListenPeer() opened no port")
	}
	defer l.Close()

	if got := l.Addr().String(); got == net.JoinHostPort(host, port) {
		t.Errorf("ListenPeer() listens on %s, want another port than --pg-port", got)
	}
	if got, want := advertised.Address, l.Addr().String(); got != want {
		t.Errorf("the advertised address is %s, want %s", got, want)
	}
}

package proxy

import (
	"net"
	"testing"
)

func TestConnectionToOwnListenerIsDetected(t *testing.T) {
	addr := func(s string) net.Addr {
		a, err := net.ResolveTCPAddr("tcp", s)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	for _, tt := range []struct {
		own, from, to string
		want          bool
	}{
		{"127.0.0.1:5432", "127.0.0.1:40000", "127.0.0.1:5432", true},
		{"0.0.0.0:5432", "10.0.0.1:40000", "10.0.0.1:5432", true},
		{"[::]:5432", "10.0.0.1:40000", "10.0.0.1:5432", true},
		{"0.0.0.0:5432", "10.0.0.1:40000", "10.0.0.2:5432", false}, // another machine
		{"0.0.0.0:25432", "10.0.0.1:40000", "10.0.0.1:5432", false},
		{"127.0.0.1:5432", "10.0.0.1:40000", "10.0.0.1:5432", false}, // PostgreSQL beside the proxy
	} {
		conn := connection{from: addr(tt.from), to: addr(tt.to)}
		if got := isConnectedTo(conn, addr(tt.own)); got != tt.want {
			t.Errorf("isConnectedTo(%s to %s, %s) = %t, want %t", tt.from, tt.to, tt.own, got, tt.want)
		}
	}
}

// connection has addresses and nothing else.
type connection struct {
	net.Conn
	from, to net.Addr
}

func (c connection) LocalAddr() net.Addr  { return c.from }
func (c connection) RemoteAddr() net.Addr { return c.to }

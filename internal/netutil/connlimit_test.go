package netutil

import (
	"net"
	"slices"
	"testing"
)

type fakeConn struct {
	net.Conn
	peer string
}

func (c *fakeConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.peer), Port: 1} }

func TestAddEvictsAtTheLimit(t *testing.T) {
	const a, b = "10.0.0.1", "10.0.0.2"
	for _, tt := range []struct {
		name    string
		peers   []string
		busy    []int
		removed []int
		want    []int
	}{
		{name: "oldest", peers: []string{a, a, a}, want: []int{0}},
		{name: "oldest of the peer with the most", peers: []string{a, b, b}, want: []int{1}},
		{name: "idle before busy", peers: []string{a, a, b}, busy: []int{0, 1}, want: []int{2}},
		{name: "oldest if all are busy", peers: []string{a, b, b}, busy: []int{0, 1, 2}, want: []int{0}},
		{name: "none below the limit", peers: []string{a, a, a}, removed: []int{1}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var conns []net.Conn
			var got []int
			l := NewConnLimiter(len(tt.peers), func(c net.Conn) { got = append(got, slices.Index(conns, c)) })
			for i, peer := range tt.peers {
				conns = append(conns, &fakeConn{peer: peer})
				l.Add(conns[i])
			}
			for _, i := range tt.busy {
				l.SetBusy(conns[i], true)
			}
			for _, i := range tt.removed {
				l.Remove(conns[i])
			}

			l.Add(&fakeConn{peer: "10.0.0.3"})
			if !slices.Equal(got, tt.want) {
				t.Errorf("evicted connections %v, want %v", got, tt.want)
			}
		})
	}
}

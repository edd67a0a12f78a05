package servers

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"testing"
)

// A peerProxy forwards the traffic between the members of an etcd cluster. It can partition one member
// from the others while its clients still reach it. Data in flight is delayed until the partition
// heals, as with packet loss.
type peerProxy struct {
	mu     sync.Mutex
	change *sync.Cond
	cut    *Store // nil without a partition
	cutID  string // its advertised peer URL
	conns  []net.Conn
	closed bool
}

func newPeerProxy(t testing.TB) *peerProxy {
	j := &peerProxy{}
	j.change = sync.NewCond(&j.mu)
	t.Cleanup(func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.closed, j.cut = true, nil
		j.change.Broadcast()
		for _, c := range j.conns {
			c.Close()
		}
	})
	return j
}

// Partition separates the member from its peers. Clients still reach it.
func (s *Store) Partition() {
	s.t.Helper()
	resp, err := http.Get(s.peer + "/members")
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	var members []struct {
		ID         uint64
		ClientURLs []string
	}
	if err := json.NewDecoder(resp.Body).Decode(&members); err != nil {
		s.t.Fatal(err)
	}
	for _, m := range members {
		if len(m.ClientURLs) == 1 && m.ClientURLs[0] == s.Endpoint {
			s.between.set(s, strconv.FormatUint(m.ID, 16))
			return
		}
	}
	s.t.Fatalf("%s is not among the members %+v", s.Endpoint, members)
}

// Rejoin undoes Partition and waits until the member serves.
func (s *Store) Rejoin() {
	s.t.Helper()
	s.between.set(nil, "")
	s.awaitReady()
}

func (j *peerProxy) set(cut *Store, id string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.cut, j.cutID = cut, id
	j.change.Broadcast()
}

// awaitConnected waits until no partition separates the members from and to.
func (j *peerProxy) awaitConnected(from string, to *Store) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.cut != nil && (j.cut == to || j.cutID == from) {
		j.change.Wait()
	}
}

// serve forwards connections to the member, and returns the URL on which it listens.
func (j *peerProxy) serve(t testing.TB, to *Store) (url string) {
	t.Helper()
	l := listen(t, Here.Address, Port(t))
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go j.forward(c, to)
		}
	}()
	return "http://" + l.Addr().String()
}

// forward copies the data of one connection. Its first request identifies the sender.
func (j *peerProxy) forward(c net.Conn, to *Store) {
	defer c.Close()
	var head bytes.Buffer
	req, err := http.ReadRequest(bufio.NewReader(io.TeeReader(c, &head)))
	if err != nil {
		return
	}
	from := req.Header.Get("X-Server-From")
	j.awaitConnected(from, to)
	server, err := net.Dial("tcp", to.peer[len("http://"):])
	if err != nil {
		return
	}
	defer server.Close()
	j.mu.Lock()
	j.conns = append(j.conns, c, server)
	closed := j.closed
	j.mu.Unlock()
	if closed {
		return
	}
	var ends sync.WaitGroup
	pass := func() bool { j.awaitConnected(from, to); return true }
	ends.Go(func() { copyData(server, io.NopCloser(io.MultiReader(&head, c)), pass) })
	ends.Go(func() { copyData(c, server, pass) })
	ends.Wait()
}

package servers

import (
	"bytes"
	"io"
	"net"
	"net/url"
	"sync"
	"testing"
	"time"
)

// A Relay forwards connections to a store, like a load balancer.
type Relay struct {
	Endpoint string // for --store-endpoints

	to          string
	mu          sync.Mutex
	pairs       map[*pair]bool
	partitioned bool
	delay       time.Duration
}

// A pair is a client's connection and the corresponding connection to the store.
type pair struct {
	client, server net.Conn
	swallows       bool
	mute           bool
}

// StartRelay starts a relay that stops when the test ends.
func StartRelay(t testing.TB, to *Store) *Relay {
	t.Helper()
	u, err := url.Parse(to.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	l := listen(t, u.Hostname(), Port(t))
	r := &Relay{Endpoint: u.Scheme + "://" + l.Addr().String(), to: u.Host, pairs: map[*pair]bool{}}
	var work sync.WaitGroup
	work.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			work.Go(func() { r.forward(c) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		r.Drop()
		work.Wait()
	})
	return r
}

// Blackhole discards all further data on the existing connections, in both directions, without closing
// them. It returns their number.
func (r *Relay) Blackhole() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range r.pairs {
		p.swallows = true
	}
	return len(r.pairs)
}

// Partition is like Blackhole, and also applies to all later connections.
func (r *Relay) Partition() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.partitioned = true
}

// DropResponses discards all further responses on the existing connections. Requests still reach the
// store.
func (r *Relay) DropResponses() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range r.pairs {
		p.mute = true
	}
}

// DelayResponses delays all further data from the store by d, on all connections.
func (r *Relay) DelayResponses(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.delay = d
}

// Drop closes the connections that exist.
func (r *Relay) Drop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range r.pairs {
		p.client.Close()
		p.server.Close()
	}
}

func (r *Relay) forward(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", r.to)
	if err != nil {
		return
	}
	defer server.Close()
	p := &pair{client: client, server: server}
	r.mu.Lock()
	r.pairs[p] = true
	r.mu.Unlock()
	var ends sync.WaitGroup
	pass := func(answer bool) func() bool {
		return func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			muted := answer && p.mute
			return !r.partitioned && !p.swallows && !muted
		}
	}
	ends.Go(func() { copyData(server, client, pass(false)) })
	ends.Go(func() { copyData(client, r.delayed(server, &ends), pass(true)) })
	ends.Wait()
	r.mu.Lock()
	delete(r.pairs, p)
	r.mu.Unlock()
}

// delayed returns the data of src, each part the relay's delay after it has arrived.
func (r *Relay) delayed(src io.Reader, work *sync.WaitGroup) io.ReadCloser {
	type part struct {
		data []byte
		due  time.Time
	}
	parts := make(chan part, 4096)
	work.Go(func() {
		defer close(parts)
		buf := make([]byte, 32<<10)
		for {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			r.mu.Lock()
			due := time.Now().Add(r.delay)
			r.mu.Unlock()
			parts <- part{bytes.Clone(buf[:n]), due}
		}
	})

	out, in := io.Pipe()
	work.Go(func() {
		defer in.Close()
		for p := range parts {
			time.Sleep(time.Until(p.due))
			_, _ = in.Write(p.data) // after the reader has closed, the rest is discarded
		}
	})
	return out
}

// copyData copies the data that pass allows until one side closes, and then closes both.
func copyData(dst net.Conn, src io.ReadCloser, pass func() bool) {
	defer dst.Close()
	defer src.Close()
	buf := make([]byte, 32<<10)
	for {
		n, err := src.Read(buf)
		if n > 0 && pass() {
			if _, err := dst.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

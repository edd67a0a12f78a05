package relay

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// await waits until ok is true.
func (w *world) await(what string, ok func() bool) {
	w.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			w.t.Fatalf("timed out waiting until %s; %+v", what, w.relay.Stats())
		}
	}
}

// establish returns both ends of a session that has passed the startup phase.
func (w *world) establish() (client, server *net.TCPConn) {
	w.t.Helper()
	client, server = w.connect(), w.accept()
	send(w.t, client, userStartup)
	receive(w.t, server, userStartup)
	send(w.t, server, authSASL)
	receive(w.t, client, authSASL)
	return client, server
}

// fill writes to c until it blocks, and returns the number of bytes.
func fill(c net.Conn) (total int) {
	defer c.SetWriteDeadline(time.Now().Add(20 * time.Second))
	for chunk := make([]byte, 1<<20); ; {
		c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		n, err := c.Write(chunk)
		total += n
		if err != nil {
			return total
		}
	}
}

func wantNothingYet(t *testing.T, who string, c net.Conn) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := c.Read(make([]byte, 10)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%s read %d bytes, %v, want nothing yet", who, n, err)
	}
	c.SetReadDeadline(time.Now().Add(20 * time.Second))
}

func holdClients(o *Options) { o.HoldTimeout = time.Minute }

func TestIdleSessionsHaveNoGoroutinesAndLeaveNothingBehind(t *testing.T) {
	const sessions = 100
	w := newWorld(t, dialTCP, holdClients)
	w.setTarget()
	before := runtime.NumGoroutine()
	for range sessions {
		w.establish()
	}
	l := w.relay.loops[0]
	w.await("the loop has all sessions", func() bool { return l.size() == 2*sessions })
	w.await("their goroutines have ended", func() bool { return runtime.NumGoroutine() < before+10 })

	w.relay.Fence()
	if got, want := w.relay.Stats(), (Stats{Accepted: sessions, Fenced: sessions}); got != want || l.size() != 0 {
		t.Errorf("after a fence Stats() = %+v with %d sockets, want %+v and none", got, l.size(), want)
	}
}

// Small receive buffers cause partial writes. The lease expires and is renewed all the time.
func TestStreamsArriveIntactInBothDirections(t *testing.T) {
	for _, loops := range []int{0, 2} {
		t.Run(fmt.Sprint(loops, " loops"), func(t *testing.T) {
			w := newWorld(t, dialTCP, holdClients, func(o *Options) { o.EventLoops = loops })
			w.setTarget()
			data := make([]byte, 8<<20)
			rand.NewChaCha8([32]byte{}).Read(data)

			var conns []*net.TCPConn
			for range 3 {
				client, server := w.establish()
				conns = append(conns, client, server)
			}
			var ends errgroup.Group
			for _, c := range conns {
				c.SetReadBuffer(128 << 10)
				ends.Go(func() error {
					_, err := c.Write(data)
					return errors.Join(err, c.CloseWrite())
				})
				ends.Go(func() error {
					if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, data) {
						return fmt.Errorf("read %d bytes, %v, want the %d that were sent", len(got), err, len(data))
					}
					return nil
				})
			}
			for range 20 {
				w.relay.SetTarget(w.target, Deadlines{Disconnect: w.relay.Deadline()})
				time.Sleep(time.Millisecond)
				w.setTarget()
				time.Sleep(time.Millisecond)
			}
			if err := ends.Wait(); err != nil {
				t.Fatal(err)
			}
			w.await("all sessions have ended", func() bool { return w.relay.Stats().Clients == 0 })
		})
	}
}

func TestStalledReceiverBlocksOnlyItsSender(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client, server := w.establish()
	sent := fill(server)

	send(t, client, "the other direction")
	receive(t, server, "the other direction")
	w.establish()
	if n, err := io.CopyN(io.Discard, client, int64(sent)); err != nil {
		t.Errorf("the client read %d bytes, %v, want %d", n, err, sent)
	}
}

func TestSessionEndsWhenStalledReceiverDisconnects(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client, server := w.establish()
	fill(server)
	fill(client) // now the loop reads from neither
	client.Close()
	w.await("the session has ended", func() bool { return w.relay.Stats().Clients == 0 })
}

func TestLoopHoldsDataAndEndOfStreamWithoutLease(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.relay.SetTarget(w.target, Deadlines{Lease: w.clock.Now().Add(time.Second), Disconnect: w.clock.Now().Add(time.Hour)})
	client, server := w.establish()
	w.clock.Advance(time.Second)
	send(t, server, "answer")
	client.CloseWrite()
	wantNothingYet(t, "the client", client)
	wantNothingYet(t, "the server", server)

	w.setTarget()
	receive(t, client, "answer")
	if got, err := io.ReadAll(server); len(got) > 0 || err != nil {
		t.Errorf("the server read %q, %v, want EOF", got, err)
	}
}

func TestFenceDiscardsHeldData(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client, server := w.establish()
	w.relay.SetTarget(w.target, Deadlines{Disconnect: w.relay.Deadline()})
	w.clock.Advance(time.Second)
	send(t, server, "acknowledgement")
	w.await("the loop has read it", func() bool {
		_, sinceAlive := w.relay.TargetStatus()
		return sinceAlive < time.Second
	})

	w.relay.SetTarget("127.0.0.1:1", Until(w.clock.Now().Add(time.Hour)))
	wantReset(t, "client", client)
}

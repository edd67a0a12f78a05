package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/pgwire"
)

// startDrain returns when the relay holds requests. abort ends the drain and its hold.
func (w *world) startDrain(t *testing.T) (drained <-chan struct{}, abort func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)

	w.clock.Advance(loginTime)
	running.Go(func() { w.relay.Drain(ctx, func() { close(done) })() })
	for w.relay.master.drainStage() != holdingRequests {
		time.Sleep(time.Millisecond)
	}
	return done, cancel
}

// advanceUntil advances the clock until the channel is closed.
func (w *world) advanceUntil(drained <-chan struct{}) {
	for {
		select {
		case <-drained:
			return
		case <-time.After(drainPollInterval):
			w.clock.Advance(time.Millisecond)
		}
	}
}

// request returns both ends of a new session that has forwarded a request.
func (w *world) request(t *testing.T, text string) (client, server *net.TCPConn) {
	t.Helper()
	client, server = w.connect(), w.accept()
	send(t, client, text)
	receive(t, server, text)
	return client, server
}

func wantSilence(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %d bytes and %v, want silence", n, err)
	}
	_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
}

func TestDrainForwardsResponsesAndHoldsRequests(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client, server := w.request(t, "commit")

	drained, abort := w.startDrain(t)
	wantSilence(t, client)
	w.clock.Advance(quietTime)
	select {
	case <-drained:
		t.Fatal("the drain has ended before the response")
	case <-time.After(10 * drainPollInterval):
	}
	send(t, server, "committed")
	receive(t, client, "committed")
	send(t, client, "begin")
	wantSilence(t, server)
	w.clock.Advance(quietTime)
	<-drained

	abort()
	receive(t, server, "begin")
}

// sendQueue returns the number of bytes that the peer of a socket has not acknowledged.
func sendQueue(s socket) (queued int) {
	measure := func(fd int) { queued, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) }
	switch s := s.(type) {
	case connSocket:
		_ = control(s.conn, measure)
	case *loopSocket:
		measure(int(s.fd))
	}
	return queued
}

// The response stays in the proxy's socket, as it does while the network loses it. A reset would discard it.
func TestDrainAwaitsTheAcknowledgementOfAResponse(t *testing.T) {
	for _, loops := range []int{0, 1} {
		w := newWorld(t, dialTCP, func(o *Options) { o.EventLoops = loops })
		w.setTarget()
		client, server := w.request(t, "commit")
		if err := client.SetReadBuffer(32 << 10); err != nil {
			t.Fatal(err)
		}
		response := strings.Repeat("committed", 20_000)
		send(t, server, response)
		// Until then, a relay that is slow to read would look like a server that has finished its response. A shorter
		// queue may only be waiting for a delayed acknowledgement.
		s := w.relay.master.route.List()[0].(*session)
		w.await("the proxy has queued more than the client's window takes", func() bool {
			return s.mayRespond() && sendQueue(s.sockets[clientSide]) > 80<<10
		})

		drained, abort := w.startDrain(t)
		for range 20 {
			w.clock.Advance(lockWaitTime)
			select {
			case <-drained:
				t.Fatalf("with %d loops, the drain has ended before the client has its response", loops)
			case <-time.After(drainPollInterval):
			}
		}
		receive(t, client, response)
		w.advanceUntil(drained)
		abort()
	}
}

func TestDrainForwardsCancelRequests(t *testing.T) {
	for _, holdTimeout := range []time.Duration{0, time.Minute} {
		w := newWorld(t, dialTCP, func(o *Options) { o.HoldTimeout = holdTimeout })
		w.setTarget()
		_, abort := w.startDrain(t)

		cancel := startup(cancelRequest, "12345678")
		w.connectFrom("127.0.0.1", cancel)
		receive(t, w.accept(), cancel)
		abort()
	}
}

func TestDrainResetsDormantSessionsLate(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client, server := w.request(t, "select")
	send(t, server, "row")
	receive(t, client, "row")
	w.clock.Advance(dormantTime + lockWaitTime)

	start := w.clock.Now()
	w.startDrain(t)
	for w.relay.Stats().Fenced == 0 {
		w.clock.Advance(lockWaitTime)
		time.Sleep(drainPollInterval)
	}
	if after := w.clock.Now().Sub(start); after < dormantLockWaitTime {
		t.Errorf("the session was reset after %s, want at least %s", after, dormantLockWaitTime)
	}
}

func TestDrainReleasesLocksOfIdleSessions(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	owner, ownerServer := w.request(t, "update")
	send(t, ownerServer, "updated")
	receive(t, owner, "updated")
	waiter, waiterServer := w.request(t, "update")

	drained, _ := w.startDrain(t)
	for w.relay.Stats().Fenced == 0 {
		w.clock.Advance(time.Millisecond)
		time.Sleep(time.Millisecond)
	}
	wantReset(t, "the lock's owner", ownerServer)
	send(t, waiterServer, "updated")
	receive(t, waiter, "updated")
	w.advanceUntil(drained)
}

func TestFenceEndsDrain(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client, _ := w.request(t, "commit")

	drained, _ := w.startDrain(t)
	w.relay.Fence()
	wantReset(t, "the client", client)
	<-drained

	w.setTarget()
	w.request(t, "begin")
}

func TestDrainHoldsNewClientsOfDirectTLS(t *testing.T) {
	w := newWorld(t, dialTCP, holdClients)
	w.setTarget()
	w.establish()
	go func() { // the server of the probe that precedes an encrypting client
		if probe, err := w.back.Accept(); err == nil {
			defer probe.Close()
			_, _ = pgwire.ReadPacket(probe)
			_, _ = io.WriteString(probe, authSASL)
		}
	}()
	if reason := w.relay.masterServer().CheckAccepting(10 * time.Second); reason != "" {
		t.Fatalf("the probe has failed: %s", reason)
	}

	w.startDrain(t)
	client := w.connectFrom("127.0.0.1", "\x16\x03\x01\x00\x10a record of TLS.")
	w.await("the client is held", func() bool { return w.relay.Stats().Held == 1 })
	w.relay.Fence()
	wantSilence(t, client)
}

package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

// fakeClock advances only when Advance is called.
type fakeClock struct{ now atomic.Int64 }

func (c *fakeClock) Now() mono.Time          { return mono.Time(c.now.Load()) }
func (c *fakeClock) Advance(d time.Duration) { c.now.Add(int64(d)) }

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// world is a Relay between real sockets.
type world struct {
	t      *testing.T
	relay  *Relay
	clock  *fakeClock
	front  net.Listener // of the Relay
	back   net.Listener // the master
	target string
}

func newWorld(t *testing.T, dial func(context.Context, string) (net.Conn, error), changes ...func(*Options)) *world {
	t.Helper()
	w := &world{t: t, clock: &fakeClock{}, front: listenTCP(t), back: listenTCP(t)}
	w.clock.Advance(time.Hour)
	w.target = w.back.Addr().String()
	o := Options{Clock: w.clock.Now, Dial: dial, KeepAlive: net.KeepAliveConfig{Enable: true}, Log: zap.NewNop()}
	o.EventLoops = 1
	for _, change := range changes {
		change(&o)
	}
	w.relay = New(o)
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan struct{})
	go func() {
		defer close(served)
		w.relay.Serve(ctx, w.front)
	}()
	t.Cleanup(func() {
		cancel()
		w.front.Close()
		w.relay.Fence()
		<-served
		w.relay.Close()
		if n := w.relay.Stats().Sessions; n != 0 {
			t.Errorf("Sessions = %d after Close, want 0", n)
		}
	})
	return w
}

func listenTCP(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// setTarget forwards to the master for an hour.
func (w *world) setTarget() { w.relay.SetTarget(w.target, Until(w.clock.Now().Add(time.Hour))) }

func (w *world) connect() *net.TCPConn {
	w.t.Helper()
	c, err := net.Dial("tcp", w.front.Addr().String())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(20 * time.Second))
	return c.(*net.TCPConn)
}

func (w *world) accept() *net.TCPConn {
	w.t.Helper()
	w.back.(*net.TCPListener).SetDeadline(time.Now().Add(20 * time.Second))
	c, err := w.back.Accept()
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(20 * time.Second))
	return c.(*net.TCPConn)
}

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatalf("write %q: %v", text, err)
	}
}

func receive(t *testing.T, c net.Conn, want string) {
	t.Helper()
	buf := make([]byte, len(want))
	if _, err := io.ReadFull(c, buf); err != nil || string(buf) != want {
		t.Fatalf("read %q, %v, want %q", buf, err, want)
	}
}

// wantReset expects a reset without any data before it. A failure is fatal, because
// the test would then wait for a connection that stays open.
func wantReset(t *testing.T, who string, c net.Conn) {
	t.Helper()
	got := make([]byte, 100)
	if n, err := c.Read(got); n > 0 || !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("%s read %q, %v, want nothing and a reset", who, got[:n], err)
	}
}

// wantClosed half-closes the client, and expects EOF without any data.
func wantClosed(t *testing.T, c *net.TCPConn) {
	t.Helper()
	if err := c.CloseWrite(); err != nil && !errors.Is(err, syscall.ENOTCONN) {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); len(got) > 0 || err != nil {
		t.Errorf("client read %q, %v, want EOF", got, err)
	}
}

func TestBytesAreForwardedBothWays(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client := w.connect()
	server := w.accept()
	send(t, client, "question")
	receive(t, server, "question")
	send(t, server, "answer")
	receive(t, client, "answer")
}

func TestResponseIsForwardedAfterClientHalfClose(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client := w.connect()
	server := w.accept()
	send(t, client, "question")
	client.CloseWrite()
	if got, err := io.ReadAll(server); string(got) != "question" || err != nil {
		t.Fatalf("server read %q, %v, want the question and EOF", got, err)
	}
	send(t, server, "answer")
	server.Close()
	if got, err := io.ReadAll(client); string(got) != "answer" || err != nil {
		t.Errorf("client read %q, %v, want the answer and EOF", got, err)
	}
}

func TestBytesAreForwardedAfterServerHalfClose(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client := w.connect()
	server := w.accept()
	server.CloseWrite()
	if got, err := io.ReadAll(client); len(got) > 0 || err != nil {
		t.Fatalf("client read %q, %v, want EOF", got, err)
	}
	send(t, client, "late data")
	receive(t, server, "late data")
}

func TestClientIsClosedWithoutTarget(t *testing.T) {
	w := newWorld(t, func(context.Context, string) (net.Conn, error) {
		t.Error("dialed without a route")
		return nil, errors.New("no route")
	})
	wantClosed(t, w.connect())
	// A route whose deadline has passed doesn't count, even if the timer hasn't fired.
	w.setTarget()
	w.clock.Advance(2 * time.Hour)
	wantClosed(t, w.connect())
}

func TestClientIsClosedIfMasterIsUnreachable(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.back.Close()
	w.setTarget()
	wantClosed(t, w.connect())
}

func TestFenceResetsBothSides(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client := w.connect()
	server := w.accept()
	send(t, client, "hello")
	receive(t, server, "hello")
	w.relay.Fence()
	wantReset(t, "client", client)
	wantReset(t, "server", server)
	if got := w.relay.Target(); got != "" {
		t.Errorf("Target() after Fence = %q, want none", got)
	}
	if got := w.relay.Stats().Fenced; got != 1 {
		t.Errorf("Fenced = %d, want 1", got)
	}
}

func TestFenceInterruptsBlockedWrite(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client := w.connect()
	w.accept()
	client.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
	for chunk := make([]byte, 1<<20); ; {
		if _, err := client.Write(chunk); err != nil {
			break // all buffers are full
		}
	}
	w.relay.Fence()
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("client read %v, want a reset", err)
	}
}

func TestSetTargetFencesOnlyOnChange(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client := w.connect()
	server := w.accept()
	w.relay.SetTarget(w.target, Until(w.clock.Now().Add(2*time.Hour)))
	send(t, client, "still there")
	receive(t, server, "still there")
	w.relay.SetTarget("127.0.0.1:1", Until(w.clock.Now().Add(2*time.Hour)))
	wantReset(t, "client", client)
}

// The process was suspended: the clock has advanced, but the timer has not fired. Data that is waiting in
// the sockets must not be forwarded.
func TestBytesThatWereReadAreNotWrittenAfterTheDeadline(t *testing.T) {
	for _, direction := range []string{"answer", "question"} {
		t.Run(direction, func(t *testing.T) {
			w := newWorld(t, dialTCP)
			w.setTarget()
			client := w.connect()
			server := w.accept()
			send(t, client, "hello")
			receive(t, server, "hello")
			w.clock.Advance(time.Hour) // the deadline itself is too late
			if direction == "question" {
				send(t, client, "late")
				wantReset(t, "server", server)
				wantReset(t, "client", client)
				return
			}
			send(t, server, "late")
			wantReset(t, "client", client)
			wantReset(t, "server", server)
		})
	}
}

func TestNewDeadlineDoesNotReviveExpiredSessions(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.setTarget()
	client := w.connect()
	send(t, client, "old")
	receive(t, w.accept(), "old")
	w.clock.Advance(2 * time.Hour)
	w.setTarget()
	wantReset(t, "client", client)
	client = w.connect()
	send(t, client, "new")
	receive(t, w.accept(), "new")
}

func TestFenceCancelsDialInProgress(t *testing.T) {
	for _, tt := range []struct {
		name string
		wins bool // the dial succeeds despite the cancellation
	}{{"cancelled", false}, {"succeeded at the last moment", true}} {
		t.Run(tt.name, func(t *testing.T) {
			dialing, cancelled := make(chan struct{}), make(chan struct{})
			fenced := make(chan struct{})
			w := newWorld(t, func(ctx context.Context, address string) (net.Conn, error) {
				close(dialing)
				<-ctx.Done()
				close(cancelled)
				if !tt.wins {
					return nil, ctx.Err()
				}
				<-fenced
				return dialTCP(context.Background(), address)
			})
			w.setTarget()
			client := w.connect()
			<-dialing
			w.relay.Fence()
			select {
			case <-cancelled:
			case <-time.After(DialTimeout / 2):
				t.Error("the dial continues after the fence")
			}
			close(fenced)
			wantClosed(t, client)
			if tt.wins {
				wantReset(t, "server", w.accept())
			}
		})
	}
}

func TestFenceLeaksNoDescriptors(t *testing.T) {
	fds := func() int {
		entries, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			// Job default runs this.
			t.Skip(err)
		}
		return len(entries)
	}
	w := newWorld(t, dialTCP)
	w.setTarget()
	w.connect().Close() // initializes the poller
	w.accept().Close()
	before := fds()
	var ours []net.Conn
	for range 100 {
		ours = append(ours, w.connect(), w.accept())
	}
	w.relay.Fence()
	for _, c := range ours {
		c.Close()
	}
	if after := fds(); after > before+20 { // allow for unrelated ones
		t.Errorf("%d descriptors after the fence, %d before", after, before)
	}
}

// pipeListener accepts in-memory connections.
type pipeListener struct {
	conns  chan net.Conn
	errs   chan error
	closed chan struct{}
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), errs: make(chan error), closed: make(chan struct{})}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case err := <-l.errs:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { close(l.closed); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *pipeListener) connect() net.Conn {
	near, far := net.Pipe()
	l.conns <- far
	return near
}

// withVirtualTime runs f with a Relay on virtual time, whose master discards its input.
func withVirtualTime(t *testing.T, f func(t *testing.T, r *Relay, l *pipeListener)) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		clock := func() mono.Time { return mono.Time(time.Since(start)) }
		r := New(Options{Clock: clock, Log: zap.NewNop(), Dial: func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			go io.Copy(io.Discard, far)
			return near, nil
		}})
		l := newPipeListener()
		served := make(chan struct{})
		go func() {
			defer close(served)
			r.Serve(t.Context(), l)
		}()
		f(t, r, l)
		l.Close()
		<-served
		r.Close()
	})
}

func TestFenceLeaksNoGoroutines(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, r *Relay, l *pipeListener) {
		r.SetTarget("master", Until(mono.Time(time.Hour)))
		synctest.Wait()
		before := runtime.NumGoroutine()
		clients := make([]net.Conn, 1000)
		for i := range clients {
			clients[i] = l.connect()
		}
		synctest.Wait()
		if got := r.Stats().Sessions; got != 1000 {
			t.Errorf("Sessions = %d, want 1000", got)
		}
		r.Fence()
		for i, c := range clients {
			if _, err := c.Read(make([]byte, 1)); err != io.EOF {
				t.Fatalf("client %d read %v, want EOF", i, err)
			}
		}
		synctest.Wait()
		if after := runtime.NumGoroutine(); after > before+10 { // allow for unrelated ones
			t.Errorf("%d goroutines after the fence, %d before", after, before)
		}
		if open, fenced := r.Stats().Sessions, r.Stats().Fenced; open != 0 || fenced != 1000 {
			t.Errorf("%d open and %d fenced, want 0 and 1000", open, fenced)
		}
	})
}

// slowConn blocks in Close until closed is closed.
type slowConn struct {
	net.Conn
	closing, closed chan struct{}
	once            sync.Once
}

func (c *slowConn) Close() error {
	c.once.Do(func() { close(c.closing) })
	<-c.closed
	return c.Conn.Close()
}

// The proxy publishes after Fence returns, so Fence must wait even for sessions that another call is
// closing.
func TestFenceWaitsForConcurrentFence(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, r *Relay, l *pipeListener) {
		r.SetTarget("master", Until(mono.Time(time.Hour)))
		_, far := net.Pipe()
		c := &slowConn{Conn: far, closing: make(chan struct{}), closed: make(chan struct{})}
		l.conns <- c
		synctest.Wait()
		first, second := make(chan struct{}), make(chan struct{})
		go func() { defer close(first); r.Fence() }()
		<-c.closing
		go func() { defer close(second); r.Fence() }()
		for range 1000 {
			runtime.Gosched()
		}
		select {
		case <-second:
			t.Error("the second fence returned while the first was closing")
		default:
		}
		close(c.closed)
		<-first
		<-second
	})
}

func TestTimerFencesAtTheDeadline(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, r *Relay, l *pipeListener) {
		r.SetTarget("master", Until(mono.Time(10*time.Second)))
		c := l.connect()
		time.Sleep(9 * time.Second)
		r.SetTarget("master", Until(mono.Time(20*time.Second)))
		r.SetTarget("master", Until(mono.Time(15*time.Second)))
		_, err := c.Read(make([]byte, 1))
		if now := time.Duration(r.opts.Clock()); err != io.EOF || now != 15*time.Second {
			t.Errorf("fenced at %s (%v), want 15s", now, err)
		}
		if got := r.Target(); got != "" {
			t.Errorf("Target() = %q after the deadline, want none", got)
		}
	})
}

// Timers use a different clock than the deadline. Here theirs runs twice as fast.
func TestEarlyTimerIsRearmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		r := New(Options{Clock: func() mono.Time { return mono.Time(time.Since(start) / 2) }, Log: zap.NewNop()})
		r.SetTarget("master", Until(mono.Time(10*time.Second)))
		time.Sleep(19 * time.Second)
		if got := r.Target(); got != "master" {
			t.Errorf("Target() = %q before the deadline, want master", got)
		}
		time.Sleep(2 * time.Second)
		if got := r.Target(); got != "" {
			t.Errorf("Target() = %q after the deadline, want none", got)
		}
		r.Close()
	})
}

func TestAcceptErrorsAreRetried(t *testing.T) {
	withVirtualTime(t, func(t *testing.T, r *Relay, l *pipeListener) {
		r.SetTarget("master", Until(mono.Time(time.Hour)))
		old := l.connect()
		for range 20 {
			l.errs <- &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
		}
		if took := time.Duration(r.opts.Clock()); took < 5*time.Second || took > 20*time.Second {
			t.Errorf("20 errors took %s: want 5s to 20s", took)
		}
		for i, c := range []net.Conn{old, l.connect()} {
			if _, err := fmt.Fprint(c, "served"); err != nil {
				t.Errorf("connection %d: %v, want it served", i, err)
			}
		}
	})
}

func TestHalfClosedSessionTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		client, far := newHalfPipe()
		near, server := newHalfPipe()
		r := New(Options{
			Clock: func() mono.Time { return mono.Time(time.Since(start)) }, Log: zap.NewNop(),
			Dial: func(context.Context, string) (net.Conn, error) { return near, nil },
		})
		r.SetTarget("master", Until(mono.Time(24*time.Hour)))
		l := newPipeListener()
		served := make(chan struct{})
		go func() {
			defer close(served)
			r.Serve(t.Context(), l)
		}()
		l.conns <- far
		synctest.Wait()
		server.CloseWrite()
		if _, err := client.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("client read %v, want EOF", err)
		}
		time.Sleep(halfCloseTimeout - time.Second)
		if got := r.Stats().Sessions; got != 1 {
			t.Errorf("Sessions = %d, want 1 while the client may still send", got)
		}
		time.Sleep(2 * time.Second)
		if got := r.Stats().Sessions; got != 0 {
			t.Errorf("Sessions = %d, want 0", got)
		}
		l.Close()
		<-served
		r.Close()
	})
}

// halfPipe is one end of an in-memory connection that supports half-close.
type halfPipe struct {
	net.Conn // nil; for the methods not needed
	r        *io.PipeReader
	w        *io.PipeWriter
}

func newHalfPipe() (a, b *halfPipe) {
	ar, bw := io.Pipe()
	br, aw := io.Pipe()
	return &halfPipe{r: ar, w: aw}, &halfPipe{r: br, w: bw}
}

func (p *halfPipe) Read(b []byte) (int, error)  { return p.r.Read(b) }
func (p *halfPipe) Write(b []byte) (int, error) { return p.w.Write(b) }
func (p *halfPipe) RemoteAddr() net.Addr        { return nil }
func (p *halfPipe) CloseWrite() error           { return p.w.Close() }
func (p *halfPipe) Close() error {
	p.r.Close()
	return p.w.Close()
}

func TestDataIsHeldFromLeaseExpiryUntilRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		client, far := net.Pipe()
		near, server := net.Pipe()
		r := New(Options{
			Clock: func() mono.Time { return mono.Time(time.Since(start)) }, Log: zap.NewNop(),
			Dial: func(context.Context, string) (net.Conn, error) { return near, nil },
		})
		defer r.Close()
		r.SetTarget("master", Deadlines{Lease: mono.Time(3 * time.Second), Disconnect: mono.Time(15 * time.Second)})
		r.admit(far, MasterPort)

		time.Sleep(3 * time.Second)
		send(t, client, "question")
		send(t, server, "answer")
		for _, c := range []net.Conn{client, server} {
			c.SetReadDeadline(time.Now().Add(time.Second))
			if n, err := c.Read(make([]byte, 10)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("read %d bytes, %v without a lease, want a timeout", n, err)
			}
			c.SetReadDeadline(time.Time{})
		}

		r.SetTarget("master", Deadlines{Lease: mono.Time(8 * time.Second), Disconnect: mono.Time(20 * time.Second)})
		receive(t, server, "question")
		receive(t, client, "answer")

		time.Sleep(3 * time.Second)
		send(t, server, "never forwarded")
		_, err := client.Read(make([]byte, 1))
		if now := time.Since(start); err != io.EOF || now != 20*time.Second {
			t.Errorf("client read %v at %s, want EOF at 20s", err, now)
		}
	})
}

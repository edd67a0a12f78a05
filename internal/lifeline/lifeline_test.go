package lifeline

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
)

// TestMain lets the test binary act as a process that serves a lifeline until it is killed.
func TestMain(m *testing.M) {
	uid := os.Getenv("LIFELINE_TEST_UID")
	if uid == "" {
		os.Exit(m.Run())
	}
	l, err := Listen(context.Background(), os.Getenv("LIFELINE_TEST_ADDRESS"))
	if err != nil {
		panic(err)
	}
	os.Stdout.WriteString(l.Addr().String() + "\n")
	Serve(l, uid)
}

// process starts a process that serves the lifeline of uid.
func process(t *testing.T, uid, address string) (*exec.Cmd, string) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "LIFELINE_TEST_UID="+uid, "LIFELINE_TEST_ADDRESS="+address)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return cmd, line[:len(line)-1]
}

// holding returns a Holder with an established lifeline.
func holding(t *testing.T, uid, address string) *Holder {
	t.Helper()
	connected := make(chan struct{}, 1)
	h := NewHolder(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := Dial(ctx, address)
		if err == nil {
			conn = greeted{conn, connected}
		}
		return conn, err
	}, zap.NewNop())
	t.Cleanup(h.Close)
	h.Hold(map[string]string{uid: address})
	<-connected
	return h
}

// greeted signals when the first bytes were read.
type greeted struct {
	net.Conn
	read chan<- struct{}
}

func (g greeted) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if n > 0 {
		select {
		case g.read <- struct{}{}:
		default:
		}
	}
	return n, err
}

func TestKilledProcessIsReportedAsExited(t *testing.T) {
	cmd, address := process(t, "p1", "127.0.0.1:0")
	h := holding(t, "p1", address)
	killed := time.Now()
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	wantExited(t, h, "p1")
	if d := time.Since(killed); d < probeInterval {
		t.Errorf("noticed after %s, want two probes %s apart", d, probeInterval)
	}
}

func wantExited(t *testing.T, h *Holder, uid string) {
	t.Helper()
	wantEvent(t, h, Event{uid, Closed})
	wantEvent(t, h, Event{uid, Exited})
}

func wantEvent(t *testing.T, h *Holder, want Event) {
	t.Helper()
	select {
	case got := <-h.Events():
		if got != want {
			t.Errorf("%+v was noticed, want %+v", got, want)
		}
	case <-time.After(10 * time.Second):
		t.Fatalf("nothing was noticed, want %+v", want)
	}
}

// A container's address disappears with its first process, so dials time out instead of being refused. A
// dial that fails for a local reason proves nothing.
func TestProbeErrorsAfterFIN(t *testing.T) {
	for _, tt := range []struct {
		name string
		dial func(context.Context) error
		want State
	}{
		{"refusals", func(context.Context) error { return syscall.ECONNREFUSED }, Exited},
		{"no route", func(context.Context) error { return syscall.EHOSTUNREACH }, Exited},
		{"no answer", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, Exited},
		{"too many open files here", func(context.Context) error { return syscall.EMFILE }, Alive},
		{"no network here", func(context.Context) error { return syscall.ENETUNREACH }, Alive},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dialled := false
				h := NewHolder(func(ctx context.Context, _ string) (net.Conn, error) {
					if dialled {
						return nil, tt.dial(ctx)
					}
					dialled = true
					here, there := net.Pipe()
					go func() { _, _ = io.WriteString(there, greeting+"keeper1\n"); there.Close() }()
					return here, nil
				}, zap.NewNop())
				defer h.Close()
				h.Hold(map[string]string{"keeper1": "172.18.0.2:1"})
				wantEvent(t, h, Event{"keeper1", Closed})
				wantEvent(t, h, Event{"keeper1", tt.want})
			})
		})
	}
}

func TestAddressIsSourceOfStoreConnections(t *testing.T) {
	for _, endpoints := range [][]string{
		{"127.0.0.1:2379"}, {"http://127.0.0.1:2379"}, {"127.0.0.1"}, {"nonsense:port", "https://127.0.0.1"},
	} {
		if got, err := Address(t.Context(), endpoints); got != "127.0.0.1" || err != nil {
			t.Errorf("Address(%q) = %q, %v, want 127.0.0.1", endpoints, got, err)
		}
	}
	if got, err := Address(t.Context(), []string{"[::1]:2379"}); err == nil && got != "::1" {
		t.Errorf("Address of [::1]:2379 = %q", got)
	}
	if got, err := Address(t.Context(), []string{"unix:///x"}); err == nil {
		t.Errorf("Address of a socket = %q, want an error", got)
	}
}

func TestReachable(t *testing.T) {
	tests := []struct {
		name string
		l    *cluster.Lifeline
		want bool
	}{
		{"none", nil, false},
		{"of another machine", &cluster.Lifeline{Address: "10.0.0.2:1", Host: "b"}, true},
		{"loopback here", &cluster.Lifeline{Address: "127.0.0.1:1", Host: "a"}, true},
		{"loopback here, IPv6", &cluster.Lifeline{Address: "[::1]:1", Host: "a"}, true},
		{"loopback elsewhere", &cluster.Lifeline{Address: "127.0.0.1:1", Host: "b"}, false},
		{"loopback elsewhere, mapped", &cluster.Lifeline{Address: "[::ffff:127.0.0.1]:1", Host: "b"}, false},
		{"loopback on an unknown host", &cluster.Lifeline{Address: "127.0.0.1:1"}, false},
		{"no address", &cluster.Lifeline{Address: "nonsense", Host: "a"}, false},
	}
	for _, tt := range tests {
		if got := Reachable(tt.l, "a"); got != tt.want {
			t.Errorf("%s: Reachable(%+v) = %t, want %t", tt.name, tt.l, got, tt.want)
		}
	}
}

// In each case the lifeline ends although its process is alive.
func TestInconclusiveEndsAreNotExits(t *testing.T) {
	sendFIN := func(_ net.Listener, conn *net.TCPConn) { conn.Close() }
	tests := []struct {
		name string
		end  func(l net.Listener, conn *net.TCPConn)
		then func(l net.Listener)
	}{
		{"a reset", func(l net.Listener, conn *net.TCPConn) { l.Close(); conn.SetLinger(0); conn.Close() }, nil},
		{"a FIN while the port still answers", sendFIN, greet("p1")},
		{"a FIN while the port accepts and is silent", sendFIN, nil},
		{"a FIN while the port speaks another protocol", sendFIN, greetWith("SSH-2.0\n")},
	}
	holders := make([]*Holder, len(tests))
	for i, tt := range tests {
		l, err := Listen(t.Context(), "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		h := NewHolder(Dial, zap.NewNop())
		defer h.Close()
		h.Hold(map[string]string{"p1": l.Addr().String()})
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write([]byte(greeting + "p1\n")); err != nil {
			t.Fatal(err)
		}
		tt.end(l, conn.(*net.TCPConn))
		if tt.then != nil {
			go tt.then(l)
		}
		holders[i] = h
	}
	// The cases run concurrently, so that they share one timeout.
	enough := time.After(connectTimeout + 2*probeInterval)
	for i, h := range holders {
		for over := false; !over; {
			select {
			case n := <-h.Events():
				if n.State == Exited {
					t.Errorf("%s is reported as an exit", tests[i].name)
				}
			case <-enough:
				enough, over = closed, true
			}
		}
	}
}

// closed is a timeout that has expired.
var closed = func() <-chan time.Time { c := make(chan time.Time); close(c); return c }()

func TestAnotherProcessOnThePortProvesExit(t *testing.T) {
	cmd, address := process(t, "p1", "127.0.0.1:0")
	h := holding(t, "p1", address)
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	process(t, "p2", address)
	wantExited(t, h, "p1")
}

func greet(uid string) func(net.Listener) { return greetWith(greeting + uid + "\n") }

func greetWith(line string) func(net.Listener) {
	return func(l net.Listener) {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write([]byte(line))
		}
	}
}

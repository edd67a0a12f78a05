package daemon

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
)

type fakeHealth struct {
	mu      sync.Mutex
	waiting string
	stalled []string
}

func (h *fakeHealth) Waiting() string   { h.mu.Lock(); defer h.mu.Unlock(); return h.waiting }
func (h *fakeHealth) Stalled() []string { h.mu.Lock(); defer h.mu.Unlock(); return h.stalled }

func (h *fakeHealth) set(waiting string, stalled ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting, h.stalled = waiting, stalled
}

func TestRunReportsReadinessAndLiveness(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	t.Setenv("WATCHDOG_USEC", "4000") // a keep-alive at each poll
	t.Setenv("WATCHDOG_PID", "")
	m := systemdFromEnv()
	if left := os.Getenv("NOTIFY_SOCKET") + os.Getenv("WATCHDOG_USEC"); left != "" {
		t.Errorf("children would inherit %q", left)
	}
	// next returns the messages up to the wanted one.
	next := func(want string) (before []string) {
		t.Helper()
		conn.SetReadDeadline(time.Now().Add(30 * time.Second))
		for b := make([]byte, 1000); ; {
			n, err := conn.Read(b)
			if err != nil {
				t.Fatalf("no %q after %q: %v", want, before, err)
			}
			if string(b[:n]) == want {
				return before
			}
			before = append(before, string(b[:n]))
		}
	}
	h := &fakeHealth{waiting: "store unreachable"}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { m.Run(ctx, h, zap.NewNop()); close(ended) }()
	next("STATUS=Not ready: store unreachable")
	next("WATCHDOG=1")
	h.set("")
	before := next("READY=1")
	if slices.ContainsFunc(before, func(s string) bool { return strings.HasPrefix(s, "READY") }) {
		t.Errorf("ready twice: %q", before)
	}
	next("STATUS=Ready")
	h.set("copying the master", "converge")
	next("STATUS=Not ready: copying the master")
	h.set("other", "converge")
	// One keep-alive may have been sent between the two.
	if before := next("STATUS=Not ready: other"); len(before) > 1 {
		t.Errorf("sent %q while a loop is stalled", before)
	}
	cancel()
	if before := next("STOPPING=1\nSTATUS=Stopping"); len(before) > 0 {
		t.Errorf("sent %q before STOPPING", before)
	}
	<-ended
}

func TestRunReturnsWithoutServiceManager(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	systemdFromEnv().Run(t.Context(), nil, zap.NewNop())
}

func TestWatchdogOfAnotherProcessIsIgnored(t *testing.T) {
	t.Setenv("WATCHDOG_USEC", "1000000")
	t.Setenv("WATCHDOG_PID", "1")
	if m := systemdFromEnv(); m.watchdog != 0 {
		t.Errorf("watchdog %s, want none", m.watchdog)
	}
}

func TestUnresponsiveManagerDoesNotBlockShutdown(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	filler, err := net.Dial("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	for err == nil { // until the socket's buffer is full
		filler.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		_, err = filler.Write([]byte("X=1"))
	}
	t.Setenv("NOTIFY_SOCKET", socket)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	ended := make(chan struct{})
	go func() { systemdFromEnv().Run(ctx, &fakeHealth{}, zap.NewNop()); close(ended) }()
	select {
	case <-ended:
	case <-time.After(45 * time.Second):
		t.Fatal("Run is still blocked")
	}
}

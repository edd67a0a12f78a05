package flagtest

import (
	"bytes"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Run is the run function of a daemon's command.
type Run func(args []string, getenv func(string) string, stdout, stderr io.Writer) int

// Stderr runs a command that exits by itself, and returns its status and all its output.
func (run Run) Stderr(t *testing.T, args ...string) (code int, stderr string) {
	t.Helper()
	var out, errout bytes.Buffer
	code = run(args, func(string) string { return "" }, &out, &errout)
	return code, out.String() + errout.String()
}

// ExpectFatal expects the command to exit with status 1 and one fatal line that begins with message.
// The beginning matters, because users search for 0.17's messages.
func (run Run) ExpectFatal(t *testing.T, message string, args ...string) {
	t.Helper()
	code, stderr := run.Stderr(t, args...)
	fatalLine := regexp.MustCompile(`^[^\t\n]*\tFATAL\t[^\t\n]*\t` + regexp.QuoteMeta(message) + `.*\n$`)
	if code != 1 || !fatalLine.MatchString(stderr) {
		t.Errorf("%q: exit code %d, output %q, want 1 and one fatal line that begins with %q", args, code, stderr, message)
	}
}

// WithoutStore runs a daemon whose store refuses connections until it has logged the text, and then
// sends SIGTERM to this process. It expects exit status 0, and returns the log.
func (run Run) WithoutStore(t *testing.T, text string, args ...string) string {
	t.Helper()
	w := &logWatcher{text: text, seen: make(chan struct{})}
	ended := make(chan int, 1)
	args = append([]string{
		"--cluster-name", "c", "--store-backend", "etcdv3", "--store-endpoints", closedPort(t), "--store-timeout", "100ms",
	}, args...)
	go func() { ended <- run(args, func(string) string { return "" }, io.Discard, w) }()

	select {
	case <-w.seen:
		if err := syscall.Kill(syscall.Getpid(), syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	case code := <-ended:
		t.Fatalf("exited by itself with exit code %d:\n%s", code, w)
	case <-time.After(30 * time.Second):
		t.Fatalf("did not log %q:\n%s", text, w)
	}
	select {
	case code := <-ended:
		if code != 0 {
			t.Errorf("exit code %d after SIGTERM:\n%s", code, w)
		}
	case <-time.After(30 * time.Second):
		t.Fatalf("still running after SIGTERM:\n%s", w)
	}
	return w.String()
}

func closedPort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

// logWatcher is a log that closes seen once it contains text.
type logWatcher struct {
	text string
	seen chan struct{}

	mu  sync.Mutex
	log bytes.Buffer
}

func (w *logWatcher) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := strings.Contains(w.log.String(), w.text)
	w.log.Write(b)
	if !before && strings.Contains(w.log.String(), w.text) {
		close(w.seen)
	}
	return len(b), nil
}

func (w *logWatcher) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

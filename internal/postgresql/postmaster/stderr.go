package postmaster

import (
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/program"
)

// stderrTimeout bounds the wait for the end of the output, which orphaned processes may keep open.
const stderrTimeout = time.Second

// stderrTail forwards a server's output to standard error and remembers its last fatal error.
type stderrTail struct {
	process *proc.Process
	eof     chan struct{} // closed when no process has the pipe open any more

	mu        sync.Mutex
	fatal     []string  // the last FATAL or PANIC message, with its DETAIL and HINT
	bindError []string  // likewise for the last "could not bind" message
	current   *[]string // the one to which a following DETAIL or HINT belongs, or nil
}

// captureStderr reads from pipe until its end, and closes it.
func captureStderr(pipe io.ReadCloser) *stderrTail {
	t := &stderrTail{eof: make(chan struct{})}
	go func() {
		defer close(t.eof)
		defer pipe.Close()
		lines := &program.LineWriter{OnLine: t.record}
		buffer := make([]byte, 8192)
		for { // not io.Copy: a failed write to standard error must not stop the reading
			n, err := pipe.Read(buffer)
			_, _ = os.Stderr.Write(buffer[:n])
			_, _ = lines.Write(buffer[:n])
			if err != nil {
				return
			}
		}
	}()
	return t
}

// record parses a log line. It drops the values of parameters, which may be secrets.
func (t *stderrTail) record(line string) {
	prefix, message, found := strings.Cut(line, ":  ")
	if !found {
		return
	}
	severity := prefix[strings.LastIndexByte(prefix, ' ')+1:]

	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case severity == "FATAL" || severity == "PANIC":
		t.fatal, t.current = nil, &t.fatal
	case strings.HasPrefix(message, "could not bind "):
		t.bindError, t.current = nil, &t.bindError
	case severity != "DETAIL" && severity != "HINT":
		t.current = nil
	}
	if t.current != nil {
		*t.current = append(*t.current, trailingValue.ReplaceAllString(message, "$1"))
	}
	// The fatal error "could not create any TCP/IP sockets" doesn't name the port.
	if strings.HasPrefix(message, "could not create any ") {
		t.fatal = append(t.fatal, t.bindError...)
	}
}

// fatalError waits for the end of the output and returns the last fatal error, or "".
func (t *stderrTail) fatalError() string {
	select {
	case <-t.eof:
	case <-time.After(stderrTimeout):
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(t.fatal, "; ")
}

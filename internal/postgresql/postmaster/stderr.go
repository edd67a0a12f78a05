package postmaster

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"stolon/internal/postgresql/proc"
)

// stderrTimeout bounds the wait for the end of the output, which orphaned processes may keep open.
const stderrTimeout = time.Second

// stderrTail remembers the last fatal error in a server's log.
type stderrTail struct {
	process *proc.Process
	pipe    io.Closer     // the end that is read
	eof     chan struct{} // closed when reading has ended

	mu        sync.Mutex
	fatal     []string  // the last FATAL or PANIC message, with its DETAIL and HINT
	bindError []string  // likewise for the last "could not bind" message
	current   *[]string // the message to which a following DETAIL or HINT belongs, or nil
}

// teeScript copies its input to its output, and to descriptor 3 for as long as that descriptor has a reader. The script
// exits only when its input is closed, so that the server and its commands can log even if the keeper has exited.
const teeScript = `trap '' HUP INT PIPE TERM; exec "$0" /dev/fd/3`

// captureStderr returns a file for a server's output, which the caller closes once the server has it. The output is
// copied to standard error, and to the stderrTail until its pipe is closed.
func captureStderr() (*stderrTail, *os.File, error) {
	tee, err := exec.LookPath("tee")
	if err != nil {
		return nil, nil, err
	}
	input, output, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer input.Close()
	pipe, copied, err := os.Pipe()
	if err != nil {
		return nil, nil, errors.Join(err, output.Close())
	}
	defer copied.Close()

	cmd := exec.Command("/bin/sh", "-c", teeScript, tee)
	cmd.Env = []string{}
	cmd.Stdin, cmd.Stdout = input, os.Stderr
	cmd.ExtraFiles = []*os.File{copied}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if _, err := proc.Start(cmd); err != nil {
		return nil, nil, errors.Join(err, output.Close(), pipe.Close())
	}

	t := &stderrTail{pipe: pipe, eof: make(chan struct{})}
	go func() {
		defer close(t.eof)
		defer pipe.Close()
		_, _ = io.Copy(&proc.LineWriter{OnLine: t.record}, pipe) // until the server exits or the pipe is closed
	}()
	return t, output, nil
}

// collectedFatalError returns the last fatal error at the end of the logging collector's current file, or ""
// (update_metainfo_datafile in syslogger.c). The postmaster deletes current_logfiles when it starts, so that file is
// not an earlier server's (PostmasterMain in postmaster.c).
func collectedFatalError(dataDir string) string {
	const tailBytes = 16 << 10
	list, _ := os.ReadFile(filepath.Join(dataDir, "current_logfiles")) // there is none without the collector
	first, _, _ := strings.Cut(string(list), "\n")
	name, isText := strings.CutPrefix(first, "stderr ")
	if !isText {
		return ""
	}
	if !filepath.IsAbs(name) {
		name = filepath.Join(dataDir, name)
	}
	file, err := os.Open(name)
	if err != nil {
		return ""
	}
	defer file.Close()

	var t stderrTail
	_, _ = file.Seek(-tailBytes, io.SeekEnd) // a shorter file is read from its start
	_, _ = io.Copy(&proc.LineWriter{OnLine: t.record}, file)
	return strings.Join(t.fatal, "; ")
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
	case strings.HasPrefix(message, "the database system is "), strings.HasPrefix(message, "terminating "):
		t.current = nil // the fatal error of a client or of a WAL receiver is a consequence
	case strings.HasPrefix(message, "starting PostgreSQL"):
		t.fatal, t.current = nil, nil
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

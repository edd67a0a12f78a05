package postgresql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/redact"
)

// program run once to its end.
type program struct {
	name string
	args []string
	// secret is what the program finds in the file secretPath: it exists in
	// memory only, and for this program only.
	secret string
	dir    string       // working directory; "" is the keeper's
	env    []string     // beside the inherited
	line   func(string) // gets each line that the program prints; may be nil
}

// secretPath is where a program with a secret finds it: its first descriptor
// after the standard ones.
const secretPath = "/proc/self/fd/3"

// run runs a program. When ctx ends, it and what it started are killed; they
// don't outlive the keeper either.
func (i *Instance) run(ctx context.Context, p program) error {
	path, err := i.programPath(p.name)
	if err != nil {
		return err
	}
	out := &lineWriter{each: p.line}
	cmd := exec.CommandContext(ctx, path, p.args...)
	cmd.Env = toolEnvironment()
	if filepath.IsAbs(p.name) { // not PostgreSQL's: the shell for a user's command
		cmd.Env = userEnvironment()
	}
	cmd.Env = append(cmd.Env, p.env...)
	cmd.Dir = p.dir
	cmd.Stdout, cmd.Stderr = out, out
	// Without a terminal, what would ask for a password there fails instead of
	// waiting for ever.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	if p.secret != "" {
		f, err := secretFile(p.secret)
		if err != nil {
			return err
		}
		defer f.Close()
		cmd.ExtraFiles = []*os.File{f}
	}
	// The kernel counts the end of the thread that started it as our death.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err = cmd.Run()
	out.flush()
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if len(out.last) > 0 {
		return fmt.Errorf("%s: %w: %s", p.name, err, strings.Join(out.last, "; "))
	}
	return fmt.Errorf("%s: %w", p.name, err)
}

// secretFile returns a file without a name, which can only be reached through its
// descriptor.
func secretFile(content string) (*os.File, error) {
	fd, err := unix.MemfdCreate("stolon", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a file in memory: %w", err)
	}
	f := os.NewFile(uintptr(fd), "memfd")
	_, err = f.WriteString(content)
	// libpq takes no password from a file that others could read.
	if err = errors.Join(err, f.Chmod(0o600)); err != nil {
		f.Close()
		return nil, fmt.Errorf("write a file in memory: %w", err)
	}
	return f, nil
}

// lineWriter cuts what a program prints into lines and keeps the last few, for
// the error.
type lineWriter struct {
	each func(string)
	rest []byte
	last []string
}

const (
	linesKept   = 4
	longestLine = 4096 // bytes; what is longer is cut
)

func (w *lineWriter) Write(b []byte) (int, error) {
	for more := b; len(more) > 0; {
		line, after, ended := more, []byte(nil), false
		if n := bytes.IndexAny(more, "\r\n"); n >= 0 {
			line, after, ended = more[:n], more[n+1:], true
		}
		w.rest = append(w.rest, line[:min(len(line), longestLine-len(w.rest))]...)
		if ended {
			w.flush()
		}
		more = after
	}
	return len(b), nil
}

func (w *lineWriter) flush() {
	w.line(string(w.rest))
	w.rest = w.rest[:0]
}

func (w *lineWriter) line(s string) {
	s = strings.TrimSpace(s)
	if s == "" || strings.Contains(s, "STATEMENT:") { // initdb shows the one that sets the password
		return
	}
	s = new(redact.Redactor).Text(s) // a user's command may print any
	w.last = append(w.last, s)
	w.last = w.last[max(0, len(w.last)-linesKept):]
	if w.each != nil {
		w.each(s)
	}
}

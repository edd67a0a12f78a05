// Package hook runs the shell commands that operators attach to events with flags. Start with Command.
package hook

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// DefaultTimeout is the default of --hook-timeout.
	DefaultTimeout = 5 * time.Second
	// outputTimeout is how long the output is read after the shell has exited. Without this limit, a child of the shell
	// that keeps the pipe open would block the hook.
	outputTimeout = 100 * time.Millisecond
	// maxOutput is how many bytes of the output an error contains.
	maxOutput = 1024
)

// Func runs a hook with additional environment variables, each NAME=value, and waits for it.
type Func func(ctx context.Context, env ...string) error

// Command returns a Func that runs line with /bin/sh, or nil if line is "". At the timeout, or when the Func's context
// ends, the command's process group is killed. The error contains the beginning of the output.
func Command(line string, timeout time.Duration) Func {
	if line == "" {
		return nil
	}
	return func(ctx context.Context, env ...string) error {
		ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("killed after %s (--hook-timeout)", timeout))
		defer cancel()

		var out output
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
		cmd.Env = append(slices.DeleteFunc(os.Environ(), isOwnPassword), env...)
		cmd.Stdout = &out
		cmd.Stderr = &out
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
		cmd.WaitDelay = outputTimeout

		err := cmd.Run()
		if cmd.ProcessState != nil && cmd.ProcessState.Success() {
			return nil
		}
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return fmt.Errorf("%w; output: %q", err, strings.TrimSpace(string(out)))
	}
}

// isOwnPassword reports whether an environment variable sets a password of a stolon daemon.
func isOwnPassword(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	own := strings.HasPrefix(name, "STKEEPER_") || strings.HasPrefix(name, "STPROXY_")
	return own && strings.HasSuffix(name, "PASSWORD")
}

// output keeps the first maxOutput bytes that are written to it.
type output []byte

func (o *output) Write(b []byte) (int, error) {
	*o = append(*o, b[:min(len(b), maxOutput-len(*o))]...)
	return len(b), nil
}

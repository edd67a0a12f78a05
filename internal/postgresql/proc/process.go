// Package proc deals with the processes of the local PostgreSQL installation.
//
// Tracker finds, watches and signals the processes of one data directory. It refers to them by pidfd, so a reused
// process ID is never mistaken for one of them. Runner runs PostgreSQL's utilities and the user's shell commands,
// with a controlled environment and without exposing secrets. SocketLayout knows where the server listens, and
// connects to it without trusting whoever else may listen there.
package proc

import (
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Process is a handle on a process. Its methods may be called concurrently.
type Process struct {
	PID int

	exited     chan struct{}
	exitStatus string // written before exited is closed

	mu    sync.Mutex // guards pidfd; never held across a wait
	pidfd int        // -1 once the process has exited
}

// Open returns a handle on an existing process. The handle is released when the process exits.
func Open(pid int) (*Process, error) {
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, fmt.Errorf("open process %d: %w", pid, err)
	}
	return watch(pid, pidfd, nil), nil
}

// Start starts cmd and returns a handle on the child, which is reaped when it exits.
func Start(cmd *exec.Cmd) (*Process, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	// The process ID can't be reused before cmd.Wait is called.
	pidfd, err := unix.PidfdOpen(cmd.Process.Pid, 0)
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, fmt.Errorf("open process %d: %w", cmd.Process.Pid, err)
	}
	return watch(cmd.Process.Pid, pidfd, cmd), nil
}

// watch takes ownership of pidfd. child is nil unless the process is a child of this one.
func watch(pid, pidfd int, child *exec.Cmd) *Process {
	p := &Process{PID: pid, pidfd: pidfd, exited: make(chan struct{})}
	go func() {
		waitForExit(pidfd)
		if child != nil {
			p.exitStatus = "exit status 0"
			if err := child.Wait(); err != nil {
				p.exitStatus = err.Error()
			}
		}

		p.mu.Lock()
		_ = unix.Close(pidfd)
		p.pidfd = -1
		p.mu.Unlock()
		close(p.exited)
	}()
	return p
}

func waitForExit(pidfd int) {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, -1)
		if n > 0 {
			return
		}
		if err != nil && !errors.Is(err, unix.EINTR) { // ENOMEM says nothing about the process
			time.Sleep(pollInterval)
		}
	}
}

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Alive reports whether the process has not exited yet.
func (p *Process) Alive() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// ExitStatus describes how the process has exited, for example "signal: killed". It is empty if the
// process is alive or is not a child of this one.
func (p *Process) ExitStatus() string {
	if p.Alive() {
		return ""
	}
	return p.exitStatus
}

// Signal sends a signal to the process. It is not an error if the process has exited.
func (p *Process) Signal(signal unix.Signal) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pidfd < 0 {
		return nil
	}
	if err := unix.PidfdSendSignal(p.pidfd, signal, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("send signal %v to process %d: %w", signal, p.PID, err)
	}
	return nil
}

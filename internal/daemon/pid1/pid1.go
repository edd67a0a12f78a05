// Package pid1 lets the keeper be process 1 of a container. Process 1 becomes a minimal init that
// runs the real keeper as its child. Linux only.
package pid1

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"stolon/internal/log"
)

const (
	// orphanStopTimeout bounds the graceful stop of the processes that outlive the last child.
	orphanStopTimeout = time.Minute
	// restartBackoff precedes the restart of a crashed child. If PostgreSQL has died with its
	// keeper, a standby has been promoted by then, which is faster than crash recovery may be.
	restartBackoff = 2 * time.Second
)

// Run runs this program with args as a child, forwards signals to it, and reaps orphans.
// It returns the child's exit status.
//
// A child that crashed or was killed is restarted. If the container ended instead, PostgreSQL would
// die with the keeper, and its address would stop responding, which is weaker evidence for the
// other keepers than a refused connection.
//
// A crashed keeper leaves PostgreSQL running. If no keeper follows, because the container is being
// stopped or the restart failed, Run shuts PostgreSQL down cleanly before it returns.
func Run(args []string, stderr io.Writer) (status int) {
	out := log.NewOutput(stderr) // a restart must not wait for the log's reader
	defer out.Close()

	program, err := os.Executable()
	if err != nil {
		fmt.Fprintln(out, err)
		return 1
	}
	return supervise(append([]string{program}, args...), out)
}

func supervise(argv []string, out io.Writer) (status int) {
	c := newChild()
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2)
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE) // the log's reader may exit
	go func() {
		for s := range signals {
			c.signal(s)
		}
	}()
	defer func() {
		signal.Stop(signals)
		close(signals)
	}()
	defer stopOrphans(out)

	for {
		if err := c.start(argv); err != nil {
			fmt.Fprintln(out, err)
			return 1
		}
		exit := c.wait()
		if !crashed(exit) {
			return exit.ExitStatus()
		}

		select {
		case <-c.stopRequested:
			return 1
		default:
		}
		fmt.Fprintf(out, "%s has crashed or was killed (%s), starting it again\n", argv[0], describe(exit))
		select {
		case <-c.stopRequested:
			return 1
		case <-time.After(restartBackoff):
		}
	}
}

// crashed reports whether the process was killed or panicked. Go exits with status 2 after a
// panic, and the keeper uses that status for nothing else.
func crashed(exit unix.WaitStatus) bool { return exit.Signaled() || exit.ExitStatus() == 2 }

func describe(exit unix.WaitStatus) string {
	if exit.Signaled() {
		return exit.Signal().String()
	}
	return fmt.Sprint("exit status ", exit.ExitStatus())
}

// child is the supervised process, across its restarts.
type child struct {
	stopRequested chan struct{} // closed by the first SIGTERM or SIGINT

	mu         sync.Mutex
	process    *os.Process
	stopSignal os.Signal // nil until a stop is requested
}

func newChild() *child {
	return &child{stopRequested: make(chan struct{})}
}

// start starts the child in its own process group. Otherwise the child would receive a terminal's signals twice, and
// the second signal would make it exit immediately.
func (c *child) start(argv []string) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	p, err := os.StartProcess(argv[0], argv, &os.ProcAttr{
		Files: []*os.File{os.Stdin, os.Stdout, os.Stderr},
		Sys:   &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		return fmt.Errorf("start %s: %w", argv[0], err)
	}
	c.process = p

	if c.stopSignal != nil {
		_ = p.Signal(c.stopSignal) // the signal arrived while no child was running
	}
	return nil
}

func (c *child) signal(s os.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s == unix.SIGTERM || s == unix.SIGINT {
		if c.stopSignal == nil {
			close(c.stopRequested)
		}
		c.stopSignal = s
	}
	if c.process != nil {
		_ = c.process.Signal(s) // it may have exited
	}
}

// wait reaps processes until the child is one of them, and returns how it exited.
func (c *child) wait() unix.WaitStatus {
	for {
		var exit unix.WaitStatus
		pid, err := unix.Wait4(-1, &exit, 0, nil)
		if err != nil && !errors.Is(err, unix.EINTR) {
			panic(fmt.Sprintf("wait for process %d: %v", c.process.Pid, err)) // a child exists until it is reaped
		}
		if pid == c.process.Pid {
			return exit
		}
	}
}

// stopOrphans sends SIGINT, which is PostgreSQL's fast shutdown, to the processes that were
// reparented to this one. It returns when they have exited, or after orphanStopTimeout.
func stopOrphans(out io.Writer) {
	orphans := children()
	if len(orphans) == 0 {
		return
	}
	fmt.Fprintf(out, "stopping %d remaining processes\n", len(orphans))
	for _, pid := range orphans {
		_ = unix.Kill(pid, unix.SIGINT) // it may have exited
	}

	deadline := time.Now().Add(orphanStopTimeout)
	for time.Now().Before(deadline) {
		if _, err := unix.Wait4(-1, nil, unix.WNOHANG, nil); errors.Is(err, unix.ECHILD) {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// children returns the PIDs of this process's children, except zombies.
func children() []int {
	processes, _ := procfs.AllProcs() // without /proc none can be found
	var pids []int
	for _, p := range processes {
		stat, err := p.Stat() // fails if it has exited
		if err == nil && stat.PPID == os.Getpid() && stat.State != "Z" {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

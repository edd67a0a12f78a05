package proc

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"stolon/internal/mono"
)

const (
	pollInterval = 10 * time.Millisecond
	// killTimeout is how long Terminate waits after SIGQUIT before it sends SIGKILL.
	killTimeout = time.Second
)

// A Filter selects processes. It rejects a process that it can't inspect.
type Filter func(procfs.Proc) bool

// ServerIn selects the postmaster of a data directory and its children, but no zombies.
func ServerIn(dataDir string) Filter {
	return func(p procfs.Proc) bool { return runsPostgres(p) && sameFile(pathOf(p, "cwd"), dataDir) }
}

// WithEnv selects the processes that were started with a variable, given as NAME=value.
func WithEnv(assignment string) Filter {
	return func(p procfs.Proc) bool { return slices.Contains(environmentOf(p.PID), assignment) }
}

// environmentOf returns the environment with which a process was started, or nil if it can't be read.
func environmentOf(pid int) []string {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return nil
	}
	env, _ := p.Environ() // the process may have ended, or be another user's
	return env
}

// Matches reports whether the process exists and is selected.
func (f Filter) Matches(pid int) bool {
	p, err := procfs.NewProc(pid)
	return err == nil && f(p)
}

// List returns the IDs of the selected processes.
func (f Filter) List() ([]int, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	var pids []int
	for _, p := range all {
		if f(p) {
			pids = append(pids, p.PID)
		}
	}
	return pids, nil
}

// Signal sends a signal to a process if it is still selected; its ID may have been reused.
func (f Filter) Signal(pid int, signal unix.Signal) {
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return // it has exited
	}
	defer func() { _ = unix.Close(pidfd) }()
	if f.Matches(pid) {
		_ = unix.PidfdSendSignal(pidfd, signal, nil, 0) // fails only if it has exited
	}
}

// Terminate terminates the selected processes and returns when none is left.
func (f Filter) Terminate(ctx context.Context) error {
	start := time.Now()
	for {
		pids, err := f.List()
		if err != nil || len(pids) == 0 {
			return err
		}

		signal := unix.SIGQUIT
		if time.Since(start) > killTimeout {
			signal = unix.SIGKILL
		}
		for _, pid := range pids {
			f.Signal(pid, signal)
		}
		if !mono.Sleep(ctx, pollInterval) {
			return fmt.Errorf("terminate orphaned processes %v: %w", pids, ctx.Err())
		}
	}
}

// Title returns the title of a postmaster's child, such as "archiver archiving
// 000000010000000000000003" (init_ps_display in ps_status.c). It is empty for all other processes.
func Title(pid int) string {
	args := CommandLine(pid)
	if len(args) == 0 {
		return ""
	}
	title, ok := strings.CutPrefix(args[0], "postgres: ")
	if !ok {
		return ""
	}
	return strings.TrimSpace(title)
}

// CommandLine returns the arguments of a process, or nil if they are unreadable.
func CommandLine(pid int) []string {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return nil
	}
	args, err := p.CmdLine()
	if err != nil {
		return nil
	}
	return args
}

// children returns the IDs of the children of a process that has one thread, oldest first.
func children(pid int) []int {
	list, _ := os.ReadFile(childrenFile(pid)) // it may have exited
	var pids []int
	for field := range strings.FieldsSeq(string(list)) {
		if child, err := strconv.Atoi(field); err == nil {
			pids = append(pids, child)
		}
	}
	return pids
}

func childrenFile(pid int) string {
	return pathOf(procfs.Proc{PID: pid}, "task/"+strconv.Itoa(pid)+"/children")
}

// IsZombie reports whether a process has exited but has not been reaped.
func IsZombie(pid int) bool { return stateOf(pid) == "Z" }

// stateOf returns the state of a process as in ps, or "".
func stateOf(pid int) string { return statOf(pid).State }

func statOf(pid int) procfs.ProcStat {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}
	}
	stat, _ := p.Stat() // it may have exited
	return stat
}

// A Server is a process of any PostgreSQL server on this host, which may run in a container. The
// paths are below /proc, so they are valid in this process.
type Server struct {
	DataDir string // a symbolic link
	Root    string // its root directory
}

// OtherServers returns the server processes that don't belong to dataDir.
func OtherServers(dataDir string) ([]Server, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	var servers []Server
	for _, p := range all {
		if runsPostgres(p) && !sameFile(pathOf(p, "cwd"), dataDir) {
			servers = append(servers, Server{DataDir: pathOf(p, "cwd"), Root: pathOf(p, "root")})
		}
	}
	return servers, nil
}

// RunsIn reports whether dataDir is the server's working directory now.
func (s Server) RunsIn(dataDir string) bool { return sameFile(s.DataDir, dataDir) }

// Resolves reports whether the server's path theirs refers to the same file as our path ours.
func (s Server) Resolves(theirs, ours string) bool {
	root, err := os.Open(s.Root)
	if err != nil {
		return false // the process has exited
	}
	defer root.Close()

	// Any other call would follow an absolute symbolic link from our root, and so find our file instead of theirs.
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT}
	fd, err := unix.Openat2(int(root.Fd()), theirs, &how)
	if err != nil { // Linux before 5.6 lacks the call, and a file that is wrongly taken as shared only costs a base backup
		return sameFile(filepath.Join(s.Root, theirs), ours)
	}
	defer func() { _ = unix.Close(fd) }()
	return sameFile("/proc/self/fd/"+strconv.Itoa(fd), ours)
}

func runsPostgres(p procfs.Proc) bool {
	executable, err := p.Executable()
	return err == nil && filepath.Base(strings.TrimSuffix(executable, " (deleted)")) == "postgres"
}

// pathOf returns the path of a link in /proc/PID. Unlike the link's target, that path is
// meaningful outside of the process's mount namespace.
func pathOf(p procfs.Proc, link string) string {
	return filepath.Join(procfs.DefaultMountPoint, strconv.Itoa(p.PID), link)
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// IsBlocked reports whether a process is stopped, or in an uninterruptible wait, which is usually for a disk.
func IsBlocked(pid int) bool { return strings.ContainsAny(stateOf(pid), "TtD") }

// AwaitsDisk reports whether a process is in an uninterruptible wait, which is usually for a disk.
func AwaitsDisk(pid int) bool { return stateOf(pid) == "D" }

package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// postmaster is a running one, held by a pidfd: another process that gets its
// number can't be taken for it.
type postmaster struct {
	pid    int
	cmd    *exec.Cmd     // nil: adopted, not our child
	exited chan struct{} // closed when it has ended
	why    string        // how our child ended; set before exited is closed
	said   *lastWords    // nil: not captured

	mu    sync.Mutex // guards what follows; the calls under it don't wait
	pidfd int
	ended bool
}

// newPostmaster returns a handle on the process, which exists: our own child, or one
// that find has checked.
func newPostmaster(pid, pidfd int, cmd *exec.Cmd, said *lastWords) *postmaster {
	p := &postmaster{pid: pid, pidfd: pidfd, cmd: cmd, said: said, exited: make(chan struct{})}
	go p.watch()
	return p
}

// watch returns when the process has ended.
func (p *postmaster) watch() {
	awaitEnd(p.pidfd)
	if p.cmd != nil {
		if err := p.cmd.Wait(); err != nil {
			p.why = err.Error()
		} else {
			p.why = "exit status 0"
		}
	}
	p.mu.Lock()
	unix.Close(p.pidfd)
	p.ended = true
	p.mu.Unlock()
	close(p.exited)
}

// unexpected returns how the process, which has ended, did so.
func (p *postmaster) unexpected() error {
	why := p.why
	if p.said != nil {
		if words := p.said.String(); words != "" {
			why += ": " + words
		}
	}
	if why == "" {
		return errors.New("postgres exited unexpectedly")
	}
	return fmt.Errorf("postgres exited unexpectedly: %s", why)
}

// awaitEnd returns when the process has ended.
func awaitEnd(pidfd int) {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, -1)
		if n > 0 {
			return
		}
		if err != nil && err != unix.EINTR { // no memory: that it couldn't look is no sign of death
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// signal signals the process. It returns nil when that has ended already.
func (p *postmaster) signal(s unix.Signal) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return nil
	}
	if err := unix.PidfdSendSignal(p.pidfd, s, nil, 0); err != nil && err != unix.ESRCH {
		return fmt.Errorf("signal %v to postmaster %d: %w", s, p.pid, err)
	}
	return nil
}

func (p *postmaster) alive() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Exited returns a channel that is closed when the postmaster that runs now has ended,
// whichever program started it; nil when none runs.
func (i *Instance) Exited() <-chan struct{} {
	p, err := i.runningPostmaster()
	if err != nil {
		i.log.Warn("can't tell whether postgres runs", zap.Error(err))
	}
	if p == nil {
		return nil
	}
	return p.exited
}

// runningPostmaster returns the postmaster that runs, nil for none. One that another
// process started is adopted.
func (i *Instance) runningPostmaster() (*postmaster, error) {
	i.mu.Lock()
	known := i.postmaster
	i.mu.Unlock()
	if known != nil && known.alive() {
		return known, nil
	}
	pid, pidfd, err := find(i.o.DataDir)
	if err != nil || pid == 0 {
		return nil, err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.postmaster != nil && i.postmaster.alive() { // found by another caller meanwhile
		unix.Close(pidfd)
		return i.postmaster, nil
	}
	i.postmaster = newPostmaster(pid, pidfd, nil, nil)
	return i.postmaster, nil
}

// find looks for the postmaster that owns the data directory. It takes hold of
// the process first and checks then that it is one: a number read from a file
// may belong to another process by now. pid is 0 when none runs.
func find(dir string) (pid, pidfd int, err error) {
	file, err := readPostmasterFile(dir)
	if err != nil || file.pid <= 0 {
		return 0, 0, err
	}
	pidfd, err = unix.PidfdOpen(file.pid, 0)
	if err == unix.ESRCH || err == unix.EINVAL || err == unix.ENOENT { // the last two: a thread of another process
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, fmt.Errorf("open process %d: %w", file.pid, err)
	}
	if !isPostgres(file.pid, dir) || isBackend(file.pid) {
		unix.Close(pidfd)
		return 0, 0, nil
	}
	return file.pid, pidfd, nil
}

// isPostgres reports whether the process runs PostgreSQL's server program in
// the data directory. A zombie does not.
func isPostgres(pid int, dir string) bool {
	return runsPostgres(pid) && sameFile(filepath.Join("/proc", strconv.Itoa(pid), "cwd"), dir)
}

// runsPostgres reports whether the process runs PostgreSQL's server program anywhere.
func runsPostgres(pid int) bool {
	program, err := os.Readlink(filepath.Join("/proc", strconv.Itoa(pid), "exe"))
	return err == nil && filepath.Base(strings.TrimSuffix(program, " (deleted)")) == "postgres"
}

// zombie reports whether the process has ended, but its parent has not reaped it yet.
func zombie(pid int) bool {
	stat, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
	_, state, ok := strings.Cut(string(stat), ") ")
	return err == nil && ok && strings.HasPrefix(state, "Z")
}

func isBackend(pid int) bool { return backendTitle(pid) != "" }

// backendTitle returns what a child of a postmaster says that it does; "" for other
// processes.
func backendTitle(pid int) string {
	line, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
	title, ok := strings.CutPrefix(string(line), "postgres: ")
	if err != nil || !ok {
		return ""
	}
	title, _, _ = strings.Cut(title, "\x00")
	return strings.TrimSpace(title)
}

// postmasterFile is what a running postmaster tells in postmaster.pid.
type postmasterFile struct {
	pid           int    // 0 without a file; negative for a single-user server
	address, port string // where it listens, the first address of several; "" before it does
	socketDir     string // the first of unix_socket_directories; "" before it listens there
	status        string // "starting", "standby", "ready", "stopping"; "" before it listens
}

func readPostmasterFile(dir string) (postmasterFile, error) {
	text, err := os.ReadFile(filepath.Join(dir, "postmaster.pid"))
	if errors.Is(err, fs.ErrNotExist) {
		return postmasterFile{}, nil
	}
	if err != nil {
		return postmasterFile{}, err
	}
	return parsePostmasterFile(string(text)), nil
}

// parsePostmasterFile reads postmaster.pid. A file that is still being written counts
// as none.
func parsePostmasterFile(text string) postmasterFile {
	lines := strings.Split(text, "\n")
	pid, err := strconv.ParseInt(strings.TrimSpace(lines[0]), 10, 32)
	if err != nil || len(lines) < 2 {
		return postmasterFile{}
	}
	f := postmasterFile{pid: int(pid)}
	if len(lines) >= 8 {
		f.port, f.address, f.status = strings.TrimSpace(lines[3]), strings.TrimSpace(lines[5]), strings.TrimSpace(lines[7])
		f.socketDir = lines[4]
	}
	return f
}

// stopByForce is when an immediate stop is made a kill: by then the postmaster
// would have killed its own children. One that doesn't run can't see the signal.
const stopByForce = 10 * time.Second

// Stop ends the postmaster and waits for its end. Stopping a stopped one is fine.
func (i *Instance) Stop(ctx context.Context, mode StopMode) error {
	p, err := i.runningPostmaster()
	if err != nil || p == nil {
		return err
	}
	switch mode {
	case Immediate:
		err = p.signal(unix.SIGQUIT)
	case FastWithoutArchiver:
		err = i.shutDownWithoutArchiver(p)
		grace := time.AfterFunc(archiveCommandGrace, i.terminateArchiveCommand)
		defer grace.Stop()
	default:
		err = i.shutDown(p)
	}
	if err != nil {
		return err
	}
	slow := time.AfterFunc(slowStop, i.tellWhatRuns)
	defer slow.Stop()
	var force <-chan time.Time
	if mode == Immediate {
		t := time.NewTimer(stopByForce)
		defer t.Stop()
		force = t.C
	}
	select {
	case <-p.exited:
		return nil
	case <-force:
		i.log.Warn("the postmaster does not react, killing it", zap.Int("pid", p.pid))
		if err := p.signal(unix.SIGKILL); err != nil {
			return err
		}
		if err := endOrphans(ctx, i.o.DataDir); err != nil {
			return err
		}
		select {
		case <-p.exited:
			return nil
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	return fmt.Errorf("stop postmaster %d (%s): %w", p.pid, mode, ctx.Err())
}

// slowStop is how long a stop may take before the log says what it waits for.
const slowStop = 3 * time.Second

// tellWhatRuns logs the server processes that a stop waits for, by the titles
// that they give themselves: "archiver archiving 000000010000000000000003" runs
// the archive command for that file.
func (i *Instance) tellWhatRuns() {
	pids, err := orphans(i.o.DataDir)
	if err != nil {
		i.log.Debug("cannot list the server's processes", zap.Error(err))
	}
	var titles []string
	for _, pid := range pids {
		if title := backendTitle(pid); title != "" {
			titles = append(titles, title)
		}
	}
	if len(titles) > 0 {
		i.log.Warn("postgres is still stopping, it waits for its processes", zap.Strings("processes", titles))
	}
}

// endOrphans ends the server processes that a dead postmaster left in the data
// directory. They notice its death only between two statements; until then
// they hold the shared memory, so that no new postmaster starts, and could
// still acknowledge a commit.
func endOrphans(ctx context.Context, dir string) error {
	return endProcesses(ctx, func(pid int) bool { return isPostgres(pid, dir) })
}

// endProcesses ends the processes that the function wants, and returns when none is left.
func endProcesses(ctx context.Context, want func(pid int) bool) error {
	sig, since := unix.SIGQUIT, time.Now()
	for {
		pids, err := processes(want)
		if err != nil || len(pids) == 0 {
			return err
		}
		if time.Since(since) > time.Second {
			sig = unix.SIGKILL
		}
		for _, pid := range pids {
			signalProcess(pid, want, sig)
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("end the processes %v that were left behind: %w", pids, ctx.Err())
		}
	}
}

// signalServerProcess signals the process if it is one of the server whose data directory is
// dir.
func signalServerProcess(pid int, dir string, s unix.Signal) {
	signalProcess(pid, func(pid int) bool { return isPostgres(pid, dir) }, s)
}

// signalProcess signals the process if the function still wants it: its number may be
// another's by now.
func signalProcess(pid int, want func(pid int) bool, s unix.Signal) {
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return // it has ended
	}
	defer unix.Close(pidfd)
	if want(pid) {
		// Without effect on one that ended; the next look tells.
		_ = unix.PidfdSendSignal(pidfd, s, nil, 0)
	}
}

func orphans(dir string) ([]int, error) {
	return processes(func(pid int) bool { return isPostgres(pid, dir) })
}

// processes returns the processes that the function wants.
func processes(want func(pid int) bool) ([]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && want(pid) {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

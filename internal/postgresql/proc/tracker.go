package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Tracker knows the postmaster of one data directory and its children. The postmaster, the client
// and the data directory of an instance share one Tracker. Its methods may be called concurrently.
type Tracker struct {
	dataDir string

	mu         sync.Mutex // never held across I/O or a wait
	postmaster *Process   // the latest postmaster, which may have exited
	refusing   PIDFile    // see RecordLoginRefused
	waiter     lockWaiter // see FindLockWaiter

	ioCounts map[int]ioCount // see HasLongDiskWait; replaced under mu, and never modified
}

// NewTracker returns the tracker of a data directory. It does no I/O.
func NewTracker(dataDir string) *Tracker { return &Tracker{dataDir: dataDir} }

// Track records that p is the postmaster.
func (t *Tracker) Track(p *Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.postmaster = p
}

// Latest returns the latest postmaster that was started or found, even if it has exited, or nil.
func (t *Tracker) Latest() *Process {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.postmaster
}

// Running returns the running postmaster, or nil. It adopts a postmaster that another process has started.
func (t *Tracker) Running() (*Process, error) {
	if p := t.Latest(); p != nil && p.Alive() {
		return p, nil
	}
	pid, pidfd, err := findPostmaster(t.dataDir)
	if err != nil || pid == 0 {
		return nil, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.postmaster != nil && t.postmaster.Alive() { // a concurrent call has found the postmaster
		_ = unix.Close(pidfd)
		return t.postmaster, nil
	}
	t.postmaster = watch(pid, pidfd, nil)
	return t.postmaster, nil
}

// RequireStopped returns an error that names the operation if a postmaster is running.
func (t *Tracker) RequireStopped(operation string) error {
	postmaster, err := t.Running()
	if err != nil {
		return err
	}
	if postmaster != nil {
		return fmt.Errorf("%s: postmaster %d is running", operation, postmaster.PID)
	}
	return nil
}

// RecordLoginRefused records whether the server with that postmaster.pid has refused the latest login because it
// accepts no connections. With restart_after_crash, nothing else shows when a standby recovers from a crash.
func (t *Tracker) RecordLoginRefused(file PIDFile, refused bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refusing = PIDFile{}
	if refused {
		t.refusing = file
	}
}

// IsReady reports whether the server with that postmaster.pid accepts connections, as far as that is known.
func (t *Tracker) IsReady(file PIDFile) bool {
	t.mu.Lock()
	refusing := t.refusing
	t.mu.Unlock()
	return file.Status == StatusReady && file != refusing && !t.AwaitsLock()
}

// findPostmaster returns the postmaster that owns a data directory, or pid 0. It opens the process
// before it checks its identity, because the ID in postmaster.pid may have been reused.
func findPostmaster(dataDir string) (pid, pidfd int, err error) {
	file, err := ReadPIDFile(dataDir)
	if err != nil || file.PID <= 0 {
		return 0, 0, err
	}

	pidfd, err = unix.PidfdOpen(file.PID, 0)
	isThread := errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT)
	if isThread || errors.Is(err, unix.ESRCH) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, fmt.Errorf("open process %d: %w", file.PID, err)
	}

	if !ServerIn(dataDir).Matches(file.PID) || Title(file.PID) != "" {
		_ = unix.Close(pidfd)
		return 0, 0, nil
	}
	return file.PID, pidfd, nil
}

// SignalChild sends a signal to a process if it belongs to the server.
func (t *Tracker) SignalChild(pid int, signal unix.Signal) { ServerIn(t.dataDir).Signal(pid, signal) }

// TerminateChildren sends SIGTERM to those of the processes that still belong to the server. It doesn't wait for them.
func (t *Tracker) TerminateChildren(pids ...int) {
	for _, pid := range pids {
		t.SignalChild(pid, unix.SIGTERM)
	}
}

// TerminateArchiveCommand sends SIGTERM to the archiver's process group, which includes its running command
// (InitPostmasterChild in miscinit.c).
func (t *Tracker) TerminateArchiveCommand() {
	for _, pid := range t.Archivers() {
		_ = unix.Kill(-pid, unix.SIGTERM) // the archiver may have exited
	}
}

// Children returns the titles of the postmaster's children, ordered as in /proc.
func (t *Tracker) Children() ([]string, error) {
	pids, err := ServerIn(t.dataDir).List()
	var titles []string
	for _, pid := range pids {
		if title := Title(pid); title != "" {
			titles = append(titles, title)
		}
	}
	return titles, err
}

// Archivers returns the process ID of the server's archiver, if it has one.
func (t *Tracker) Archivers() []int { return t.processesOfType("archiver") }

// WALSenders returns the process IDs of the WAL senders.
func (t *Tracker) WALSenders() []int { return t.processesOfType("walsender") }

func (t *Tracker) processesOfType(backendType string) []int {
	pids, _ := ServerIn(t.dataDir).List() // without /proc no other process is found either
	return slices.DeleteFunc(pids, func(pid int) bool { return !hasType(pid, backendType) })
}

// StalledLogins returns the process IDs of the children of a postmaster whose clients have sent no startup packet for
// at least timeout. Such a child has no title yet (BackendInitialize in backend_startup.c).
func (p *Process) StalledLogins(timeout time.Duration) []int {
	return slices.DeleteFunc(children(p.PID), func(pid int) bool { return Title(pid) != "" || ageOf(pid) < timeout })
}

// WALSenderTitles returns the titles of the WAL senders, which end with the position up to which each has sent WAL
// (XLogSendPhysical in walsender.c).
func (p *Process) WALSenderTitles() string {
	var titles []string
	for _, pid := range children(p.PID) {
		if title := Title(pid); titleHasType(title, "walsender") {
			titles = append(titles, title)
		}
	}
	return strings.Join(titles, "\n")
}

// StartupRunsCommand reports whether the startup process of a postmaster is running a command. PostgreSQL has no wait
// event for that before version 15, and can't be asked for it before recovery is consistent.
func (p *Process) StartupRunsCommand() bool { return len(children(p.childOfType("startup"))) > 0 }

// ArchiveCommandAge returns how long the archiver of a postmaster has been running its current command, or 0 if it runs
// none or that is unknown.
func (p *Process) ArchiveCommandAge() time.Duration {
	commands := children(p.childOfType("archiver"))
	if len(commands) == 0 {
		return 0
	}
	return ageOf(commands[len(commands)-1])
}

// ageOf returns the time since a process was started, or 0 if that is unknown.
func ageOf(pid int) time.Duration {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}

	var sinceBoot unix.Timespec
	stat, err := process.Stat()
	if err != nil || unix.ClockGettime(unix.CLOCK_BOOTTIME, &sinceBoot) != nil {
		return 0
	}
	const tick = 10 * time.Millisecond // USER_HZ is 100
	return time.Duration(sinceBoot.Nano()) - time.Duration(stat.Starttime)*tick
}

// CheckpointerWrites returns how many bytes the checkpointer of a postmaster has written, or 0 if that is unknown.
// Before PostgreSQL 15, crash recovery has no checkpointer, and the startup process writes the checkpoint.
func (p *Process) CheckpointerWrites() uint64 {
	return ioCounters(cmp.Or(p.childOfType("checkpointer"), p.StartupPID())).WChar
}

// HasOnlyLastChildren reports whether a postmaster has no children but those that outlive its shutdown checkpoint,
// and its checkpointer doesn't wait for a disk (PostmasterStateMachine in postmaster.c).
func (p *Process) HasOnlyLastChildren() bool {
	return !slices.ContainsFunc(children(p.PID), func(pid int) bool {
		return (!isLastChild(pid) && Title(pid) != "") || (hasType(pid, "checkpointer") && AwaitsDisk(pid))
	})
}

// isLastChild reports whether a child of the postmaster outlives the shutdown checkpoint.
func isLastChild(pid int) bool {
	last := []string{"checkpointer", "walsender", "archiver", "logger", "stats collector", "io worker"}
	return slices.ContainsFunc(last, func(backendType string) bool { return hasType(pid, backendType) })
}

// ShutdownAwaitsDisk reports whether a process on which the shutdown checkpoint depends waits for a disk. The
// postmaster itself flushes postmaster.pid before it signals its children.
func (p *Process) ShutdownAwaitsDisk() bool {
	return AwaitsDisk(p.PID) || slices.ContainsFunc(children(p.PID), func(pid int) bool {
		return AwaitsDisk(pid) && (!isLastChild(pid) || hasType(pid, "checkpointer"))
	})
}

// BackendWork returns how many bytes the children have written that must exit before the shutdown checkpoint, and how
// much processor time they have used. Those that have exited don't count.
func (p *Process) BackendWork() (written uint64, cpu time.Duration) {
	for _, pid := range children(p.PID) {
		if !isLastChild(pid) {
			written += ioCounters(pid).WChar
			cpu += time.Duration(statOf(pid).CPUTime() * float64(time.Second))
		}
	}
	return written, cpu
}

// BytesRead returns how many bytes the processes have read from files. Those that have exited don't count.
func BytesRead(pids []int) (total uint64) {
	for _, pid := range pids {
		total += ioCounters(pid).RChar
	}
	return total
}

// childOfType returns the process ID of a postmaster's oldest child of that type, or 0, which is no process. The types
// are those of GetBackendTypeDesc in miscinit.c.
func (p *Process) childOfType(backendType string) int {
	for _, pid := range children(p.PID) {
		if hasType(pid, backendType) {
			return pid
		}
	}
	return 0
}

func hasType(pid int, backendType string) bool { return titleHasType(Title(pid), backendType) }

// clientAddress matches the client in a title, such as "[local]" or "10.0.0.1(49152)" (BackendInitialize).
var clientAddress = regexp.MustCompile(`\[local\]|\(\d+\)`)

// titleHasType reports whether a title is that of a process of this type. The title begins with cluster_name and a
// colon, if that is set. A session's title has its role in the place of the type, and a role may be named "archiver".
func titleHasType(title, backendType string) bool {
	_, rest, found := strings.Cut(": "+title+" ", ": "+backendType+" ")
	return found && (backendType == "walsender" || !clientAddress.MatchString(rest))
}

// TerminateOrphans terminates the children of a dead postmaster. A backend notices the postmaster's death only between
// statements. Until then the orphans hold the shared memory, which prevents a new postmaster from starting, and could
// still acknowledge a commit.
func (t *Tracker) TerminateOrphans(ctx context.Context) error {
	return ServerIn(t.dataDir).Terminate(ctx)
}

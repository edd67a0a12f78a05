package proc

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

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

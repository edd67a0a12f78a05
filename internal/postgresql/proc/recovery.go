package proc

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/procfs"

	"stolon/internal/postgresql/wal"
)

// RecoveryPosition is what the open files of a startup process show. Segment and Scan are never both set.
//
// The process title names the segment only if update_process_title is on. CPU time and I/O counters alone don't show
// progress either, because they also grow while the process merely polls for WAL. A process that polls keeps no segment
// open.
type RecoveryPosition struct {
	// Segment is the name of the WAL segment that is being replayed.
	Segment string
	// Scan identifies the position in a pass over directories, such as the fsync of all files after a crash.
	Scan string
}

// RecoveryPosition returns the position of a postmaster's startup process, or the zero value if it is unknown.
func (p *Process) RecoveryPosition() RecoveryPosition {
	startup := p.StartupPID()

	// A scan also opens the preallocated segments in pg_wal. If a scan begins while the descriptors are being listed,
	// the listing can show such a segment without the directory, as if it were being replayed. A second listing shows
	// the scan.
	first, second := positionOf(startup), positionOf(startup)
	if second.Scan != "" {
		return second
	}
	return first
}

// RequestedSegment returns the name of the WAL segment that the startup process has last opened or looked for, or "" if
// that is unknown (XLogFileRead in xlogrecovery.c). It requires update_process_title.
func (p *Process) RequestedSegment() string {
	words := strings.Fields(Title(p.StartupPID()))
	if len(words) == 0 || !wal.IsSegmentName(words[len(words)-1]) {
		return ""
	}
	return words[len(words)-1]
}

// AwaitedSegment returns the requested segment if the startup process sleeps until that arrives, and otherwise "".
//
// Between two segments, a recovery that has WAL has none open either, and it sleeps while restore_command runs. /proc
// can't be read atomically, so the signs of a wait must hold twice for the same segment.
func (p *Process) AwaitedSegment() string {
	segment := p.RequestedSegment()
	for range 2 {
		waits := p.StartupSleeps() && !p.StartupRunsCommand() && positionOf(p.StartupPID()) == RecoveryPosition{}
		if !waits || p.RequestedSegment() != segment {
			return ""
		}
	}
	return segment
}

// StartupPID returns the process ID of a postmaster's startup process, or 0.
func (p *Process) StartupPID() int { return p.childOfType("startup") }

// StartupSleeps reports whether the startup process of a postmaster is waiting for anything but the CPU or a disk.
func (p *Process) StartupSleeps() bool { return stateOf(p.StartupPID()) == "S" }

// WALReceiverPID returns the process ID of a postmaster's WAL receiver, which may still be connecting, or 0.
func (p *Process) WALReceiverPID() int { return p.childOfType("walreceiver") }

// HasWALReceiver reports whether a postmaster has a WAL receiver, which may still be connecting.
func (p *Process) HasWALReceiver() bool { return p.WALReceiverPID() != 0 }

// IsStreaming reports whether a postmaster has a WAL receiver that has received WAL. It requires update_process_title.
func (p *Process) IsStreaming() bool {
	// The title changes only with WAL beyond what the standby had (XLogWalRcvFlush in walreceiver.c). Until then, the
	// receiver rewrites its last segment.
	receiver := p.WALReceiverPID()
	return receiver != 0 && (strings.Contains(Title(receiver), " streaming ") || positionOf(receiver).Segment != "")
}

func positionOf(pid int) RecoveryPosition {
	links, _ := filepath.Glob(pathOf(procfs.Proc{PID: pid}, "fd/*")) // the pattern is valid

	var position RecoveryPosition
	var paths []string
	scans := false
	for _, link := range links {
		path, _ := os.Readlink(link) // it may have been closed
		paths = append(paths, path)

		name := filepath.Base(path)
		if wal.IsSegmentName(name) {
			position.Segment = name
		}
		// PostgreSQL leaves pg_tblspc open when it has reached a consistent state (CheckTablespaceDirectory in
		// xlogrecovery.c).
		scans = scans || (name != "pg_tblspc" && isDirectory(link))
	}

	if scans {
		return RecoveryPosition{Scan: strings.Join(paths, " ")}
	}
	return position
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

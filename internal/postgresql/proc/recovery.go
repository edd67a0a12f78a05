package proc

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"stolon/internal/postgresql/wal"
)

// RecoveryPosition is what the open files of a startup process show. At most one field is set.
//
// Open files are the only reliable sign of progress. The process title names the segment only if update_process_title
// is on. CPU time and I/O counters also grow while the process merely polls for WAL.
type RecoveryPosition struct {
	// Segment is the name of the WAL segment that is being replayed.
	Segment string
	// Scan identifies the position in a pass over directories, such as the fsync of all files after a crash.
	Scan string
}

// RecoveryPosition returns the position of a postmaster's startup process, or the zero value if it is unknown.
func (p *Process) RecoveryPosition() RecoveryPosition {
	startup := p.childOfType("startup")

	// A scan also opens the preallocated segments in pg_wal. If it begins while the descriptors are being listed, that
	// read can show such a segment without the directory, as if it were being replayed. A second read shows the scan.
	first, second := positionOf(startup), positionOf(startup)
	if second.Scan != "" {
		return second
	}
	return first
}

func positionOf(pid int) RecoveryPosition {
	links, _ := filepath.Glob(pathOf(procfs.Proc{PID: pid}, "fd/*")) // the pattern is valid

	var position RecoveryPosition
	var paths []string
	for _, link := range links {
		path, _ := os.Readlink(link) // it may have been closed
		paths = append(paths, path)
		if name := filepath.Base(path); wal.IsSegmentName(name) {
			position.Segment = name
		}
	}

	if slices.ContainsFunc(links, isDirectory) {
		return RecoveryPosition{Scan: strings.Join(paths, " ")}
	}
	return position
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

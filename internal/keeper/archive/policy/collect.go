package policy

import (
	"strconv"
	"strings"

	"stolon/internal/postgresql/wal"
)

// Transfer is how a file of pg_wal enters the spool.
type Transfer int

// The kinds of transfer.
const (
	None   Transfer = iota // it doesn't
	Copy                   // it stays in pg_wal too
	Move                   // the instance doesn't need it any more
	Record                 // it is archived, so only its name is spooled, until the ledger has it
)

// Action is what to do with a file of pg_wal.
type Action struct {
	wal.File
	Transfer Transfer
	// MarkDone takes the file from the instance's own archiver once the transfer has succeeded. A later
	// promotion would otherwise archive it twice, or although it is past the fork.
	MarkDone bool
}

// Running describes a running instance.
type Running struct {
	Primary            bool
	Timeline           uint64
	Position, Replayed wal.LSN // as in postgresql.Sample
	KeepSize           uint64  // wal_keep_size in bytes
	HasArchiver        bool    // its archive_mode is "always", or it is a primary
	MasterTimeline     uint64
}

// WhileRunning returns what to do so that a running instance recycles no file that may be missing from the
// archive. As long as the master's archiver keeps up, nothing is transferred.
func WhileRunning(dir wal.Directory, l Ledger, r Running) []Action {
	received := r.Position // of a sample, which may be seconds old
	for _, e := range dir.Entries {
		if e.Status != "" {
			received = max(received, e.End)
		}
	}

	var actions []Action
	for _, e := range dir.Entries {
		// A checkpoint would offer it to the archiver, although each instance has other bytes under that name.
		if e.Timeline < r.Timeline && endsPastFork(dir, e) && e.Status != wal.Done {
			actions = append(actions, Action{File: e.File, MarkDone: true})
			continue
		}

		leftToArchiver := r.Primary && (e.Timeline == r.Timeline || e.Status == wal.Ready)
		if leftToArchiver || e.Timeline > r.Timeline || !isComplete(dir, e, r.Replayed) {
			continue
		}

		a := Action{File: e.File, MarkDone: e.Status == "" || (e.Status == wal.Ready && !r.HasArchiver)}
		if !l.Has(e.File) {
			orphaned := e.Timeline < max(r.Timeline, r.MasterTimeline)
			nearlyRecycled := e.Kind == wal.Segment && e.End+wal.LSN(r.KeepSize/2) <= received
			if !l.expects(e.File) || (!orphaned && !nearlyRecycled) {
				continue
			}
			a.Transfer = Copy
		}
		if a.Transfer != None || a.MarkDone {
			actions = append(actions, a)
		}
	}
	return actions
}

// Stopped describes a stopped instance that is not the master.
type Stopped struct {
	WasPrimary bool
	Redo       wal.LSN // where its recovery begins
	KeepSize   uint64  // wal_keep_size in bytes
}

// WhileStopped returns what to do before an instance is started as a standby, rewound or replaced. Afterwards
// the spool has all of its files that may be missing from the archive, and its own archiver has none left.
func WhileStopped(dir wal.Directory, l Ledger, s Stopped) []Action {
	var actions []Action
	for _, e := range dir.Entries {
		a := Action{File: e.File, MarkDone: e.Status == wal.Ready}
		switch {
		case l.Has(e.File) || !isComplete(dir, e, s.Redo):
		case e.Status != wal.Ready && !l.expects(e.File):
		case e.Status == wal.Done && s.WasPrimary && e.Timeline == dir.Newest.Timeline:
			a.Transfer = Record
		case e.Kind == wal.Segment && e.End+wal.LSN(s.KeepSize) < s.Redo:
			a.Transfer = Move // only the archiver kept it here, and a large backlog leaves no room for a copy
		default:
			a.Transfer = Copy
		}
		if a.Transfer != None || a.MarkDone {
			actions = append(actions, a)
		}
	}
	return actions
}

// isComplete reports whether a file has its final content, given that the WAL up to written is in the directory.
func isComplete(dir wal.Directory, e wal.Entry, written wal.LSN) bool {
	if e.Kind != wal.Segment {
		return true
	}
	// A standby marks the last segment of a timeline as done, although it has only its beginning.
	if endsPastFork(dir, e) {
		return false
	}
	return e.Status != "" || e.End <= written
}

// endsPastFork reports whether e is a segment that the directory's history has left before its end. It may have
// diverged WAL, or be a recycled file that was never written.
func endsPastFork(dir wal.Directory, e wal.Entry) bool {
	left, known := dir.Newest.Left(e.Timeline)
	return e.Kind == wal.Segment && known && left < e.End
}

// KeepSize returns a value of wal_keep_size in bytes. It returns 0, the most cautious, for one that it can't parse.
func KeepSize(value string) uint64 {
	number := strings.TrimRight(value, "kMGTB ")
	units := map[string]uint64{"B": 1, "kB": 1 << 10, "": 1 << 20, "MB": 1 << 20, "GB": 1 << 30, "TB": 1 << 40}
	n, err := strconv.ParseUint(number, 10, 32)
	if err != nil {
		return 0
	}
	return n * units[strings.TrimSpace(value[len(number):])]
}

// HasRoom reports whether a running instance's file may be copied into a spool of the given size. The spool takes
// at most half of the space that would be free without it. All sizes are in bytes.
func HasRoom(f wal.File, spool, free uint64) bool {
	return spool+2*uint64(f.End-f.Start) <= free
}

package wal

import "strings"

// Kind is a kind of file that PostgreSQL archives.
type Kind int

// The kinds of files.
const (
	Segment         Kind = iota + 1 // 000000010000000000000003
	Partial                         // 000000010000000000000003.partial: the end of a timeline, left by a promotion
	BackupHistory                   // 000000010000000000000003.00000028.backup
	TimelineHistory                 // 00000002.history
)

// File is the parsed name of an archivable file.
type File struct {
	Name     string
	Kind     Kind
	Timeline uint64
	// Start and End delimit the segment that the file is or refers to. They are 0 for a timeline history.
	Start, End LSN
}

// ParseFile parses the name of a file in pg_wal. It returns false for a file that is never archived.
func ParseFile(name string, segmentSize uint64) (File, bool) {
	stem, suffix, _ := strings.Cut(name, ".")
	if suffix == "history" {
		timeline, _ := parseHex32(stem) // after an error, the comparison below fails
		if name != HistoryFileName(timeline) {
			return File{}, false
		}
		return File{Name: name, Kind: TimelineHistory, Timeline: timeline}, true
	}

	timeline, start, err := ParseSegmentName(stem, segmentSize)
	if err != nil {
		return File{}, false
	}
	f := File{Name: name, Timeline: timeline, Start: start, End: start + LSN(segmentSize)}
	switch {
	case name == stem:
		f.Kind = Segment
	case suffix == "partial":
		f.Kind = Partial
	case strings.HasSuffix(suffix, ".backup"):
		f.Kind = BackupHistory
	default:
		return File{}, false
	}
	return f, true
}

// IsArchivable reports whether PostgreSQL archives files with that name.
func IsArchivable(name string) bool {
	const minSegmentSize = 1 << 20 // the smallest segment size allows the most names
	_, ok := ParseFile(name, minSegmentSize)
	return ok
}

// ArchiveStatus is the suffix of a file's entry in pg_wal/archive_status, or "" if it has none.
type ArchiveStatus string

// The archive statuses.
const (
	// Ready means that the file waits for the archiver.
	Ready ArchiveStatus = "ready"
	// Done means that the archiver ignores the file. Done implies that the file is archived only on the primary that
	// wrote the file, because a standby marks every file that it receives as done, unless archive_mode is always
	// (XLogWalRcvClose in walreceiver.c).
	Done ArchiveStatus = "done"
)

// Entry is a file with its archive status.
type Entry struct {
	File
	Status ArchiveStatus
}

// Fork relates an instance's WAL to that of the master which it is to follow.
type Fork struct {
	Master Branch
	// OwnEnd is a position up to which the instance's WAL is complete.
	OwnEnd LSN
	// RedoAtCrash is the redo point with which the instance crashed as a primary, or 0. pg_rewind reads the WAL from
	// there, although crash recovery has made a later checkpoint.
	RedoAtCrash LSN
}

// Contains reports whether a file of an instance with the same timelines belongs to the branch. If the history doesn't
// reach back to the file's timeline, the file is assumed to belong to the branch, because a restore ignores a
// superfluous file.
func (b Branch) Contains(f File) bool {
	if f.Timeline >= b.Timeline {
		return f.Timeline == b.Timeline && f.End <= b.Position
	}
	left, known := b.Left(f.Timeline)
	switch {
	case !known:
		return true
	case f.Kind == Segment:
		return f.End <= left
	case f.Kind == Partial: // each promotion writes its own partial segment, and no restore reads one
		return false
	default:
		return f.Start < left
	}
}

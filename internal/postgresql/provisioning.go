package postgresql

import (
	"regexp"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// InitDBOptions configures a new data directory.
type InitDBOptions struct {
	Superuser string
	Password  string // empty for trust
	Scram     bool   // store the password as SCRAM-SHA-256, regardless of the version's default
	Config    cluster.NewConfig
}

// Roles are the database roles that stolon needs. The passwords are empty with trust.
type Roles struct {
	Superuser, SuperuserPassword     string
	Replication, ReplicationPassword string
	Scram                            bool // store passwords as SCRAM-SHA-256, regardless of password_encryption
}

// ExistingConfig is the configuration that a data directory had before the keeper first started it.
type ExistingConfig struct {
	Parameters map[string]string // from its configuration files and its last command line
	Prepared   int               // number of prepared transactions
	IdentFile  string            // path of its pg_ident.conf
	// SavedIn is the directory with copies of its configuration files. It is empty if the data was
	// created by a keeper.
	SavedIn string
}

// Source is another instance, and the login for it. PostgreSQL's programs get the password in a
// private file, never in their arguments.
type Source struct {
	Host, Port string
	Login
	ApplicationName string
	Slot            string // replication slot for a base backup, if any
	MaxRate         uint32 // of a base backup, in MiB/s; 0 for no limit
	Major           int    // its major version, which selects the programs; 0 if it is unknown
	// Tablespaces are the locations of the source's tablespaces, as returned in Space.
	Tablespaces []string
}

// BackupMetadata is stored in the two directories that a base backup exchanges.
type BackupMetadata struct {
	ID        string // identifies the base backup
	AsideNote string // describes the old data, see Aside
}

// Aside is an old data directory that was set aside.
type Aside struct {
	Name string // of the directory, which is a sibling of the data directory
	Note string // the caller's description of its content, if any
	// PartlyRemoved reports that the removal of the directory was interrupted, so that its remaining files are useless.
	PartlyRemoved bool
}

// Space is the disk space that a base backup needs and the space that is available, in bytes.
type Space struct {
	Path   string // a directory on the file system
	Needed uint64 // on this file system
	// Estimated reports whether the source could not be queried, so that Needed is the size of the
	// old data. The source may be down.
	Estimated bool
	Free      uint64
	Current   uint64 // used by the current data directory and its tablespaces
	// Asides lists the directories that were set aside, but only if Needed exceeds Free.
	Asides []AsideSize
	// Tablespaces are the locations of the source's tablespaces outside of its data directory.
	Tablespaces []string
}

// AsideSize is the disk usage of a directory that was set aside.
type AsideSize struct {
	Name  string
	Bytes uint64
}

// progressLine matches a progress report of pg_basebackup or pg_rewind (progress_report in pg_basebackup.c and
// pg_rewind.c).
var progressLine = regexp.MustCompile(`^\s*(\d+)/\s*(\d+) kB`)

// ParseProgress returns the transferred and the total bytes if line is a progress report of
// pg_basebackup or pg_rewind.
func ParseProgress(line string) (done, total int64, ok bool) {
	m := progressLine.FindStringSubmatch(line)
	if m == nil {
		return 0, 0, false
	}
	done, doneErr := strconv.ParseInt(m[1], 10, 53)
	total, totalErr := strconv.ParseInt(m[2], 10, 53)
	return done << 10, total << 10, doneErr == nil && totalErr == nil
}

// MaxFetchedSegments is how many segments are fetched at a time. It limits how far fetching gets ahead of replay.
const MaxFetchedSegments = 64

// FetchedWAL describes the segments from the archive that a standby is offered.
type FetchedWAL struct {
	Segments int
	// End is the end of the last complete record in the segments, or 0 if they have no such record.
	End wal.LSN
}

// MissingWAL describes the WAL that a standby needs from the archive, because it can't stream it.
type MissingWAL struct {
	// Command is the user's restore_command.
	Command     string
	SegmentSize uint64
	// Timeline and Position are the end of the standby's WAL.
	Timeline uint64
	Position wal.LSN
	// TargetTimeline is the upstream's timeline, whose history file the standby has received. If TargetTimeline is 0,
	// the standby follows the history files of the archive.
	TargetTimeline uint64
	// Until is the start of the first segment that is not needed, or 0 if all segments are needed.
	Until wal.LSN
	// Final reports that a promotion follows, so that the standby can't wait for the archive to get better files.
	Final bool
}

// Identity is a Source's answer to IDENTIFY_SYSTEM.
type Identity struct {
	SystemID string
	Timeline uint64
	Position wal.LSN // the end of its flushed WAL
}

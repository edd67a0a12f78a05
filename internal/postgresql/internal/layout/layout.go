// Package layout names the files in a data directory, and the directories that stolon creates beside it. Start with
// the constants, which list them all.
package layout

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
)

// PostgreSQL's files in the data directory.
const (
	StandbySignal  = "standby.signal"
	RecoverySignal = "recovery.signal"
	MainConf       = "postgresql.conf"
	AutoConf       = "postgresql.auto.conf"
	AutoConfTemp   = AutoConf + ".tmp"
	HBAConf        = "pg_hba.conf"
	IdentConf      = "pg_ident.conf"
	OptsFile       = "postmaster.opts"
	BackupLabel    = "backup_label"
	ControlFile    = "global/pg_control"
)

// Stolon's files in the data directory. They move together with the data that they describe.
const (
	// InstanceConf has the parameters that backups must omit.
	InstanceConf = conf.InstanceDir + "/" + conf.InstanceFileName
	// FirstStartConf and FirstStartHBA configure a first start, so that the data's own files stay unchanged until the
	// adoption is complete. FirstStartConf has the same name in stolon 0.17.
	FirstStartConf = "stolon-temp-postgresql.conf"
	FirstStartHBA  = "stolon-temp-pg_hba.conf"
	// AdoptingDir holds copies of the data's own configuration from before the first start. The
	// first ordinary start renames it to OriginalDir. The name therefore shows how far an
	// interrupted adoption got.
	AdoptingDir = "stolon-adopting"
	OriginalDir = "stolon-original-config"
	// OriginalIdent is the operator's pg_ident.conf. It exists while pgIdent of the cluster spec replaces that file.
	OriginalIdent = "stolon-original-pg_ident.conf"

	AsideNoteFile = "stolon-aside.json" // postgresql.Aside.Note
	BackupIDFile  = "stolon-copy"       // postgresql.BackupMetadata.ID
	StaleMarker   = "stolon-stale"      // shows whether a restore command removes files that its backup lacks
	HintsFile     = "stolon-hints"      // the WAL position since which the data has wal_log_hints (protocol.md K37)
	ScramMarker   = "stolon-scram"      // see postgresql.DataDirStatus.Scram

	// TablespacesFile has the OIDs of the tablespaces that have permanent relations (protocol.md K41).
	TablespacesFile = "stolon-tablespaces"
)

// Suffixes of the data directory's siblings.
const (
	backupSuffix       = ".new"           // the base backup in progress
	externalListSuffix = ".new.elsewhere" // lists the external directories of that backup
	asideSuffix        = ".aside"         // old data: "postgres.aside", "postgres.aside.2", …
	RemovedSuffix      = ".removed"       // a directory whose removal is in progress
	incompleteSuffix   = ".unfinished"    // identifies the directory that initdb or a restore is filling
	BacklogSuffix      = ".backlog"       // unarchived WAL: "postgres.backlog.<cluster UID>"
	SavedWALSuffix     = ".wal"           // WAL segments saved during a rewind
)

// Layout locates the data directory and its siblings.
type Layout struct{ DataDir string }

// Path returns the path of a file in the data directory.
func (l Layout) Path(name string) string { return filepath.Join(l.DataDir, name) }

// Parent returns the directory that contains the data directory and its siblings.
func (l Layout) Parent() string { return filepath.Dir(l.DataDir) }

// Sibling returns the path of a file or directory beside the data directory.
func (l Layout) Sibling(name string) string { return filepath.Join(l.Parent(), name) }

// BackupDir returns the directory of the base backup in progress.
func (l Layout) BackupDir() string { return l.DataDir + backupSuffix }

// OldVersionDir returns the directory that has the data from before an upgrade.
func (l Layout) OldVersionDir() string { return l.DataDir + ".before-upgrade" }

// NewVersionDir returns the directory in which an upgrade creates the data of the new version.
func (l Layout) NewVersionDir() string { return l.DataDir + ".upgrade" }

// KeptLogsDir returns the directory that has the logging collector's files from before the last resyncs.
func (l Layout) KeptLogsDir() string { return l.DataDir + ".logs" }

// OwnerToken returns the file with the random token by which the keeper recognizes its claims on tablespaces.
func (l Layout) OwnerToken() string { return l.DataDir + ".owner" }

// ExternalList returns the file that lists the external directories of the base backup in progress.
func (l Layout) ExternalList() string { return l.DataDir + externalListSuffix }

// IncompleteMarker returns the file that MarkIncomplete writes.
func (l Layout) IncompleteMarker() string { return l.DataDir + incompleteSuffix }

// Asides returns the names of the directories that were set aside, oldest first.
func (l Layout) Asides() ([]string, error) {
	names, err := l.AsidesAndRemains()
	return slices.DeleteFunc(names, func(name string) bool { return l.AsideNumber(name) == 0 }), err
}

// AsidesAndRemains is like asides, but begins with the directories whose removal was interrupted.
func (l Layout) AsidesAndRemains() ([]string, error) {
	entries, err := os.ReadDir(l.Parent())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if l.AsideNumber(strings.TrimSuffix(e.Name(), RemovedSuffix)) > 0 {
			names = append(names, e.Name())
		}
	}
	slices.SortFunc(names, func(a, b string) int { return l.AsideNumber(a) - l.AsideNumber(b) })
	return names, nil
}

// AsideName returns the name of the nth directory that is set aside, counted from 1.
func (l Layout) AsideName(n int) string {
	name := filepath.Base(l.DataDir) + asideSuffix
	if n > 1 {
		name += "." + strconv.Itoa(n)
	}
	return name
}

// AsideNumber is the inverse of AsideName. It returns 0 for any other name.
func (l Layout) AsideNumber(name string) int {
	if name == l.AsideName(1) {
		return 1
	}
	n, err := strconv.Atoi(strings.TrimPrefix(name, l.AsideName(1)+"."))
	if err != nil || name != l.AsideName(n) {
		return 0
	}
	return n
}

// MarkIncomplete creates the data directory if necessary, and records that initdb or a restore is about to fill it. If
// that is interrupted, the directory is removed instead of being set aside.
func (l Layout) MarkIncomplete() error {
	if err := os.Mkdir(l.DataDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	id, err := fileutil.DirectoryID(l.DataDir)
	if err != nil {
		return err
	}
	return fileutil.WriteDurably(l.IncompleteMarker(), id)
}

// MarkComplete undoes MarkIncomplete. The content of the data directory must be durable by then.
func (l Layout) MarkComplete() error {
	if !fileutil.Exists(l.IncompleteMarker()) {
		return nil
	}
	if err := fileutil.RemoveFile(l.IncompleteMarker()); err != nil {
		return err
	}
	return atomicfile.Sync(l.Parent())
}

// IsIncomplete reports whether the data directory is the one that MarkIncomplete recorded, and not
// one that an operator has since put in its place.
func (l Layout) IsIncomplete() bool {
	recorded, err := os.ReadFile(l.IncompleteMarker())
	if err != nil {
		return false
	}
	id, err := fileutil.DirectoryID(l.DataDir)
	return err == nil && id == string(recorded)
}

// RequiredEntries exist in every complete data directory ("Database File Layout" in PostgreSQL's manual).
var RequiredEntries = []string{
	"PG_VERSION", "base", "global", ControlFile, "pg_dynshmem", "pg_logical", "pg_multixact", "pg_notify",
	"pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp", "pg_subtrans", "pg_tblspc", "pg_twophase",
	"pg_wal", "pg_xact",
}

// IsComplete reports whether dir is a complete data directory. An entry that can't be examined is an error: if the
// entry counted as missing, the directory would be replaced.
func IsComplete(dir string) (bool, error) {
	for _, name := range RequiredEntries {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return false, fileutil.IgnoreNotExist(err)
		}
	}
	return true, nil
}

// MajorOf returns the major version of a data directory, or 0 if it is unknown.
func MajorOf(dataDir string) int {
	text, _ := fileutil.ReadOptional(filepath.Join(dataDir, "PG_VERSION"))
	major, _, _ := conf.ParseVersion(text)
	return major
}

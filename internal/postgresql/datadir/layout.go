package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/atomicfile"
)

// PostgreSQL's files in the data directory.
const (
	standbySignal  = "standby.signal"
	recoverySignal = "recovery.signal"
	mainConf       = "postgresql.conf"
	autoConf       = "postgresql.auto.conf"
	hbaConf        = "pg_hba.conf"
	identConf      = "pg_ident.conf"
	optsFile       = "postmaster.opts"
	controlFile    = "global/pg_control"
)

// Stolon's files in the data directory. They move together with the data that they describe.
const (
	// firstStartConf and firstStartHBA configure a first start, so that the data's own files stay
	// unchanged until it is adopted. The former has the same name in stolon 0.17.
	firstStartConf = "stolon-temp-postgresql.conf"
	firstStartHBA  = "stolon-temp-pg_hba.conf"
	// adoptingDir holds copies of the data's own configuration from before the first start. The
	// first ordinary start renames it to originalDir. The name therefore shows how far an
	// interrupted adoption got.
	adoptingDir = "stolon-adopting"
	originalDir = "stolon-original-config"
	// originalIdent is the operator's pg_ident.conf. It exists while pgIdent of the cluster spec replaces that file.
	originalIdent = "stolon-original-pg_ident.conf"

	asideNoteFile = "stolon-aside.json" // postgresql.Aside.Note
	backupIDFile  = "stolon-copy"       // postgresql.BackupMetadata.ID
	staleMarker   = "stolon-stale"      // in no backup, so a restore in place must remove it
	scramMarker   = "stolon-scram"      // see postgresql.DataDirStatus.Scram
)

// Suffixes of the data directory's siblings.
const (
	backupSuffix       = ".new"           // the base backup in progress
	externalListSuffix = ".new.elsewhere" // lists the external directories of that backup
	asideSuffix        = ".aside"         // old data: "postgres.aside", "postgres.aside.2", …
	removedSuffix      = ".removed"       // a directory whose removal is in progress
	incompleteSuffix   = ".unfinished"    // identifies the directory that initdb or a restore is filling
	backlogSuffix      = ".backlog"       // unarchived WAL: "postgres.backlog.<cluster UID>"
	savedWALSuffix     = ".wal"           // WAL segments saved during a rewind
)

// layout locates the data directory and its siblings.
type layout struct{ dataDir string }

// path returns the path of a file in the data directory.
func (l layout) path(name string) string { return filepath.Join(l.dataDir, name) }

func (l layout) parent() string { return filepath.Dir(l.dataDir) }

// sibling returns the path of a file or directory beside the data directory.
func (l layout) sibling(name string) string { return filepath.Join(l.parent(), name) }

func (l layout) wal() WALDir { return WALDirOf(l.dataDir) }

func (l layout) backupDir() string { return l.dataDir + backupSuffix }

func (l layout) oldVersionDir() string { return l.dataDir + ".before-upgrade" }

func (l layout) newVersionDir() string { return l.dataDir + ".upgrade" }

func (l layout) externalList() string { return l.dataDir + externalListSuffix }

func (l layout) incompleteMarker() string { return l.dataDir + incompleteSuffix }

// asides returns the names of the directories that were set aside, oldest first.
func (l layout) asides() ([]string, error) {
	names, err := l.asidesAndRemains()
	return slices.DeleteFunc(names, func(name string) bool { return l.asideNumber(name) == 0 }), err
}

// asidesAndRemains is like asides, but begins with the directories whose removal was interrupted.
func (l layout) asidesAndRemains() ([]string, error) {
	entries, err := os.ReadDir(l.parent())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if l.asideNumber(strings.TrimSuffix(e.Name(), removedSuffix)) > 0 {
			names = append(names, e.Name())
		}
	}
	slices.SortFunc(names, func(a, b string) int { return l.asideNumber(a) - l.asideNumber(b) })
	return names, nil
}

// asideName returns the name of the nth directory that is set aside, counted from 1.
func (l layout) asideName(n int) string {
	name := filepath.Base(l.dataDir) + asideSuffix
	if n > 1 {
		name += "." + strconv.Itoa(n)
	}
	return name
}

// asideNumber is the inverse of asideName. It returns 0 for any other name.
func (l layout) asideNumber(name string) int {
	if name == l.asideName(1) {
		return 1
	}
	n, err := strconv.Atoi(strings.TrimPrefix(name, l.asideName(1)+"."))
	if err != nil || name != l.asideName(n) {
		return 0
	}
	return n
}

// markIncomplete creates the data directory if necessary, and records that it is about to be
// filled. What an interrupted initdb or restore leaves in it is not worth keeping.
func (l layout) markIncomplete() error {
	if err := os.Mkdir(l.dataDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	id, err := directoryID(l.dataDir)
	if err != nil {
		return err
	}
	return writeFile(l.incompleteMarker(), id)
}

// markComplete undoes markIncomplete.
func (l layout) markComplete() error {
	if !exists(l.incompleteMarker()) {
		return nil
	}
	return errors.Join(removeFile(l.incompleteMarker()), atomicfile.SyncDir(l.parent()))
}

// isIncomplete reports whether the data directory is the one that markIncomplete recorded, and not
// one that an operator has since put in its place.
func (l layout) isIncomplete() bool {
	recorded, err := os.ReadFile(l.incompleteMarker())
	if err != nil {
		return false
	}
	id, err := directoryID(l.dataDir)
	return err == nil && id == string(recorded)
}

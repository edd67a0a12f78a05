package pgwal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/wal"
)

// recoveryXLog is the file in pg_wal to which restore_command writes a segment (XLogFileRead in xlogrecovery.c).
const recoveryXLog = "RECOVERYXLOG"

// Offers is the directory of the fetched segments that a standby's recovery may install in pg_wal.
type Offers struct{ dir, pgWAL Dir }

// OffersIn returns the offers in a data directory.
func OffersIn(dataDir string) Offers {
	return Offers{dir: Dir(filepath.Join(dataDir, conf.FetchedWALDir)), pgWAL: Of(dataDir)}
}

// add offers a fetched segment. conf.FetchedWALCommand can take the offer once, and only while the segment of the same
// name in pg_wal has the given checksum.
func (o Offers) add(name, checksum string) error {
	return os.Link(o.dir.Path(name), o.dir.Path(name+"."+checksum))
}

// Withdraw removes the files of FetchWAL, so that the standby installs no more of them. The server may be running. A
// segment that the server is installing remains for CompleteInstallation.
func (o Offers) Withdraw() error {
	entries, err := os.ReadDir(string(o.dir))
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}

	isEmpty := true
	for _, e := range slices.Backward(entries) { // in this order, an offer is removed before its segment
		if o.isBeingInstalled(e.Name()) {
			isEmpty = false
		} else {
			err = errors.Join(err, os.RemoveAll(o.dir.Path(e.Name())))
		}
	}
	if isEmpty {
		_ = os.Remove(string(o.dir)) // a killed command may still write to it, but can't make an offer
	}
	return err
}

// isBeingInstalled reports whether PostgreSQL has taken a fetched segment, but has not yet renamed it from
// RECOVERYXLOG.
func (o Offers) isBeingInstalled(name string) bool {
	taken, takenErr := os.Stat(o.pgWAL.Path(recoveryXLog))
	fetched, err := os.Stat(o.dir.Path(name))
	return wal.IsSegmentName(name) && takenErr == nil && err == nil && os.SameFile(taken, fetched)
}

// CompleteInstallation withdraws the fetched segments of a stopped server. PostgreSQL removes the local segment before
// it renames RECOVERYXLOG to that segment's name (KeepFileRestoredFromArchive in xlogarchive.c). If the server has
// crashed between the two steps, CompleteInstallation does the renaming, because the WAL would otherwise have a gap
// (protocol.md K26).
func (o Offers) CompleteInstallation() error {
	entries, err := os.ReadDir(string(o.dir))
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}

	pgWAL := o.pgWAL
	for _, e := range entries {
		if o.isBeingInstalled(e.Name()) && !fileutil.Exists(pgWAL.Path(e.Name())) {
			if err := os.Rename(pgWAL.Path(recoveryXLog), pgWAL.Path(e.Name())); err != nil {
				return err
			}
			if err := atomicfile.Sync(string(pgWAL)); err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(string(o.dir))
}

package pgwal

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	stdlog "log"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// backlogReserve is the free space in bytes that copies into a backlog leave for the resync.
const backlogReserve = 64 << 20

// Backlog holds the WAL files that an instance had not archived when its data was resynced, those that the master
// before it had not archived, and the padded copies of its segments (protocol.md K18).
//
// Each cluster's backlog is a sibling of the data directory, so that no rewind or base backup affects it. If pg_wal is
// a symbolic link, the backlog is a link too, and leads to a sibling of pg_wal's target. A Backlog is safe for
// concurrent use.
type Backlog struct {
	layout   layout.Layout
	pgWAL    Dir
	programs *proc.Runner
	entries  Cache[[]wal.Entry] // of pgWAL, for the methods that are called every second

	mu sync.Mutex // held while files enter a backlog or change their status, and while an empty backlog is removed
	// padded has the names of the segments that PrepareSegments need not read again. They may wait for the archiver
	// for days.
	padded map[string]bool
}

// NewBacklog returns the backlog of the data directory.
func NewBacklog(dataDir string, programs *proc.Runner) *Backlog {
	return &Backlog{layout: layout.Layout{DataDir: dataDir}, pgWAL: Of(dataDir), programs: programs}
}

func backlogName(clusterUID string) string {
	return layout.BacklogSuffix + "." + url.QueryEscape(clusterUID)
}

func (b *Backlog) dir(clusterUID string) Dir {
	return Dir(b.layout.DataDir + backlogName(clusterUID))
}

// Keep adds to the backlog those files of the stopped instance that are not archived yet and precede its fork from the
// master. It marks them as archived in pg_wal, so that the instance's archiver ignores them. Keep can be called again
// after an error. keepSize is wal_keep_size in bytes.
func (b *Backlog) Keep(ctx context.Context, clusterUID string, fork wal.Fork, keepSize uint64) error {
	control, err := pgcontrol.Read(b.layout.DataDir)
	if err != nil {
		return err
	}
	return b.keep(ctx, clusterUID, fork, cmp.Or(fork.RedoAtCrash, control.Redo), keepSize)
}

func (b *Backlog) keep(ctx context.Context, clusterUID string, fork wal.Fork, redo wal.LSN, keepSize uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	pgWAL := b.pgWAL
	entries, err := pgWAL.Entries()
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}

	for _, e := range entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		// A power failure may have lost the status of a complete segment.
		unmarked := e.Status == "" && e.Kind == wal.Segment && e.End <= fork.OwnEnd && hasOwnAddress(pgWAL, e.File)
		if unarchived := e.Status == wal.Ready || unmarked; !unarchived || !fork.Master.Contains(e.File) {
			continue
		}
		if err := b.keepFile(clusterUID, e, fork.Master, redo, keepSize); err != nil {
			return err
		}
	}
	return nil
}

func (b *Backlog) keepFile(clusterUID string, e wal.Entry, master wal.Branch, redo wal.LSN, keepSize uint64) error {
	if mayLackPadding(e, master) {
		if kept, err := b.keepPadded(clusterUID, e.File); kept || err != nil {
			return err
		}
	}

	if err := b.create(clusterUID); err != nil {
		return err
	}
	if err := transfer(e.File, b.pgWAL, b.dir(clusterUID), redo, keepSize); err != nil {
		return err
	}
	return b.takeOver(clusterUID, e.Name)
}

// add writes a file to the backlog. It is durable once the backlog is synced.
func (b *Backlog) add(clusterUID string, segment wal.File, content []byte) error {
	if err := b.create(clusterUID); err != nil {
		return err
	}
	dir := b.dir(clusterUID)
	if hasRoom, err := hasRoomFor(segment, dir); !hasRoom {
		return cmp.Or(err, noRoomError(segment, dir))
	}
	return writeLargeFile(dir.Path(segment.Name), bytes.NewReader(content))
}

// takeOver makes a new file of the backlog durable, and only then lets the instance's archiver ignore the original.
func (b *Backlog) takeOver(clusterUID, name string) error {
	if err := atomicfile.Sync(string(b.dir(clusterUID))); err != nil {
		return err
	}
	return markArchived(b.pgWAL, name)
}

// hasOwnAddress reports whether a segment has the WAL that its name says, and is not a recycled or preallocated one.
func hasOwnAddress(dir Dir, segment wal.File) bool {
	file, err := os.Open(dir.Path(segment.Name))
	if err != nil {
		return false
	}
	defer file.Close()

	var header [16]byte // XLogPageHeaderData up to xlp_pageaddr
	_, err = io.ReadFull(file, header[:])
	return err == nil && wal.LSN(binary.NativeEndian.Uint64(header[8:])) == segment.Start
}

// create creates the backlog on the file system of pg_wal, unless it exists.
func (b *Backlog) create(clusterUID string) error {
	dir := string(b.dir(clusterUID))
	if fileutil.Exists(dir) {
		return nil
	}
	if err := fileutil.RemoveFile(dir); err != nil { // a link whose target is gone
		return err
	}

	if _, err := os.Readlink(string(b.pgWAL)); err == nil {
		pgWAL, err := filepath.EvalSymlinks(string(b.pgWAL))
		if err != nil {
			return err
		}
		// Creating the target fails if pg_wal is a mount point in a directory that root owns. The files are then copied
		// to the data's volume.
		if target := pgWAL + backlogName(clusterUID); os.MkdirAll(target, 0o700) == nil {
			if err := atomicfile.Sync(filepath.Dir(target)); err != nil {
				return err
			}
			if err := os.Symlink(target, dir); err != nil {
				return err
			}
			return atomicfile.Sync(b.layout.Parent())
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Sync(b.layout.Parent())
}

// transfer moves or copies a file. It makes no hard link, because PostgreSQL and pg_rewind overwrite segments in place.
//
// Recovery needs the segments from redo on. Those segments are copied. pg_rewind may also read the keepSize bytes
// before redo, which PostgreSQL would have retained in any case. Those segments are copied if there is room, and moved
// otherwise. All earlier segments are moved.
func transfer(f wal.File, from, to Dir, redo wal.LSN, keepSize uint64) error {
	hasRoom, err := hasRoomFor(f, to)
	if err != nil {
		return err
	}

	forRecovery := f.Kind != wal.Segment || f.End > redo
	forRewind := f.End+wal.LSN(keepSize) >= redo && hasRoom
	if !forRecovery && !forRewind {
		if err := atomicfile.Sync(from.Path(f.Name)); err != nil { // a killed server may not have flushed it
			return err
		}
		if err := os.Rename(from.Path(f.Name), to.Path(f.Name)); !errors.Is(err, unix.EXDEV) {
			return err
		}
	}
	if !hasRoom {
		return noRoomError(f, to)
	}

	source, err := os.Open(from.Path(f.Name))
	if err != nil {
		return err
	}
	defer source.Close()
	return writeLargeFile(to.Path(f.Name), source)
}

// hasRoomFor reports whether a copy of the file in the directory would leave backlogReserve.
func hasRoomFor(f wal.File, dir Dir) (bool, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(string(dir), &stat); err != nil {
		return false, fmt.Errorf("measure free space of %s: %w", dir, err)
	}
	return stat.Bavail*uint64(stat.Bsize) >= uint64(f.End-f.Start)+backlogReserve, nil
}

func noRoomError(f wal.File, dir Dir) error {
	return fmt.Errorf("%s has no room for a copy of %s: repair archiving, or free some space", dir, f.Name)
}

// writeLargeFile creates or replaces a file atomically. The change is durable once its directory is synced.
func writeLargeFile(to string, source io.Reader) error {
	// The name is fixed, so the next copy replaces an interrupted one.
	temporary := filepath.Join(filepath.Dir(to), "stolon-copy.tmp")
	target, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	if err := errors.Join(err, target.Sync(), target.Close()); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return os.Rename(temporary, to)
}

// markArchived makes the instance's archiver ignore a file.
func markArchived(pgWAL Dir, name string) error {
	if fileutil.Exists(pgWAL.Path(name)) {
		if err := os.WriteFile(pgWAL.StatusPath(name, wal.Done), nil, 0o600); err != nil {
			return err
		}
	}
	return fileutil.RemoveFile(pgWAL.StatusPath(name, wal.Ready))
}

// PrepareSegments keeps the running instance's archiver from offering a segment with other bytes than the archive may
// already have. own is the instance's history and position.
//
//   - A segment of an earlier timeline that extends past the fork is marked as archived.
//   - With pad, so is a segment whose padding is incomplete, and the backlog gets a padded copy of it.
func (b *Backlog) PrepareSegments(clusterUID string, own wal.Branch, pad bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	entries, err := b.entries.Get(b.pgWAL, b.pgWAL.Entries)
	next := slices.IndexFunc(entries, func(e wal.Entry) bool { return e.Kind == wal.Segment && e.Status == wal.Ready })
	padded := map[string]bool{}
	for i, e := range entries {
		if e.Kind != wal.Segment || e.Status == wal.Done {
			continue
		}
		left, known := own.Left(e.Timeline)
		isReceived := (known || e.End < own.Position) && own.Contains(e.File)
		mayBeRefused := i == next && known // a checkpoint may have marked it as ready since the promotion
		switch {
		case known && left < e.End:
			err = errors.Join(err, markArchived(b.pgWAL, e.Name))
		case b.padded[e.Name]:
			padded[e.Name] = true
		case pad && isReceived && (mayLackPadding(e, own) || mayBeRefused):
			kept, paddingErr := b.keepPadded(clusterUID, e.File)
			padded[e.Name] = !kept && paddingErr == nil
			err = errors.Join(err, paddingErr)
		}
	}
	b.padded = padded
	return fileutil.IgnoreNotExist(err)
}

// List returns the names of the files in the backlog, oldest first.
func (b *Backlog) List(clusterUID string) ([]string, error) {
	entries, err := os.ReadDir(string(b.dir(clusterUID)))
	var names []string
	for _, e := range entries {
		if wal.IsArchivable(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, fileutil.IgnoreNotExist(err)
}

// RemoveIfEmpty removes a backlog without files, so that the next backlog is created beside pg_wal even if pg_wal has
// moved.
func (b *Backlog) RemoveIfEmpty(clusterUID string) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if names, err := b.List(clusterUID); err != nil || len(names) > 0 {
		return err
	}
	dir := string(b.dir(clusterUID))
	target, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}
	if err := os.RemoveAll(target); err != nil {
		return err
	}
	return fileutil.RemoveFile(dir)
}

// Archive runs an archive_command for a file of the backlog, and removes the file if that succeeds.
func (b *Backlog) Archive(ctx context.Context, clusterUID, name, command string) error {
	// pgBackRest's asynchronous mode and WAL-G read the archive_status directory beside the file that they archive.
	dir := b.dir(clusterUID)
	if err := os.Mkdir(dir.StatusDir(), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := os.WriteFile(dir.StatusPath(name, wal.Ready), nil, 0o600); err != nil {
		return err
	}

	if err := b.runCommand(ctx, command, filepath.Join(filepath.Base(string(dir)), name)); err != nil {
		return err
	}
	if err := fileutil.RemoveFile(dir.StatusPath(name, wal.Ready)); err != nil {
		return err
	}
	return fileutil.RemoveFile(dir.Path(name))
}

// runCommand runs an archive_command with a relative path for %p, as PostgreSQL would ("Setting Up WAL Archiving" in
// PostgreSQL's manual). path is relative to the data directory's parent.
func (b *Backlog) runCommand(ctx context.Context, command, path string) error {
	dataDir, err := filepath.EvalSymlinks(b.layout.DataDir)
	if err != nil {
		return err
	}
	parent, err := filepath.EvalSymlinks(b.layout.Parent())
	if err != nil {
		return err
	}
	if path, err = filepath.Rel(dataDir, filepath.Join(parent, path)); err != nil {
		return err
	}

	if err := runWALCommand(ctx, b.programs, dataDir, command, path); err != nil {
		return fmt.Errorf("archive_command: %w", err)
	}
	return nil
}

// runWALCommand runs an archive_command or a restore_command for the file at path as PostgreSQL would: in the data
// directory, and with its output on standard error. That output may contain secrets, so it is neither logged nor part
// of the error.
func runWALCommand(ctx context.Context, programs *proc.Runner, dataDir, command, path string) error {
	const restartPoint = "000000000000000000000000" // the value of %r with which no file is removed from the archive
	placeholders := strings.NewReplacer("%%", "%", "%p", path, "%f", filepath.Base(path), "%r", restartPoint)
	c := proc.Shell(placeholders.Replace(command))
	c.Dir = dataDir
	c.OnLine = func(line string) { fmt.Fprintln(stdlog.Writer(), line) } // the keeper's standard error, without waiting

	err := programs.Run(ctx, c)
	if errors.Is(err, exec.ErrWaitDelay) { // a background process may keep the output open
		return nil
	}
	return cmp.Or(errors.Unwrap(err), err)
}

package datadir

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/program"
	"stolon/internal/postgresql/wal"
	"stolon/internal/postgresql/waldir"
)

// archivePollInterval is how often Resubmit checks whether its file has been archived.
const archivePollInterval = 50 * time.Millisecond

// WALFiles gives access to the files in pg_wal and to the instance's means of archiving them. Its
// methods may be called concurrently with each other and with those of Dir.
type WALFiles struct {
	layout   layout
	dir      waldir.Dir
	tracker  *proc.Tracker
	programs *program.Runner
}

// WALFiles returns the WAL files of the data directory.
func (d *Dir) WALFiles() *WALFiles {
	return &WALFiles{layout: d.layout, dir: d.layout.wal(), tracker: d.tracker, programs: d.programs}
}

func (w *WALFiles) statusPath(name string, status wal.ArchiveStatus) string {
	return filepath.Join(w.dir.StatusDir(), name+"."+string(status))
}

// List lists pg_wal. The listing is empty if the directory is missing or contains no segment.
func (w *WALFiles) List() (postgresql.WALListing, error) {
	// The statuses are read first, so that a file is at least as complete as its status says.
	statuses, err := w.dir.ArchiveStatuses()
	if err != nil {
		return postgresql.WALListing{}, err
	}
	entries, err := os.ReadDir(string(w.dir))
	if ignoreNotExist(err) != nil {
		return postgresql.WALListing{}, err
	}

	var l postgresql.WALListing
	for _, e := range entries {
		if l.SegmentSize == 0 && wal.IsSegmentName(e.Name()) {
			l.SegmentSize, _ = w.dir.SegmentSize(e.Name()) // 0 if it was recycled meanwhile
		}
	}
	if l.SegmentSize == 0 {
		return l, nil
	}

	l.Newest.Timeline = 1
	for _, e := range entries {
		if f, ok := wal.ParseFile(e.Name(), l.SegmentSize); ok {
			w.addEntry(&l, wal.Entry{File: f, Status: statuses[f.Name]})
		}
	}
	if l.Newest.History, err = w.dir.History(l.Newest.Timeline); err != nil {
		return postgresql.WALListing{}, err
	}

	l.Standby = exists(w.layout.path(standbySignal))
	l.Unrecovered = exists(w.layout.path("backup_label"))
	if c, err := readControl(w.layout.path(controlFile)); err == nil {
		l.Redo = c.redo
	}
	return l, nil
}

// addEntry adds an entry to a listing. Entries must be added in the order of their names.
func (w *WALFiles) addEntry(l *postgresql.WALListing, e wal.Entry) {
	if e.Kind == wal.TimelineHistory {
		if info, err := os.Stat(w.dir.Path(e.Name)); err == nil && info.Size() == 0 {
			l.Skipped = append(l.Skipped, e.File)
			return
		}
	}

	l.Entries = append(l.Entries, e)
	switch {
	case e.Kind == wal.TimelineHistory:
		l.Newest.Timeline = e.Timeline
	case e.Kind == wal.BackupHistory:
		text, err := os.ReadFile(w.dir.Path(e.Name))
		if err == nil && !bytes.Contains(text, []byte("LABEL: "+resyncLabel+"\n")) {
			l.Backup = e.File
		}
	}
}

// Copy copies a file of pg_wal to path atomically. The copy is durable once its directory is synced.
// It is not a hard link, because PostgreSQL and pg_rewind overwrite segments in place. The error
// wraps fs.ErrNotExist if the file is gone, or doesn't contain the WAL that its name says.
func (w *WALFiles) Copy(f wal.File, path string) error {
	if err := w.checkHeader(f); err != nil {
		return err
	}
	// A segment is renamed before it is reused, so it is unchanged as long as it has its name.
	return copyLargeFile(w.dir.Path(f.Name), path, func() error { return w.checkHeader(f) })
}

// Move is like Copy, but removes the file from pg_wal and needs no space if path is on the same file
// system. The instance must be stopped.
func (w *WALFiles) Move(f wal.File, path string) error {
	if err := w.checkHeader(f); err != nil {
		return err
	}
	err := os.Rename(w.dir.Path(f.Name), path)
	if errors.Is(err, unix.EXDEV) {
		return w.Copy(f, path)
	}
	return err
}

// checkHeader checks the size of a segment, and the address in the header of its first page.
func (w *WALFiles) checkHeader(f wal.File) error {
	file, err := os.Open(w.dir.Path(f.Name))
	if err != nil {
		return err
	}
	defer file.Close()
	if f.Kind != wal.Segment {
		return nil
	}

	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.Size() != int64(f.End-f.Start) {
		return fmt.Errorf("WAL segment %s is truncated: %w", f.Name, fs.ErrNotExist)
	}
	var header [16]byte // XLogPageHeaderData up to xlp_pageaddr
	if _, err := io.ReadFull(file, header[:]); err != nil {
		return err
	}
	if wal.LSN(binary.NativeEndian.Uint64(header[8:])) != f.Start {
		return fmt.Errorf("WAL segment %s was never written: %w", f.Name, fs.ErrNotExist)
	}
	return nil
}

// copyLargeFile copies to a temporary file, and renames that only if verify succeeds afterwards.
func copyLargeFile(from, to string, verify func() error) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()

	// The name is fixed, so the next copy replaces an interrupted one.
	temporary := filepath.Join(filepath.Dir(to), "stolon-copy.tmp")
	target, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	if err := errors.Join(err, target.Sync(), target.Close(), verify()); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return os.Rename(temporary, to)
}

// MarkDone makes the instance's archiver ignore a file.
func (w *WALFiles) MarkDone(name string) error {
	if exists(w.dir.Path(name)) {
		if err := os.WriteFile(w.statusPath(name, wal.Done), nil, 0o600); err != nil {
			return err
		}
	}
	return errors.Join(removeFile(w.statusPath(name, wal.Ready)), atomicfile.SyncDir(w.dir.StatusDir()))
}

// RunCommand runs an archive_command for the file at path as PostgreSQL would: in the data directory,
// with a relative path for %p, and with its output on standard error. That output may contain
// secrets, so it is neither logged nor part of the error. The instance need not be running.
func (w *WALFiles) RunCommand(ctx context.Context, command, path string) error {
	dir, err := filepath.EvalSymlinks(w.layout.dataDir)
	if err != nil {
		return err
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	if path, err = filepath.Rel(dir, path); err != nil {
		return err
	}

	c := program.Shell(strings.NewReplacer("%%", "%", "%p", path, "%f", filepath.Base(path)).Replace(command))
	c.Dir = dir
	c.OnLine = func(line string) { fmt.Fprintln(os.Stderr, line) }
	err = w.programs.Run(ctx, c)

	var exit *exec.ExitError
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay): // a background process may keep the output open
		return nil
	case errors.As(err, &exit):
		return fmt.Errorf("archive_command: %w", exit)
	}
	return fmt.Errorf("archive_command: %w", errors.Unwrap(err))
}

// Resubmit puts the file at path back into pg_wal and waits until the running instance's archiver
// has archived it. There is no other way to use an archive_library.
func (w *WALFiles) Resubmit(ctx context.Context, path string) error {
	postmaster, err := w.tracker.Running()
	if postmaster == nil {
		return errors.Join(errors.New("archive_library: postgres is not running"), err)
	}
	if err := w.markReady(path); err != nil {
		return err
	}
	for _, pid := range w.tracker.Archivers() {
		w.tracker.SignalChild(pid, unix.SIGUSR1)
	}

	for {
		archived := !exists(w.statusPath(filepath.Base(path), wal.Ready))
		select {
		case <-postmaster.Exited(): // then MarkDone may have removed the status
			return errors.New("archive_library: postgres has stopped")
		case <-ctx.Done():
			return fmt.Errorf("archive_library: %w", ctx.Err())
		case <-time.After(archivePollInterval):
		}
		if archived {
			return nil
		}
	}
}

// markReady copies the file at path into pg_wal, unless it is there, and marks it for archiving.
func (w *WALFiles) markReady(path string) error {
	name := filepath.Base(path)
	// The status is written first, because it keeps a checkpoint from recycling the file.
	if err := os.WriteFile(w.statusPath(name, wal.Ready), nil, 0o600); err != nil {
		return err
	}
	if err := removeFile(w.statusPath(name, wal.Done)); err != nil {
		return err
	}
	if exists(w.dir.Path(name)) {
		return nil
	}

	if err := copyLargeFile(path, w.dir.Path(name), func() error { return nil }); err != nil {
		return err
	}
	// The archiver may have removed the status while there was no file.
	return os.WriteFile(w.statusPath(name, wal.Ready), nil, 0o600)
}

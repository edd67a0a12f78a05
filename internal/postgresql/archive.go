package postgresql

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
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/wal"
)

// resyncLabel is the label of the base backups from which keepers make standbys.
const resyncLabel = "stolon resync"

// WALFiles gives access to the files in an instance's pg_wal and to its means of archiving them. Its methods may
// be called concurrently with each other and with those of the instance.
type WALFiles struct{ i *Instance }

// WALFiles returns the instance's WAL files.
func (i *Instance) WALFiles() *WALFiles { return &WALFiles{i} }

// WALListing is the content of pg_wal, and what the data directory says about it.
type WALListing struct {
	wal.Directory
	Standby     bool    // standby.signal exists
	Unrecovered bool    // backup_label exists: the data was copied or rewound, and not started since
	Redo        wal.LSN // where recovery of the stopped instance begins; 0 if pg_control is unreadable
	// ReadySince is when the first segment with status Ready got it; zero if there is none.
	ReadySince time.Time
	// Backup is the backup history file of the last base backup, unless a keeper took that for a resync.
	Backup wal.File
}

func (w *WALFiles) path(name string) string { return filepath.Join(w.i.walDir(), name) }

func (w *WALFiles) statusPath(name string, status wal.ArchiveStatus) string {
	return filepath.Join(w.i.walDir(), "archive_status", name+"."+string(status))
}

// List lists pg_wal. The listing is empty if there is no such directory or no segment in it.
func (w *WALFiles) List() (WALListing, error) {
	// The statuses come first, so that a file is at least as complete as its status says.
	statuses, err := w.statuses()
	if err != nil {
		return WALListing{}, err
	}
	entries, err := os.ReadDir(w.i.walDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return WALListing{}, err
	}

	var l WALListing
	for _, e := range entries {
		if l.SegmentSize == 0 && wal.IsSegmentName(e.Name()) {
			l.SegmentSize, _ = w.i.segmentSize([]string{e.Name()}) // 0 if it was recycled meanwhile
		}
	}
	if l.SegmentSize == 0 {
		return l, nil
	}

	l.Newest.Timeline = 1
	for _, e := range entries {
		f, ok := wal.ParseFile(e.Name(), l.SegmentSize)
		if !ok {
			continue
		}
		status := statuses[f.Name]
		l.Entries = append(l.Entries, wal.Entry{File: f, Status: status})
		switch {
		case f.Kind == wal.TimelineHistory:
			l.Newest.Timeline = f.Timeline
		case f.Kind == wal.BackupHistory:
			text, err := os.ReadFile(w.path(f.Name))
			if err == nil && !bytes.Contains(text, []byte("LABEL: "+resyncLabel+"\n")) {
				l.Backup = f
			}
		case f.Kind == wal.Segment && status == wal.Ready && l.ReadySince.IsZero():
			if info, err := os.Stat(w.statusPath(f.Name, wal.Ready)); err == nil {
				l.ReadySince = info.ModTime()
			}
		}
	}
	if l.Newest.Timeline > 1 {
		if l.Newest.History, err = readHistory(w.i.walDir(), l.Newest.Timeline); err != nil {
			return WALListing{}, err
		}
	}

	dir := w.i.o.DataDir
	l.Standby = exists(filepath.Join(dir, standbySignal))
	l.Unrecovered = exists(filepath.Join(dir, "backup_label"))
	if c, err := readControl(filepath.Join(dir, "global", "pg_control")); err == nil {
		l.Redo = c.redo
	}
	return l, nil
}

func (w *WALFiles) statuses() (map[string]wal.ArchiveStatus, error) {
	entries, err := os.ReadDir(w.path("archive_status"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	statuses := map[string]wal.ArchiveStatus{}
	for _, e := range entries { // .done sorts before .ready, and the archiver obeys the latter
		for _, status := range []wal.ArchiveStatus{wal.Done, wal.Ready} {
			if name, ok := strings.CutSuffix(e.Name(), "."+string(status)); ok {
				statuses[name] = status
			}
		}
	}
	return statuses, nil
}

// Copy copies a file of pg_wal to path, which appears complete or not at all, and is durable once its directory is
// synced. It is no hard link, because PostgreSQL and pg_rewind overwrite segments in place. The error wraps
// fs.ErrNotExist if the file is gone, or doesn't contain the WAL that its name says.
func (w *WALFiles) Copy(f wal.File, path string) error {
	if err := w.checkHeader(f); err != nil {
		return err
	}
	// A segment is renamed before it is reused, so it is unchanged as long as it has its name.
	return copyFile(w.path(f.Name), path, func() error { return w.checkHeader(f) })
}

// Move is like Copy, but removes the file from pg_wal and needs no space if path is on the same file system.
// The instance must be stopped.
func (w *WALFiles) Move(f wal.File, path string) error {
	if err := w.checkHeader(f); err != nil {
		return err
	}
	err := os.Rename(w.path(f.Name), path)
	if errors.Is(err, unix.EXDEV) {
		return w.Copy(f, path)
	}
	return err
}

// checkHeader checks the size of a segment, and the address in the header of its first page.
func (w *WALFiles) checkHeader(f wal.File) error {
	file, err := os.Open(w.path(f.Name))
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

// copyFile copies a file by way of a temporary one, which gets its name only if verify succeeds after the copy.
func copyFile(from, to string, verify func() error) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()

	// There is one name for a directory, so an interrupted copy is replaced by the next one.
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
	if exists(w.path(name)) {
		if err := os.WriteFile(w.statusPath(name, wal.Done), nil, 0o600); err != nil {
			return err
		}
	}
	return errors.Join(removeFile(w.statusPath(name, wal.Ready)), atomicfile.SyncDir(w.path("archive_status")))
}

// RunCommand runs an archive_command for the file at path as PostgreSQL would: in the data directory, with a
// relative path for %p, and with its output on standard error. That output may contain secrets, so it is
// neither logged nor part of the error. The instance need not be running.
func (w *WALFiles) RunCommand(ctx context.Context, command, path string) error {
	dir, err := filepath.EvalSymlinks(w.i.o.DataDir)
	if err != nil {
		return err
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	if path, err = filepath.Rel(dir, path); err != nil {
		return err
	}

	expanded := strings.NewReplacer("%%", "%", "%p", path, "%f", filepath.Base(path)).Replace(command)
	err = w.i.run(ctx, program{
		name: "/bin/sh",
		args: []string{"-c", expanded},
		dir:  dir,
		line: func(line string) { fmt.Fprintln(os.Stderr, line) },
	})
	var exit *exec.ExitError
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay): // it may leave a process behind that has its output open
		return nil
	case errors.As(err, &exit):
		return fmt.Errorf("archive_command: %w", exit)
	}
	return fmt.Errorf("archive_command: %w", errors.Unwrap(err))
}

// Resubmit puts the file at path back into pg_wal and waits until the running instance's archiver has archived
// it. There is no other way to use an archive_library.
func (w *WALFiles) Resubmit(ctx context.Context, path string) error {
	exited := w.i.Exited()
	if exited == nil {
		return errors.New("archive_library: postgres is not running")
	}

	name := filepath.Base(path)
	// The status comes first, because it keeps a checkpoint from recycling the file.
	if err := os.WriteFile(w.statusPath(name, wal.Ready), nil, 0o600); err != nil {
		return err
	}
	if err := removeFile(w.statusPath(name, wal.Done)); err != nil {
		return err
	}
	if !exists(w.path(name)) {
		if err := copyFile(path, w.path(name), func() error { return nil }); err != nil {
			return err
		}
		// The archiver removes a status that has no file.
		if err := os.WriteFile(w.statusPath(name, wal.Ready), nil, 0o600); err != nil {
			return err
		}
	}
	for _, pid := range w.i.archivers() {
		signalServerProcess(pid, w.i.o.DataDir, unix.SIGUSR1)
	}

	for {
		archived := !exists(w.statusPath(name, wal.Ready))
		select {
		case <-exited: // then MarkDone may have removed the status
			return errors.New("archive_library: postgres has stopped")
		case <-ctx.Done():
			return fmt.Errorf("archive_library: %w", ctx.Err())
		case <-time.After(pollReady):
		}
		if archived {
			return nil
		}
	}
}

// archivers returns the process ids of the instance's archiver. It has at most one.
func (i *Instance) archivers() []int {
	pids, _ := orphans(i.o.DataDir) // without /proc no other process is found either
	return slices.DeleteFunc(pids, func(pid int) bool {
		title := backendTitle(pid) // begins with cluster_name, if that is set
		return !strings.HasPrefix(title, "archiver") && !strings.Contains(title, ": archiver")
	})
}

// archiveCommandGrace is how long a stop without the archiver waits for the archive_command that is running. A plain
// cp that is terminated leaves an incomplete file in the archive.
const archiveCommandGrace = time.Second

// shutDownWithoutArchiver begins a fast stop in which no further archive_command is started, which an archiver
// doesn't after SIGTERM.
func (i *Instance) shutDownWithoutArchiver(p *postmaster) error {
	terminate := func() {
		for _, pid := range i.archivers() {
			signalServerProcess(pid, i.o.DataDir, unix.SIGTERM)
		}
	}
	terminate()       // before the shutdown completes the last segment
	defer terminate() // the postmaster replaces an archiver that exits before the shutdown
	return i.shutDown(p)
}

// terminateArchiveCommand terminates the archiver's process group, which includes the command that is running.
func (i *Instance) terminateArchiveCommand() {
	for _, pid := range i.archivers() {
		_ = unix.Kill(-pid, unix.SIGTERM) // it may have exited
	}
}

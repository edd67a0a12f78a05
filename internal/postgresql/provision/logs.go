package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

const (
	// maxLogCopies is the number of resyncs whose logs are kept. Each copy has at most maxLogBytes in maxLogFiles.
	maxLogCopies = 3
	maxLogBytes  = 32 << 20
	maxLogFiles  = 100
	// logSpaceDivisor limits a copy to a part of the free space, because the resync needs the rest.
	logSpaceDivisor = 20
	// logCopyName is the time format of a copy's name.
	logCopyName = "20060102T150405.000Z"
)

// KeepLogs copies the end of the logging collector's files to a sibling of the stopped data directory, if they are
// inside that directory. The copy is named after the server's last start. It is made only once, so a repeated resync
// doesn't replace it with the source's log.
func (p *Provisioner) KeepLogs(ctx context.Context) error {
	lastStart, err := os.Stat(p.layout.Path(layout.OptsFile)) // every method of a resync removes this file
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}
	parent := p.layout.KeptLogsDir()
	target := filepath.Join(parent, lastStart.ModTime().UTC().Format(logCopyName))
	if fileutil.Exists(target) {
		return nil
	}
	source, files, err := p.collectedLogs()
	if len(files) == 0 {
		return fileutil.IgnoreNotExist(err)
	}

	temporary := filepath.Join(parent, "incomplete")
	if err := copyLogs(ctx, source, temporary, files); err != nil {
		return errors.Join(err, os.RemoveAll(temporary))
	}
	if err := removeOldLogCopies(parent, maxLogCopies-1); err != nil {
		return err
	}
	if err := os.Rename(temporary, target); err != nil {
		return err
	}
	p.log.Info("kept PostgreSQL's log from before the resync", zap.String("directory", target))
	return atomicfile.Sync(parent)
}

// collectedLogs returns log_directory and its files, newest first. It returns no files if the directory is outside of
// the data directory, where no resync changes it.
func (p *Provisioner) collectedLogs() (dir string, files []fs.FileInfo, err error) {
	dir, _ = p.dir.Config().Lookup("log_directory")
	if !filepath.IsAbs(dir) {
		dir = p.layout.Path(cmp.Or(dir, "log"))
	}
	dir, err = filepath.EvalSymlinks(dir)
	if err != nil {
		return "", nil, err
	}
	dataDir, err := filepath.EvalSymlinks(p.dir.Path())
	if err != nil {
		return "", nil, err
	}
	if relative, err := filepath.Rel(dataDir, dir); !filepath.IsLocal(relative) {
		return "", nil, err
	}

	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	return dir, files, err
}

// copyLogs replaces the directory to by a durable one with as many of the files as the limits allow.
func copyLogs(ctx context.Context, from, to string, files []fs.FileInfo) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(to, &stat); err != nil {
		return fmt.Errorf("measure free space of %s: %w", to, err)
	}

	remaining := int64(min(maxLogBytes, stat.Bavail*uint64(stat.Bsize)/logSpaceDivisor))
	if remaining == 0 {
		return fmt.Errorf("copy to %s: %w", to, unix.ENOSPC)
	}
	for _, file := range files[:min(len(files), maxLogFiles)] {
		length := min(file.Size(), remaining)
		if length == 0 {
			break
		}
		err := copyTail(filepath.Join(from, file.Name()), filepath.Join(to, file.Name()), length)
		if errors.Is(err, fs.ErrPermission) {
			continue // PostgreSQL hasn't written it
		}
		if err != nil {
			return err
		}
		remaining -= length
	}
	return fileutil.SyncTree(ctx, to)
}

// copyTail copies the last length bytes of a file.
func copyTail(from, to string, length int64) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	if _, err := source.Seek(-length, io.SeekEnd); err != nil {
		return err
	}

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(target, source, length)
	return errors.Join(err, target.Close())
}

// removeOldLogCopies removes all but the newest copies. It leaves what an operator has renamed.
func removeOldLogCopies(parent string, keep int) error {
	entries, err := os.ReadDir(parent)
	if err != nil {
		return err
	}
	copies := slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		_, err := time.Parse(logCopyName, e.Name())
		return err != nil
	})
	for _, e := range copies[:max(0, len(copies)-keep)] {
		if err := os.RemoveAll(filepath.Join(parent, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

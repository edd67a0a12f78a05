package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"go.uber.org/zap"
)

// TooOpen reports whether PostgreSQL refuses to start in a directory with this mode (checkDataDir in miscinit.c).
func TooOpen(mode fs.FileMode) bool { return mode&0o027 != 0 }

// RestrictPermissions revokes the access of group and others from each of PostgreSQL's data directories
// in dataDir that is too open: the current one, and those that were set aside or are being copied,
// which may take its place. Kubernetes makes a volume group-writable whenever it applies fsGroup.
// Directories of other users are left as they are.
func RestrictPermissions(dataDir string, log *zap.Logger) error {
	entries, err := os.ReadDir(dataDir)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		if entry.Name() != "postgres" && !strings.HasPrefix(entry.Name(), "postgres.") {
			continue
		}
		dir := filepath.Join(dataDir, entry.Name())
		info, err := os.Stat(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // a dangling link
		}
		if err != nil {
			return err
		}
		mode := info.Mode()
		if !mode.IsDir() || !isOwn(info) || !TooOpen(mode) {
			continue
		}

		log.Info("revoking access of group and others to a data directory, as PostgreSQL requires",
			zap.String("directory", dir), zap.Stringer("mode", mode))
		if err := restrictTree(dir, mode); err != nil {
			return fmt.Errorf("restrict permissions of %s: %w", dir, err)
		}
	}
	return nil
}

// restrictTree revokes the access of group and others from dir and from everything in it. The files are included
// because PostgreSQL also refuses a server.key that is too open. Symbolic links are not followed. dir is changed last,
// so that RestrictPermissions repeats an interrupted run.
func restrictTree(dir string, mode fs.FileMode) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		// A running PostgreSQL, which the keeper is about to adopt, may remove files meanwhile.
		if err := restrictEntry(dir, entry); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.Chmod(dir, mode&0o700)
}

func restrictEntry(dir string, entry fs.DirEntry) error {
	info, err := entry.Info()
	if err != nil {
		return err
	}

	path := filepath.Join(dir, entry.Name())
	switch {
	case !isOwn(info):
		return nil
	case info.IsDir():
		return restrictTree(path, info.Mode())
	case info.Mode().IsRegular():
		return os.Chmod(path, info.Mode()&0o700)
	}
	return nil
}

func isOwn(info fs.FileInfo) bool { return int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() }

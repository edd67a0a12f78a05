package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

func (o *options) needDataDir() error {
	if o.dataDir == "" {
		return errors.New("data dir required (--data-dir)")
	}
	return nil
}

// makeDataDir makes the data directory, or finds out now what PostgreSQL would
// refuse later and less plainly. Only the directory postgres in it has to be
// ours alone. Volumes of containers often belong to another user, or every user
// may write there: that is worth a warning.
func (o *options) makeDataDir(log *zap.Logger) error {
	abs, err := filepath.Abs(o.dataDir)
	if err != nil {
		return fmt.Errorf("cannot create data dir: %w", err)
	}
	o.dataDir = abs
	if err := os.MkdirAll(o.dataDir, 0o700); err != nil {
		return fmt.Errorf("cannot create data dir: %w (--data-dir)", err)
	}
	owner, mode, err := ownerAndMode(o.dataDir)
	if err != nil {
		return fmt.Errorf("cannot create data dir: %w (--data-dir)", err)
	}
	switch {
	case owner == os.Geteuid() && mode.Perm()&0o700 != 0o700, unix.Access(o.dataDir, unix.R_OK|unix.W_OK|unix.X_OK) != nil:
		return fmt.Errorf("wrong data dir owner or mode: %s (--data-dir) belongs to user %d and has mode %v, and user %d, who runs the keeper, must be able to read and write it; chown it, or chmod 0700 it",
			o.dataDir, owner, mode, os.Geteuid())
	case mode.Perm()&0o002 != 0, owner != os.Geteuid() && owner != 0:
		log.Warn("other users of this machine can replace PostgreSQL's data: let the data dir belong to the user who runs the keeper, with mode 0700",
			zap.String("directory", o.dataDir), zap.Int("owner", owner), zap.Stringer("mode", mode))
	}
	return o.preparePostgresDir(log)
}

// preparePostgresDir sees to the owner and mode of a directory for PostgreSQL's
// data that is there already. One that is empty is made what it has to be.
func (o *options) preparePostgresDir(log *zap.Logger) error {
	if err := restrictDataDirs(o.dataDir, log); err != nil {
		return fmt.Errorf("data dir (--data-dir): %w", err)
	}
	dir := filepath.Join(o.dataDir, "postgres")
	owner, mode, err := ownerAndMode(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("data dir (--data-dir): %w", err)
	}
	empty, err := clearEmpty(dir)
	switch {
	case err != nil:
		return fmt.Errorf("data dir (--data-dir): %w", err)
	case owner == os.Geteuid() && !dataDirTooOpen(mode) && mode.Perm()&0o700 == 0o700:
		return nil
	case empty && (unix.Rmdir(dir) == nil || os.Chmod(dir, 0o700) == nil):
		return nil // initdb makes what is missing
	}
	return fmt.Errorf("wrong data dir owner or mode: %s (in --data-dir) belongs to user %d and has mode %v; PostgreSQL wants it to belong to user %d with mode 0700 or 0750", dir, owner, mode, os.Geteuid())
}

// clearEmpty reports whether the directory is empty. One that holds nothing but
// an empty pg_wal, as some set-ups make it, is emptied: initdb refuses it. Rmdir
// removes neither a link nor a directory with anything in it.
func clearEmpty(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
	if len(entries) == 1 && entries[0].Name() == "pg_wal" {
		return unix.Rmdir(filepath.Join(dir, "pg_wal")) == nil, nil
	}
	return len(entries) == 0, nil
}

func ownerAndMode(path string) (uid int, mode fs.FileMode, err error) {
	fi, err := os.Stat(path)
	if err != nil {
		return 0, 0, err
	}
	return ownerOf(fi), fi.Mode(), nil
}

// checkWALDir refuses a directory that isn't there, because that is a disk that
// is not mounted.
func (o *options) checkWALDir(log *zap.Logger) error {
	if o.walDir == "" {
		return nil
	}
	abs, err := filepath.Abs(o.walDir)
	if err != nil {
		return fmt.Errorf("--wal-dir: %w", err)
	}
	o.walDir = abs
	data := filepath.Join(o.dataDir, "postgres")
	if abs == filepath.Join(data, "pg_wal") {
		log.Warn("--wal-dir names the place that WAL has without it, so it is ignored", zap.String("directory", abs))
		o.walDir = ""
		return nil
	}
	fi, err := os.Stat(abs)
	switch {
	case abs == o.dataDir || abs == data || strings.HasPrefix(abs, data+"/"):
		return fmt.Errorf("--wal-dir %s lies where the data is, which is replaced as a whole; name a directory outside of %s, or leave --wal-dir out to have WAL in %s/pg_wal", abs, data, data)
	case err != nil:
		return fmt.Errorf("--wal-dir: %w; make it, and let the user who runs the keeper own it", err)
	case !fi.IsDir():
		return fmt.Errorf("--wal-dir %s is not a directory", abs)
	case unix.Access(abs, unix.W_OK|unix.X_OK) != nil:
		return fmt.Errorf("--wal-dir %s can't be written by user %d, who runs the keeper; chown it", abs, os.Geteuid())
	}
	return nil
}

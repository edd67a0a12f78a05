package preflight

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/datadir"
)

// makeDataDir creates --data-dir and verifies that the keeper can use it. Only its subdirectory
// postgres must be private. Container volumes often belong to another user or are world-writable,
// so such a --data-dir only causes a warning.
func (c *Config) makeDataDir(log *zap.Logger) error {
	abs, err := filepath.Abs(c.DataDir)
	if err != nil {
		return fmt.Errorf("cannot create data dir: %w", err)
	}
	c.DataDir = abs
	if err := os.MkdirAll(c.DataDir, 0o700); err != nil {
		return fmt.Errorf("cannot create data dir: %w (--data-dir)", err)
	}
	owner, mode, err := ownerAndMode(c.DataDir)
	if err != nil {
		return fmt.Errorf("cannot create data dir: %w (--data-dir)", err)
	}

	owned := owner == os.Geteuid()
	accessible := unix.Access(c.DataDir, unix.R_OK|unix.W_OK|unix.X_OK) == nil
	if !accessible || (owned && !ownerHasFullAccess(mode)) {
		return fmt.Errorf("wrong data dir owner or mode: %s (--data-dir) belongs to user %d and has mode %v, "+
			"and user %d, who runs the keeper, must be able to read and write it; chown it, or chmod 0700 it",
			c.DataDir, owner, mode, os.Geteuid())
	}
	// In a pod the volume's provisioner sets the owner and the mode, so a warning would not help.
	if replaceable := mode&0o002 != 0 || (!owned && owner != 0); replaceable && !c.InPod {
		log.Warn("other users of this machine can replace PostgreSQL's data: "+
			"let the data dir belong to the user who runs the keeper, with mode 0700",
			zap.String("directory", c.DataDir), zap.Int("owner", owner), zap.Stringer("mode", mode))
	}
	return c.preparePostgresDir(log)
}

// preparePostgresDir verifies the owner and mode of PostgreSQL's data directory, if it exists.
// If the directory is empty, it is repaired instead of rejected.
func (c *Config) preparePostgresDir(log *zap.Logger) error {
	if err := datadir.RestrictPermissions(c.DataDir, log); err != nil {
		return fmt.Errorf("data dir (--data-dir): %w", err)
	}
	dir := c.PostgresDir()
	owner, mode, err := ownerAndMode(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("data dir (--data-dir): %w", err)
	}

	empty, err := removeLoneWALDir(dir)
	switch {
	case err != nil:
		return fmt.Errorf("data dir (--data-dir): %w", err)
	case owner == os.Geteuid() && !datadir.TooOpen(mode) && ownerHasFullAccess(mode):
		return nil
	case empty && (unix.Rmdir(dir) == nil || os.Chmod(dir, 0o700) == nil):
		return nil // initdb creates it
	}
	return fmt.Errorf("wrong data dir owner or mode: %s (in --data-dir) belongs to user %d and has mode %v; "+
		"PostgreSQL wants it to belong to user %d with mode 0700 or 0750, so chown or chmod it",
		dir, owner, mode, os.Geteuid())
}

// removeLoneWALDir removes an empty pg_wal if it is the only entry of dir: some deployments create
// one, and initdb rejects it. It reports whether dir is empty afterwards.
func removeLoneWALDir(dir string) (empty bool, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
	if len(entries) == 1 && entries[0].Name() == "pg_wal" {
		// Rmdir removes neither a symbolic link nor a directory with content.
		return unix.Rmdir(filepath.Join(dir, "pg_wal")) == nil, nil
	}
	return len(entries) == 0, nil
}

// checkWALDir validates --wal-dir. It doesn't create the directory, because a missing one
// suggests that a disk isn't mounted.
func (c *Config) checkWALDir(log *zap.Logger) error {
	if c.WALDir == "" {
		return nil
	}
	dir, err := filepath.Abs(c.WALDir)
	if err != nil {
		return fmt.Errorf("--wal-dir: %w", err)
	}
	c.WALDir = dir

	pgData := c.PostgresDir()
	if dir == filepath.Join(pgData, "pg_wal") {
		log.Warn("--wal-dir is the default location of WAL, so it is ignored", zap.String("directory", dir))
		c.WALDir = ""
		return nil
	}

	info, err := os.Stat(dir)
	switch {
	case dir == c.DataDir || dir == pgData || strings.HasPrefix(dir, pgData+"/"):
		return fmt.Errorf("--wal-dir %s overlaps the data directory, which is replaced as a whole; "+
			"name a directory outside of %s, or omit --wal-dir to keep WAL in %[2]s/pg_wal", dir, pgData)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("--wal-dir %s doesn't exist; mount its disk, or create it, owned by the user who runs the keeper",
			dir)
	case err != nil:
		return fmt.Errorf("--wal-dir: %w", err)
	case !info.IsDir():
		return fmt.Errorf("--wal-dir %s is not a directory; name a directory", dir)
	case unix.Access(dir, unix.W_OK|unix.X_OK) != nil:
		return fmt.Errorf("--wal-dir %s can't be written by user %d, who runs the keeper; chown it", dir, os.Geteuid())
	}
	return nil
}

// lockDataDir excludes other keepers from the data directory until the returned file is closed or the process exits.
// It takes the same POSIX lock as 0.17, so that each version excludes the other.
func lockDataDir(dir string) (*os.File, error) {
	path := filepath.Join(dir, "lock")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("cannot take exclusive lock on data dir %q: %w", path, err)
	}

	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		_ = f.Close() // nothing was written
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
			err = errors.New("another keeper is using it; stop that one, or give this one its own directory")
		} else {
			err = fmt.Errorf("%w; if its file system has no locks, add --disable-data-dir-locking", err)
		}
		return nil, fmt.Errorf("cannot take exclusive lock on data dir %q: %w", path, err)
	}
	return f, nil
}

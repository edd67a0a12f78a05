package proc

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// SocketPlan lists the socket directories for one start. PostgreSQL doesn't start unless it can create a lock file in
// each directory, so the directories are chosen again for every start.
type SocketPlan struct {
	All []string
	// Exclusive is the subset of All in which no other user can create files.
	Exclusive []string
}

// Plan creates the private directory and returns the directories in which PostgreSQL can create a socket now. It logs
// why any other directory is left out.
func (l SocketLayout) Plan() SocketPlan {
	var plan SocketPlan
	if dir, err := l.createPrivateDir(); err != nil {
		l.log.Warn("starting PostgreSQL without its private socket", zap.Error(err))
	} else {
		plan = SocketPlan{All: []string{dir}, Exclusive: []string{dir}}
	}

	for _, dir := range l.clientDirs {
		shared, err := l.inspectDir(dir)
		if err != nil {
			l.log.Warn("starting PostgreSQL without a socket for clients", zap.String("directory", dir), zap.Error(err))
			continue
		}
		plan.All = append(plan.All, dir)
		if !shared {
			plan.Exclusive = append(plan.Exclusive, dir)
		}
	}
	return plan
}

// createPrivateDir returns a directory that only this user can enter. If its absolute path is
// unusable, the result is relative to the data directory, the postmaster's working directory.
func (l SocketLayout) createPrivateDir() (string, error) {
	dir := l.privateDir
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return "", err
	}

	if isOurs := info.IsDir() && owner(info) == os.Geteuid(); isOurs {
		if err = os.Chmod(dir, 0o700); err == nil {
			err = checkOwnership(l.Path(dir))
		}
	} else {
		err = fmt.Errorf("%s is not a directory of this user", dir)
	}
	if err != nil {
		l.log.Warn("using another directory for the private socket", zap.Error(err))
		if dir, err = os.MkdirTemp(filepath.Dir(dir), privateDirName+"."); err != nil {
			return "", err
		}
	}
	if CheckSocketDir(dir) == nil {
		return dir, nil
	}

	from, fromErr := filepath.EvalSymlinks(l.dataDir)
	to, toErr := filepath.EvalSymlinks(dir)
	if err := errors.Join(fromErr, toErr); err != nil {
		return "", err
	}
	if dir, err = filepath.Rel(from, to); err != nil {
		return "", err
	}
	return dir, CheckSocketDir(dir)
}

// inspectDir returns an error if PostgreSQL can't create its socket in dir. shared reports whether
// other users can create files there.
func (l SocketLayout) inspectDir(dir string) (shared bool, err error) {
	info, err := os.Stat(dir)
	if err != nil {
		return false, err
	}
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return false, fmt.Errorf("write to %s: %w", dir, err)
	}
	shared = info.Mode().Perm()&0o022 != 0 || owner(info) != os.Geteuid()
	return shared, checkOwnership(l.Path(dir))
}

// checkOwnership returns an error if the socket or its lock file exists and can't have been created
// by a PostgreSQL server of this user.
func checkOwnership(socket string) error {
	for _, f := range []struct {
		path string
		kind fs.FileMode
	}{{socket, fs.ModeSocket}, {socket + lockSuffix, 0}} {
		info, err := os.Lstat(f.path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case owner(info) != os.Geteuid():
			return fmt.Errorf("%s belongs to user %d", f.path, owner(info))
		case info.Mode().Type() != f.kind:
			return fmt.Errorf("%s has the wrong file type (%v)", f.path, info.Mode())
		}
	}
	return nil
}

func owner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// PostgreSQL doesn't start where postmaster.pid, or the lock file of its socket,
// holds the number of any living process of its user: after a crash that may be
// another program, or a thread of the keeper, for as long as that runs. It knows
// no better; find does, and so the files that it has found to be stale go.

// clearLeftovers ends what a dead postmaster has left running in the data directory and
// removes the lock files that would keep another one from starting. No
// postmaster runs, and the caller is the only keeper of the data directory.
func (i *Instance) clearLeftovers(ctx context.Context) error {
	if err := endOrphans(ctx, i.o.DataDir); err != nil {
		return err
	}
	if err := i.removeStale(filepath.Join(i.o.DataDir, "postmaster.pid")); err != nil {
		return err
	}
	for _, dir := range i.socketDirs() {
		socket := i.socketIn(dir)
		if checkSocketFiles(socket) != nil {
			continue // planSockets leaves the directory out
		}
		if isListening(socket) {
			continue // PostgreSQL will say whose it is
		}
		if err := i.removeStale(socket + ".lock"); err != nil {
			i.log.Warn("cannot remove a stale lock file", zap.String("socket", socket), zap.Error(err))
		}
	}
	return nil
}

// removeStale removes a lock file unless it is that of a running server, or one
// that PostgreSQL itself takes for stale.
func (i *Instance) removeStale(path string) error {
	text, err := readLockFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	lines := strings.SplitN(string(text), "\n", 3)
	pid, err := strconv.Atoi(strings.TrimSpace(lines[0]))
	valid := err == nil && pid != 0 && len(lines) > 1 // else it was written during a crash
	pid = max(pid, -pid)                              // a single-user server's is negative
	if valid && (unix.Kill(pid, 0) != nil || isPostgres(pid, strings.TrimSpace(lines[1]))) {
		return nil
	}
	i.log.Info("removing a stale lock file: the process that it names is no postgres", zap.String("file", path), zap.Int("pid", pid))
	return removeFile(path)
}

// readLockFile reads a lock file, which another user may have replaced by a FIFO or a huge file.
func readLockFile(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	return io.ReadAll(io.LimitReader(f, 2*unix.PathMax))
}

// CheckSockets returns an error when another process of this user listens where the instance,
// which doesn't run, is to have a socket: most likely another PostgreSQL has the same port.
func (i *Instance) CheckSockets() error {
	if p, err := i.runningPostmaster(); err != nil || p != nil {
		return err
	}
	for _, dir := range i.socketDirs() {
		socket := i.socketIn(dir)
		if checkSocketFiles(socket) != nil || trySocket(socket) != nil {
			continue
		}
		whose := ""
		if text, err := readLockFile(socket + ".lock"); err == nil {
			if lines := strings.SplitN(string(text), "\n", 3); len(lines) == 3 {
				whose = fmt.Sprintf(": process %s with data directory %s", strings.TrimSpace(lines[0]), strings.TrimSpace(lines[1]))
			}
		}
		return fmt.Errorf("another process listens at %s%s", socket, whose)
	}
	return nil
}

// isListening reports whether a server accepts connections at the socket, or may do so.
func isListening(path string) bool {
	err := trySocket(path)
	return !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ECONNREFUSED)
}

// trySocket tries a connection to the socket.
func trySocket(path string) error {
	address, release, err := socketAddress(path)
	if err != nil {
		return err
	}
	defer release()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Connect(fd, &unix.SockaddrUnix{Name: address})
}

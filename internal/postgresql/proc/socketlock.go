package proc

import (
	"errors"
	"fmt"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// RemoveStaleLockFiles removes the sockets' lock files that would prevent a start, and logs
// failures. The instance must be stopped.
func (l SocketLayout) RemoveStaleLockFiles() {
	for _, dir := range l.Dirs() {
		socket := l.Path(dir)
		if checkOwnership(socket) != nil {
			continue // Plan leaves the directory out
		}
		if mayBeListening(socket) {
			continue // PostgreSQL will report which process owns the socket
		}
		if err := RemoveStaleLockFile(socket+lockSuffix, l.log); err != nil {
			l.log.Warn("cannot remove a stale lock file", zap.String("socket", socket), zap.Error(err))
		}
	}
}

// CheckUnused returns an error if a process of this user listens on one of the sockets. If the
// instance is stopped, that is most likely another PostgreSQL server with the same port.
func (l SocketLayout) CheckUnused() error {
	for _, dir := range l.Dirs() {
		socket := l.Path(dir)
		if checkOwnership(socket) == nil && tryConnect(socket) == nil {
			return fmt.Errorf("another process listens at %s%s", socket, describeLockHolder(socket))
		}
	}
	return nil
}

func describeLockHolder(socket string) string {
	text, err := ReadLockFile(socket + lockSuffix)
	lines := strings.SplitN(text, "\n", 3)
	if err != nil || len(lines) < 3 {
		return ""
	}
	return fmt.Sprintf(": process %s with data directory %s", strings.TrimSpace(lines[0]), strings.TrimSpace(lines[1]))
}

// mayBeListening reports false only if it is certain that no process listens on the socket.
func mayBeListening(socket string) bool {
	err := tryConnect(socket)
	return !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ECONNREFUSED)
}

// tryConnect connects to a socket without blocking, and disconnects.
func tryConnect(socket string) error {
	address, release, err := connectAddress(socket)
	if err != nil {
		return err
	}
	defer release()

	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	return unix.Connect(fd, &unix.SockaddrUnix{Name: address})
}

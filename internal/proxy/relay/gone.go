package relay

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasLeft reports whether the client has ended its connection, or its half of it:
// one that has not got an answer to its start-up can't begin a session after
// that. Nothing is read, so that what it has said is kept for the master.
func (c *pendingClient) hasLeft() bool {
	if c.hasSpoken() && len(c.start.b) == 0 && c.start.err != nil {
		return true
	}
	return hasEnded(c.conn)
}

// hasEnded reports whether the other side of a socket has closed it.
func hasEnded(conn net.Conn) bool {
	s, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return true
	}
	ended := false
	err = raw.Control(func(fd uintptr) {
		look := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(look, 0)
		ended = err == nil && n > 0
	})
	return ended || err != nil // closed by this side
}

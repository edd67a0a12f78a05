package relay

import (
	"errors"
	"io"
	"net"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socket is one of a session's connections. Any goroutine may close or reset it at any time.
type socket interface {
	// read and write either block, or return fewer bytes, even none, without an error.
	read(b []byte) (int, error)
	write(b []byte) (int, error)
	// closeWrite half-closes the connection, and reports whether that was possible.
	closeWrite() bool
	// unacknowledged reports whether the peer has yet to acknowledge data that was written. A reset discards it.
	unacknowledged() bool
	// close still sends buffered data. reset discards it, and sends a RST.
	close()
	reset()
}

// connSocket is a blocking socket.
type connSocket struct {
	conn  net.Conn
	ahead *readAhead // nil if nothing was read ahead
}

func (c connSocket) read(b []byte) (int, error) {
	if c.ahead != nil {
		return c.ahead.Read(b)
	}
	return c.conn.Read(b)
}

func (c connSocket) write(b []byte) (int, error) { return c.conn.Write(b) }

func (c connSocket) closeWrite() bool {
	conn, ok := c.conn.(interface{ CloseWrite() error })
	return ok && conn.CloseWrite() == nil
}

func (c connSocket) unacknowledged() (pending bool) {
	_ = control(c.conn, func(fd int) { pending = hasSendQueue(fd) }) // other connections have no such queue
	return pending
}

func (c connSocket) close() { _ = c.conn.Close() }

func (c connSocket) reset() {
	if conn, ok := c.conn.(interface{ SetLinger(int) error }); ok {
		_ = conn.SetLinger(0) // fails only if the connection is closed already
	}
	c.close()
}

// control calls f with the file descriptor of a TCP connection. It fails if this process has closed the connection, and
// with errors.ErrUnsupported for another kind of connection.
func control(conn net.Conn, f func(fd int)) error {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return errors.ErrUnsupported
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { f(int(fd)) })
}

// duplicate returns a second file descriptor for a TCP connection, which the runtime doesn't poll.
func duplicate(conn net.Conn) (fd int, err error) {
	controlErr := control(conn, func(original int) { fd, err = unix.FcntlInt(uintptr(original), unix.F_DUPFD_CLOEXEC, 0) })
	return fd, errors.Join(controlErr, err)
}

// peerClosed reports whether either end of a TCP connection has closed it.
func peerClosed(conn net.Conn) (closed bool) {
	err := control(conn, func(fd int) {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		closed = err == nil && n > 0
	})
	return closed || errors.Is(err, net.ErrClosed)
}

// hasSendQueue reports whether a TCP socket has data that is unsent or unacknowledged.
func hasSendQueue(fd int) bool {
	queued, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ)
	return err == nil && queued > 0
}

// loopSocket is a non-blocking socket of an event loop.
type loopSocket struct {
	loop    *loop
	session *session
	fd      int32
	side    side
	events  uint32 // those that the loop is polling; 0 if it isn't registered

	// mu is held during each system call, so that none uses the number of a closed file descriptor.
	mu     sync.Mutex
	closed bool
}

// call makes a recvfrom or sendto call. These never block, so the runtime's scheduler isn't involved.
func (l *loopSocket) call(trap uintptr, b []byte, flags uintptr) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed {
		return 0, net.ErrClosed
	}
	n, _, errno := unix.RawSyscall6(trap, uintptr(l.fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), flags, 0, 0)
	switch {
	case errno == unix.EAGAIN || errno == unix.EINTR:
		return 0, nil
	case errno != 0:
		return 0, errno
	case n == 0:
		return 0, io.EOF
	}
	return int(n), nil
}

func (l *loopSocket) read(b []byte) (int, error) {
	return l.call(unix.SYS_RECVFROM, b, unix.MSG_DONTWAIT)
}

func (l *loopSocket) write(b []byte) (int, error) {
	return l.call(unix.SYS_SENDTO, b, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
}

func (l *loopSocket) closeWrite() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.closed && unix.Shutdown(int(l.fd), unix.SHUT_WR) == nil
}

func (l *loopSocket) unacknowledged() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.closed && hasSendQueue(int(l.fd))
}

func (l *loopSocket) close() {
	l.loop.forget(l) // this comes first, because the number of a closed file descriptor may be reused at once
	l.mu.Lock()
	defer l.mu.Unlock()

	if !l.closed {
		l.closed = true
		_ = unix.Close(int(l.fd)) // this also removes the socket from the epoll instance
	}
}

func (l *loopSocket) reset() {
	l.mu.Lock()
	if !l.closed {
		_ = unix.SetsockoptLinger(int(l.fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	}
	l.mu.Unlock()
	l.close()
}

// poll sets the events that the loop polls. If there are none, it unregisters the socket, because epoll reports a
// hangup even for an empty set of events, and the loop would never sleep.
func (l *loopSocket) poll(events uint32) error {
	if events == l.events {
		return nil
	}
	operation := unix.EPOLL_CTL_MOD
	switch {
	case events == 0:
		operation = unix.EPOLL_CTL_DEL
	case l.events == 0:
		operation = unix.EPOLL_CTL_ADD
	}
	l.events = events

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	return unix.EpollCtl(l.loop.epoll, operation, int(l.fd), &unix.EpollEvent{Events: events, Fd: l.fd})
}

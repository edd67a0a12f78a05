package pid1

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"stolon/internal/lifeline"
)

// When process 1 of a container exits, the kernel kills all other processes in it. So only a
// lifeline that process 1 serves proves that PostgreSQL is gone. Only the child knows the address,
// so it opens the listener and passes its file descriptor to process 1.

const (
	// childVariable is set in the environment of Run's child.
	childVariable = "STOLON_FIRST_PROCESS"
	// parentSocketFD is the child's file descriptor of the socket to its parent.
	parentSocketFD = 3
	// maxUIDLength bounds the UID of a lifeline, in bytes.
	maxUIDLength = 256
)

// Parent is the child's connection to process 1.
type Parent struct{ conn *net.UnixConn }

// FindParent returns the connection to process 1 if this process was started by Run, and nil otherwise.
// Call it once, before starting any other program, which would inherit the socket.
func FindParent() (*Parent, error) {
	if os.Getenv(childVariable) == "" {
		return nil, nil
	}
	unix.CloseOnExec(parentSocketFD)
	if err := os.Unsetenv(childVariable); err != nil {
		return nil, fmt.Errorf("find process 1: %w", err)
	}

	conn, err := unixConn(os.NewFile(parentSocketFD, "process 1"))
	if err != nil {
		return nil, err
	}
	return &Parent{conn}, nil
}

// Close closes the connection. Process 1 keeps serving the lifeline.
func (p *Parent) Close() error { return p.conn.Close() }

// ServeLifeline makes process 1 accept lifelines for uid on l, and closes l. They end with the container.
func (p *Parent) ServeLifeline(l *net.TCPListener, uid string) error {
	defer l.Close() // process 1 gets its own descriptor

	raw, err := l.SyscallConn()
	if err != nil {
		return fmt.Errorf("pass the lifeline to process 1: %w", err)
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) {
		_, _, sendErr = p.conn.WriteMsgUnix([]byte(uid), unix.UnixRights(int(fd)), nil)
	})
	if err := errors.Join(err, sendErr); err != nil {
		return fmt.Errorf("pass the lifeline to process 1: %w", err)
	}
	return nil
}

// lifelineServer runs in process 1 and serves the listeners that its children pass to it.
type lifelineServer struct {
	childSocket *os.File // inherited by each child
	conn        *net.UnixConn

	mu       sync.Mutex
	listener net.Listener // nil between children
}

func newLifelineServer() (*lifelineServer, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create a socket for the child: %w", err)
	}
	conn, err := unixConn(os.NewFile(uintptr(fds[0]), "child"))
	if err != nil {
		return nil, err
	}

	s := &lifelineServer{childSocket: os.NewFile(uintptr(fds[1]), "process 1"), conn: conn}
	go s.receiveListeners()
	return s, nil
}

// receiveListeners runs until the process exits.
func (s *lifelineServer) receiveListeners() {
	for {
		uid, oob := make([]byte, maxUIDLength), make([]byte, unix.CmsgSpace(4))
		n, oobn, _, _, err := s.conn.ReadMsgUnix(uid, oob)
		if err != nil || n == 0 {
			return // not expected: nothing closes this socket
		}
		l, err := parseListener(oob[:oobn])
		if err != nil {
			continue // the child runs without a lifeline
		}
		s.setListener(l)
		go lifeline.ServeUntilExit(l, string(uid[:n]))
	}
}

// setListener closes the current listener and replaces it with l.
func (s *lifelineServer) setListener(l net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.listener != nil {
		_ = s.listener.Close()
	}
	s.listener = l
}

// stopListening frees the port for the next child. Established lifelines stay open, because the
// last child's PostgreSQL may still be running.
func (s *lifelineServer) stopListening() { s.setListener(nil) }

// parseListener returns the listener whose descriptor is in a socket control message.
func parseListener(oob []byte) (net.Listener, error) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil || len(messages) != 1 {
		return nil, errors.Join(err, errors.New("no file descriptor"))
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return nil, errors.Join(err, errors.New("no file descriptor"))
	}

	f := os.NewFile(uintptr(fds[0]), "lifeline")
	defer f.Close()
	return net.FileListener(f)
}

// unixConn converts f to a connection, and closes f.
func unixConn(f *os.File) (*net.UnixConn, error) {
	defer f.Close()

	c, err := net.FileConn(f)
	if err != nil {
		return nil, fmt.Errorf("open the socket between process 1 and its child: %w", err)
	}
	conn, ok := c.(*net.UnixConn)
	if !ok {
		_ = c.Close()
		return nil, fmt.Errorf("the socket between process 1 and its child is a %T", c)
	}
	return conn, nil
}

package proc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// Dial connects to the postmaster with process ID pid at its socket in dir, which is an element of Dirs.
// Any local user can bind a socket in /tmp while PostgreSQL is down. So Dial sends nothing, and returns
// the connection only if the kernel confirms that the peer is that process.
func (l SocketLayout) Dial(ctx context.Context, pid int, dir string) (net.Conn, error) {
	path := l.Path(dir)
	address, release, err := connectAddress(path)
	if err != nil {
		return nil, err
	}
	defer release()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", address)
	if err != nil {
		return nil, err
	}

	peer, err := peerCredentials(conn.(*net.UnixConn))
	if err == nil && (int(peer.Uid) != os.Geteuid() || int(peer.Pid) != pid) {
		err = fmt.Errorf("process %d of user %d listens on %s, not postmaster %d", peer.Pid, peer.Uid, path, pid)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// peerCredentials returns the credentials of the process that called listen.
func peerCredentials(conn *net.UnixConn) (peer *unix.Ucred, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	controlErr := raw.Control(func(fd uintptr) {
		peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	return peer, errors.Join(controlErr, err)
}

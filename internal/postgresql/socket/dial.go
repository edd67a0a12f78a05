package socket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Dial connects to the postmaster with process ID pid at host, which is an element of Hosts. Any
// local user can bind the port, or a socket in /tmp, while PostgreSQL is down. So Dial sends
// nothing, and returns the connection only if the kernel confirms that the peer is that process.
func (l Layout) Dial(ctx context.Context, pid int, host string) (net.Conn, error) {
	if filepath.IsAbs(host) {
		return dialUnix(ctx, pid, l.Path(host))
	}
	return dialTCP(ctx, pid, net.JoinHostPort(host, l.port))
}

// dialUnix connects to a Unix socket on which process pid of this user listens.
func dialUnix(ctx context.Context, pid int, path string) (net.Conn, error) {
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

// dialTCP connects to a local TCP address on which process pid listens. TCP has no peer
// credentials, but the kernel lets no other user bind an address that a listener covers. So the
// peer is that process if it has the listener both before and after the connection is made.
func dialTCP(ctx context.Context, pid int, address string) (net.Conn, error) {
	before, err := listenersOf(pid)
	if err != nil {
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}

	after, err := listenersOf(pid)
	peer := conn.RemoteAddr().(*net.TCPAddr).AddrPort()
	accepts := func(l netip.AddrPort) bool { return covers(l, peer) && slices.Contains(before, l) }
	if err == nil && !slices.ContainsFunc(after, accepts) {
		err = fmt.Errorf("a process other than postmaster %d listens on %s", pid, address)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// covers reports whether a listener gets the connections to a local address. PostgreSQL's IPv6
// listeners accept no IPv4.
func covers(listener, address netip.AddrPort) bool {
	ip := address.Addr().Unmap().WithZone("")
	isWildcard := listener.Addr().IsUnspecified() && listener.Addr().Is4() == ip.Is4()
	return listener.Port() == address.Port() && (isWildcard || listener.Addr() == ip)
}

// listenersOf returns the TCP addresses on which process pid listens in this network namespace.
func listenersOf(pid int) ([]netip.AddrPort, error) {
	procFS, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	process, err := procFS.Proc(pid)
	if err != nil {
		return nil, err
	}
	descriptors, err := process.FileDescriptorTargets()
	if err != nil {
		return nil, err
	}

	var listeners []netip.AddrPort
	//nolint:staticcheck // The suggested netlink is faster, but this path is only a fallback for a missing socket.
	for _, readTable := range []func() (procfs.NetTCP, error){procFS.NetTCP, procFS.NetTCP6} {
		table, err := readTable()
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // IPv6 may be disabled
			return nil, err
		}
		for _, row := range table {
			if row.St == unix.BPF_TCP_LISTEN && slices.Contains(descriptors, fmt.Sprintf("socket:[%d]", row.Inode)) {
				ip, _ := netip.AddrFromSlice(row.LocalAddr)
				listeners = append(listeners, netip.AddrPortFrom(ip, uint16(row.LocalPort)))
			}
		}
	}
	return listeners, nil
}

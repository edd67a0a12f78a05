package postgresql

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// dialPostmaster connects to the instance's postmaster at host, a socket directory or an address.
// Any local user can bind the port, or a socket in /tmp, while PostgreSQL is down. So it returns
// the connection only if the kernel confirms that the peer is the postmaster, and sends nothing.
// isUnreachable is true of all its errors.
func (i *Instance) dialPostmaster(ctx context.Context, host string) (conn net.Conn, err error) {
	p, err := i.runningPostmaster()
	switch {
	case err != nil:
	case p == nil:
		err = errors.New("postgres is not running")
	case filepath.IsAbs(host):
		conn, err = dialSocketOf(ctx, p.pid, i.socketIn(host))
	default:
		conn, err = dialPortOf(ctx, p.pid, net.JoinHostPort(host, i.o.Port))
	}
	if err != nil && !isUnreachable(err) {
		err = &net.OpError{Op: "dial", Err: err}
	}
	return conn, err
}

// dialSocketOf connects to a Unix socket on which process pid of this user listens.
func dialSocketOf(ctx context.Context, pid int, path string) (net.Conn, error) {
	address, release, err := socketAddress(path)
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
		conn.Close()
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

// dialPortOf connects to a local TCP address on which process pid listens. TCP has no peer
// credentials, but the kernel lets no other user bind an address that a listener covers. So the
// peer is that process if it has the listener both before and after the connection is made.
func dialPortOf(ctx context.Context, pid int, address string) (net.Conn, error) {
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
		err = fmt.Errorf("another process than postmaster %d listens on %s", pid, address)
	}
	if err != nil {
		conn.Close()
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
	dir := filepath.Join("/proc", strconv.Itoa(pid), "fd")
	descriptors, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	open := map[string]bool{}
	for _, d := range descriptors {
		if target, err := os.Readlink(filepath.Join(dir, d.Name())); err == nil { // else it was closed
			open[target] = true
		}
	}

	const localAddress, state, inode, listening = 1, 3, 9, "0A" // see proc_net(5)
	var out []netip.AddrPort
	for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // IPv6 may be disabled
			return nil, err
		}
		for line := range strings.Lines(string(table)) {
			row := strings.Fields(line)
			if len(row) > inode && row[state] == listening && open["socket:["+row[inode]+"]"] {
				out = append(out, parseProcAddress(row[localAddress]))
			}
		}
	}
	return out, nil
}

// parseProcAddress parses an address of /proc/net/tcp, such as 0100007F:1538, whose 32-bit words
// are in the machine's byte order. It returns the zero value for anything else.
func parseProcAddress(s string) netip.AddrPort {
	host, port, _ := strings.Cut(s, ":")
	words, hostErr := hex.DecodeString(host)
	number, portErr := strconv.ParseUint(port, 16, 16)
	if hostErr != nil || portErr != nil {
		return netip.AddrPort{}
	}
	for w := words; len(w) >= 4; w = w[4:] {
		binary.NativeEndian.PutUint32(w, binary.BigEndian.Uint32(w))
	}
	ip, _ := netip.AddrFromSlice(words)
	return netip.AddrPortFrom(ip, uint16(number))
}

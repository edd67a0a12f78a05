package etcd

import "golang.org/x/sys/unix"

// bytesReceived returns the number of bytes that a TCP socket has received, or 0 if it is unknown.
func bytesReceived(fd uintptr) uint64 {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	return info.Bytes_received
}

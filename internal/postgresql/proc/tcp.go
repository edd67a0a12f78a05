package proc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"
	"time"
	"unsafe"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
)

// The parts of the kernel's interface that package unix lacks. See sock_diag(7) and linux/inet_diag.h.
const (
	diagRequestSize = 56 // struct inet_diag_req_v2
	diagMessageSize = 72 // struct inet_diag_msg, which attributes follow
	diagInodeOffset = 68 // of idiag_inode in that
	diagInfo        = 2  // INET_DIAG_INFO, the attribute with struct tcp_info
	tcpEstablished  = 1
	maxDiagResponse = 32 << 10 // the kernel sends no larger datagrams in a dump
)

// TCPTraffic returns what the kernel has counted on the TCP connection of each process, by process ID. The processes,
// such as WAL senders, must have only one. One that has none, or has exited, is left out. It needs no privileges.
func TCPTraffic(pids []int) (map[int]cluster.Traffic, error) {
	owners := map[string]int{} // by the link in /proc/PID/fd
	for _, pid := range pids {
		if p, err := procfs.NewProc(pid); err == nil {
			targets, _ := p.FileDescriptorTargets() // it may have exited
			for _, target := range targets {
				owners[target] = pid
			}
		}
	}

	traffic := map[int]cluster.Traffic{}
	record := func(inode uint32, info unix.TCPInfo) {
		if pid, ok := owners[fmt.Sprintf("socket:[%d]", inode)]; ok {
			traffic[pid] = trafficOf(info)
		}
	}
	if err := errors.Join(listConnections(unix.AF_INET, record), listConnections(unix.AF_INET6, record)); err != nil {
		return traffic, fmt.Errorf("list the TCP connections: %w", err)
	}
	return traffic, nil
}

// trafficOf converts the kernel's counters. While a standby waits for its disk and doesn't read, its kernel delays
// acknowledgements, and TCP retransmits up to a third of the segments although none was lost. The receiver reports each
// such duplicate (RFC 2883), so those retransmissions don't count.
func trafficOf(info unix.TCPInfo) cluster.Traffic {
	needless := min(info.Dsack_dups, info.Total_retrans)
	return cluster.Traffic{
		Segments:  info.Data_segs_out,
		Lost:      info.Total_retrans - needless + info.Rcv_ooopack,
		Bytes:     info.Bytes_acked,
		RoundTrip: time.Duration(info.Rtt) * time.Microsecond,
	}
}

// listConnections calls visit for each established TCP connection of an address family, as "ss -ti" lists them.
func listConnections(family byte, visit func(inode uint32, info unix.TCPInfo)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_INET_DIAG)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()

	request := make([]byte, unix.SizeofNlMsghdr+diagRequestSize)
	binary.NativeEndian.PutUint32(request, uint32(len(request)))
	binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	copy(request[unix.SizeofNlMsghdr:], []byte{family, unix.IPPROTO_TCP, 1 << (diagInfo - 1)})
	binary.NativeEndian.PutUint32(request[unix.SizeofNlMsghdr+4:], 1<<tcpEstablished)
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}

	buffer := make([]byte, maxDiagResponse)
	for {
		// The kernel queues each part of its response during the previous call, so there is nothing to wait for.
		n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_DONTWAIT)
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return err
		}
		for _, m := range messages {
			switch {
			case m.Header.Type == unix.NLMSG_DONE:
				return nil
			case m.Header.Type == unix.NLMSG_ERROR, len(m.Data) < diagMessageSize:
				return errors.New("the kernel rejects the request")
			}
			if info, ok := findTCPInfo(m.Data[diagMessageSize:]); ok {
				visit(binary.NativeEndian.Uint32(m.Data[diagInodeOffset:]), info)
			}
		}
	}
}

// findTCPInfo decodes the attribute diagInfo. The fields that an older kernel lacks are 0.
func findTCPInfo(attributes []byte) (info unix.TCPInfo, ok bool) {
	for len(attributes) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(attributes))
		if size < unix.SizeofRtAttr || size > len(attributes) {
			break
		}
		if binary.NativeEndian.Uint16(attributes[2:]) == diagInfo {
			copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unsafe.Sizeof(info)), attributes[unix.SizeofRtAttr:size])
			return info, true
		}
		aligned := (size + unix.RTA_ALIGNTO - 1) &^ (unix.RTA_ALIGNTO - 1)
		attributes = attributes[min(aligned, len(attributes)):]
	}
	return info, false
}

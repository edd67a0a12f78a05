package proc

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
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
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		sockets, err := netlink.SocketDiagTCPInfo(family) // as "ss -ti" lists them
		if err != nil {
			return traffic, fmt.Errorf("list the TCP connections: %w", err)
		}
		for _, s := range sockets {
			pid, isOwned := owners[fmt.Sprintf("socket:[%d]", s.InetDiagMsg.INode)]
			if isOwned && s.TCPInfo != nil && s.InetDiagMsg.State == netlink.TCP_ESTABLISHED {
				traffic[pid] = trafficOf(*s.TCPInfo)
			}
		}
	}
	return traffic, nil
}

// trafficOf converts the kernel's counters. While a standby waits for its disk and doesn't read, its kernel delays
// acknowledgements, and TCP retransmits up to a third of the segments although none was lost. The receiver reports each
// such duplicate (RFC 2883), so those retransmissions don't count.
func trafficOf(info netlink.TCPInfo) cluster.Traffic {
	needless := min(info.Dsack_dups, info.Total_retrans)
	return cluster.Traffic{
		Segments:  info.Data_segs_out,
		Lost:      info.Total_retrans - needless + info.Rcv_ooopack,
		Bytes:     info.Bytes_acked,
		RoundTrip: time.Duration(info.Rtt) * time.Microsecond,
	}
}

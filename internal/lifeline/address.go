package lifeline

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"stolon/internal/cluster"
)

// lookupTimeout bounds Address.
const lookupTimeout = 5 * time.Second

// Host returns an identifier of this machine and its network namespace, within which
// processes reach the same loopback addresses.
func Host() string {
	ns, err := os.Readlink("/proc/self/ns/net")
	if machine := Machine(); machine != "" && err == nil {
		return machine + " " + ns
	}
	return ""
}

// Machine returns an identifier of this machine, which containers on it share; "" when
// it is not known.
func Machine() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(boot))
}

// Reachable reports whether a process with the given Host can connect to the lifeline.
// On any other host, a loopback address would lead to an unrelated process.
func Reachable(l *cluster.Lifeline, host string) bool {
	if l == nil {
		return false
	}
	at, err := netip.ParseAddrPort(l.Address)
	sameHost := host != "" && l.Host == host
	return err == nil && (sameHost || !at.Addr().Unmap().IsLoopback())
}

// Address returns the source address of this machine's connections to the store, at which other
// machines can most likely reach it. The endpoints are URLs or host:port. No packet is sent.
func Address(ctx context.Context, endpoints []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var lastErr error
	for _, e := range endpoints {
		hostport := e
		if u, err := url.Parse(e); err == nil && u.Host != "" {
			hostport = u.Host
		}
		if _, _, err := net.SplitHostPort(hostport); err != nil {
			hostport = net.JoinHostPort(strings.Trim(hostport, "[]"), "1")
		}
		conn, err := new(net.Dialer).DialContext(ctx, "udp", hostport)
		if err != nil {
			lastErr = err
			continue
		}
		local := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
		_ = conn.Close()
		return local.Unmap().String(), nil
	}
	return "", fmt.Errorf("no route to the store: %w", lastErr)
}

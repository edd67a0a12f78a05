package daemon

import (
	"context"
	"net"
	"net/url"
	"os"
	"strings"
	"time"
)

// lookupTimeout bounds ReachableMetricsAddress.
const lookupTimeout = 5 * time.Second

// Host returns an identifier of this machine and its network namespace, within which processes reach the same
// loopback addresses; "" when it is not known.
func Host() string {
	ns, err := os.Readlink("/proc/self/ns/net")
	if machine := machine(); machine != "" && err == nil {
		return machine + " " + ns
	}
	return ""
}

// machine returns an identifier of this machine, which containers on it share; "" when it is not known.
func machine() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(boot))
}

// ReachableMetricsAddress returns --metrics-listen-address. If that stands for all addresses, the host is the one from
// which the store is reached, provided that it can be determined.
func (d *Daemon) ReachableMetricsAddress(ctx context.Context) string {
	address := d.flags.MetricsAddress
	host, port, err := net.SplitHostPort(address)
	if err != nil || (host != "" && !net.ParseIP(host).IsUnspecified()) {
		return address
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	endpoints, _ := d.flags.StoreConfig().Addresses() // opening the store has reported any error
	for _, endpoint := range endpoints {
		if source := sourceAddress(ctx, endpoint); source != "" {
			return net.JoinHostPort(source, port)
		}
	}
	return address
}

// sourceAddress returns the local IP address of connections to a URL or host:port, or "". No packet is sent.
func sourceAddress(ctx context.Context, endpoint string) string {
	if u, err := url.Parse(endpoint); err == nil && u.Host != "" {
		endpoint = u.Host
	}
	if _, _, err := net.SplitHostPort(endpoint); err != nil {
		endpoint = net.JoinHostPort(strings.Trim(endpoint, "[]"), "1")
	}

	conn, err := new(net.Dialer).DialContext(ctx, "udp", endpoint)
	if err != nil {
		return ""
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap().String()
}

package peer

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"syscall"
)

// alternativePorts is how many of the following ports Listen tries. A firewall can admit that range.
const alternativePorts = 9

// Listen opens the TCP port on host, which is "" for all addresses. If the port is in use, as by another
// keeper on the machine, it opens one of the next nine, or else any free port. A reserved port counts as in use.
func Listen(ctx context.Context, host string, port int, reserved ...int) (net.Listener, error) {
	listen := func(port int) (net.Listener, error) {
		return new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	}

	const maxPort = 65535
	for next := port; next <= min(port+alternativePorts, maxPort); next++ {
		if slices.Contains(reserved, next) {
			continue
		}
		if l, err := listen(next); !errors.Is(err, syscall.EADDRINUSE) {
			return l, err
		}
	}
	return listen(0)
}

package netutil

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
)

// Dial opens a TCP connection. For a name with several addresses it reports a refusal only if all of
// them refuse. Package net returns the first error even if another address timed out, and a timeout
// is no evidence that the server has exited (protocol.md D2).
func Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := dialAddress(ctx, address)
	host, port, splitErr := net.SplitHostPort(address)
	if _, parseErr := netip.ParseAddr(host); !errors.Is(err, syscall.ECONNREFUSED) || splitErr != nil || parseErr == nil {
		return conn, err
	}

	hosts, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	return dialEach(ctx, hosts, port, dialAddress)
}

func dialAddress(ctx context.Context, address string) (net.Conn, error) {
	var d net.Dialer
	d.SetMultipathTCP(false)
	return d.DialContext(ctx, "tcp", address)
}

// dialEach connects to the first host that accepts a connection. It reports a refusal only
// if every host that this machine has a route to refuses.
func dialEach(
	ctx context.Context, hosts []string, port string, dial func(context.Context, string) (net.Conn, error),
) (net.Conn, error) {
	var refusal, unroutable error
	for _, host := range hosts {
		conn, err := dial(ctx, net.JoinHostPort(host, port))
		switch {
		case err == nil:
			return conn, nil
		case errors.Is(err, syscall.ECONNREFUSED):
			refusal = err
		case errors.Is(err, syscall.ENETUNREACH), errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT):
			unroutable = err
		default:
			return nil, err
		}
	}
	return nil, cmp.Or(refusal, unroutable)
}

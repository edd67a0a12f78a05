package health

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// checkTimeout is how long a daemon has to answer a probe.
const checkTimeout = 5 * time.Second

// Check runs a probe against the daemon whose HTTP server listens on address. It returns nil if the probe
// succeeds, and otherwise the reason. If the server requires TLS or a password, it falls back to CheckLocal.
func Check(ctx context.Context, address string, probe Probe) error {
	err := query(ctx, address, probe, new(net.Dialer).DialContext)
	if !errors.Is(err, errProtected) {
		return err
	}
	if err := CheckLocal(ctx, address, probe); !errors.As(err, new(*net.OpError)) {
		return err
	}
	return fmt.Errorf("%w: run the check on the daemon's machine, with the address written as for the daemon", err)
}

// errProtected reports that the server has a web configuration.
var errProtected = errors.New("the port requires TLS or a password")

// CheckLocal is like Check, for a daemon that has called ListenLocal.
func CheckLocal(ctx context.Context, address string, probe Probe) error {
	return query(ctx, address, probe, func(ctx context.Context, _, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", localSocket(address))
	})
}

// localSocket returns the name of the socket for an address from localAddress. A host name
// may be longer than a socket's name, so it is hashed.
func localSocket(address string) string {
	return fmt.Sprintf("@stolon-health-%.8x", sha256.Sum256([]byte(address)))
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func query(ctx context.Context, address string, probe Probe, dial dialFunc) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	address, err := localAddress(address)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+string(probe), nil)
	if err != nil {
		return err
	}

	// Unlike the default transport, this one ignores HTTP proxies in the environment.
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	resp, err := client.Do(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s does not answer within %s", address, checkTimeout)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
	switch {
	case err != nil:
		return fmt.Errorf("read the answer of %s: %w", address, err)
	case resp.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s has no %s: is it the address of a stolon daemon of this version?", address, probe)
	case resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusUnauthorized:
		return errProtected
	case resp.StatusCode != http.StatusOK:
		return errors.New(strings.TrimSpace(string(body)))
	}
	return nil
}

// localAddress replaces an unspecified host in a listen address with the loopback address.
func localAddress(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "", err == nil && ip == netip.IPv4Unspecified():
		host = "127.0.0.1"
	case err == nil && ip == netip.IPv6Unspecified():
		host = "::1"
	}
	return net.JoinHostPort(host, port), nil
}

package netutil

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
)

// A master that is partitioned on IPv4, and whose PostgreSQL doesn't listen on IPv6, must not appear dead.
func TestNameRefusesOnlyIfEveryAddressDoes(t *testing.T) {
	answers := map[string]error{
		"refuses":  syscall.ECONNREFUSED,
		"silent":   context.DeadlineExceeded,
		"unrouted": syscall.ENETUNREACH,
		"accepts":  nil,
	}
	for hosts, want := range map[string]error{
		"refuses":          syscall.ECONNREFUSED,
		"refuses refuses":  syscall.ECONNREFUSED,
		"refuses silent":   context.DeadlineExceeded,
		"silent refuses":   context.DeadlineExceeded,
		"refuses unrouted": syscall.ECONNREFUSED,
		"unrouted refuses": syscall.ECONNREFUSED,
		"unrouted":         syscall.ENETUNREACH,
		"refuses accepts":  nil,
	} {
		dial := func(_ context.Context, address string) (net.Conn, error) {
			host, _, _ := net.SplitHostPort(address)
			if answers[host] != nil {
				return nil, &net.OpError{Op: "dial", Err: answers[host]}
			}
			near, _ := net.Pipe()
			return near, nil
		}
		conn, err := dialEach(t.Context(), strings.Fields(hosts), "1", dial)
		if !errors.Is(err, want) || (conn == nil) != (want != nil) {
			t.Errorf("%s: %v, %v, want %v", hosts, conn, err, want)
		}
	}
}

// Package lifeline lets one process know that another has exited, long before
// anything that it promised in the store is over (doc/protocol.md S5, S15).
//
// A lifeline is an idle TCP connection to a port that nothing but the end of
// its process closes: the kernel then ends the connection with a FIN, and
// refuses newcomers. Serve is the side of the process that may exit, Holder
// the side of those that want to know.
//
// Silence, a reset or a missing answer may have other causes, and proves nothing.
// Neither does the port of the clients when it is closed or refuses them
// (doc/protocol.md P10).
package lifeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/connlimit"
)

const (
	greeting = "stolon-lifeline "
	// maxConnections bounds the accepted lifelines. Each sentinel needs one.
	maxConnections = 64
	// acceptPause lies between two tries when there are too many open files.
	acceptPause = 100 * time.Millisecond
	// lookup bounds the look for this machine's address.
	lookup = 5 * time.Second
)

// Serve accepts lifelines to the process uid until l is closed, and returns
// when the last has ended. Only a process about to exit closes l, and not before
// everything else that it did for others has ended.
func Serve(l net.Listener, uid string) {
	var g sync.WaitGroup
	defer g.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	accept(ctx, l, uid, &g)
}

// ServeUntilExit accepts lifelines to the process uid until l is closed. Those that are
// held then only end with this process.
func ServeUntilExit(l net.Listener, uid string) {
	accept(context.Background(), l, uid, new(sync.WaitGroup))
}

func accept(ctx context.Context, l net.Listener, uid string, g *sync.WaitGroup) {
	conns := connlimit.New(maxConnections, reset)
	for {
		conn, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptPause)
			continue
		}
		conns.Add(conn)
		g.Go(func() {
			defer conns.Remove(conn)
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			if _, err := io.WriteString(conn, greeting+uid+"\n"); err == nil {
				// Unread bytes would make a reset of the FIN.
				_, _ = io.Copy(io.Discard, conn)
			}
		})
	}
}

// reset closes an evicted connection with a RST, because a FIN would mean that the process has exited.
// A sentinel whose lifeline is reset reconnects.
func reset(conn net.Conn) {
	if c, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = c.SetLinger(0) // fails only if the connection is closed already
	}
	_ = conn.Close()
}

// Listen opens the port for Serve. Multipath TCP stays off: a FIN then is one
// of the very connection.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	var lc net.ListenConfig
	lc.SetMultipathTCP(false)
	return lc.Listen(ctx, "tcp", address)
}

// Dial connects by TCP. A name that has several addresses refuses only if each of them does:
// package net tells the first error, though another address may not have answered
// at all, and silence is no refusal (doc/protocol.md S3).
func Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := dialAddress(ctx, address)
	host, port, splitErr := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); !errors.Is(err, syscall.ECONNREFUSED) || splitErr != nil || notIP == nil {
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

// dialEach connects to the first host that takes a connection. It reports a refusal only
// if every host that this machine has a route to refuses.
func dialEach(ctx context.Context, hosts []string, port string, dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	var refusal, unrouted error
	for _, host := range hosts {
		conn, err := dial(ctx, net.JoinHostPort(host, port))
		switch {
		case err == nil:
			return conn, nil
		case errors.Is(err, syscall.ECONNREFUSED):
			refusal = err
		case errors.Is(err, syscall.ENETUNREACH), errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT):
			unrouted = err
		default:
			return nil, err
		}
	}
	return nil, cmp.Or(refusal, unrouted)
}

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

// Reachable reports whether a process on host can hold the lifeline. One on a
// loopback address is another process's on another machine.
func Reachable(l *cluster.Lifeline, host string) bool {
	if l == nil {
		return false
	}
	at, err := netip.ParseAddrPort(l.Address)
	return err == nil && (!at.Addr().Unmap().IsLoopback() || host != "" && l.Host == host)
}

// Address returns the address at which others reach this machine, most likely:
// the one that its connections to the store come from. Endpoints are the store's, as
// URLs or host:port. Nothing is sent.
func Address(ctx context.Context, endpoints []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookup)
	defer cancel()
	var last error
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
			last = err
			continue
		}
		local := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
		conn.Close()
		return local.Unmap().String(), nil
	}
	return "", fmt.Errorf("no address by which the store is reached: %w", last)
}

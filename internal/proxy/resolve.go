package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

const (
	// minLookupInterval limits how often the master's name is looked up.
	minLookupInterval = 250 * time.Millisecond
	// candidateDialTimeout is how long each of a name's addresses may take to accept a connection.
	candidateDialTimeout = time.Second
)

// resolver holds the master's IP address, and looks up its name in the background.
// router.mu guards it, and the callers of the router's methods in this file hold that mutex.
type resolver struct {
	resolve func(ctx context.Context, host string) ([]string, error)
	dial    func(ctx context.Context, address string) (net.Conn, error)
	clock   mono.Clock
	timeout time.Duration
	results chan lookupResult
	lookups sync.WaitGroup

	address  string // ip:port of the applied route; "" until it is resolved
	verified bool   // a lookup has connected to address, and no dial has failed since

	last        string // the advertised address of the latest lookup
	lastStarted mono.Time
	lastPending bool
	lastErr     error // of the latest lookup that has ended while its address was routed
}

// lookupResult is the result of looking up the master's name.
type lookupResult struct {
	advertised string // the host:port that was looked up
	ips        []string
	// reachable is the first of several ips that accepted a connection. It is "" if none did, or if
	// none was tried because the current address works.
	reachable string
	err       error
}

// start looks up the host of the advertised address and sends the result to r.results, unless such a
// lookup is pending or has just started. workingIP is the IP address in use if it is known to work.
func (r *resolver) start(ctx context.Context, advertised, workingIP string) {
	if r.last == advertised && (r.lastPending || r.clock.Since(r.lastStarted) < minLookupInterval) {
		return
	}
	r.last = advertised
	r.lastStarted = r.clock()
	r.lastPending = true

	r.lookups.Go(func() {
		select {
		case r.results <- r.lookup(ctx, advertised, workingIP):
		case <-ctx.Done():
		}
	})
}

func (r *resolver) lookup(ctx context.Context, advertised, workingIP string) lookupResult {
	host, port, _ := net.SplitHostPort(advertised) // validated by resolveMaster
	lookupCtx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()

	ips, err := r.resolve(lookupCtx, host)
	if err == nil && len(ips) == 0 {
		err = errors.New("the name has no address")
	}
	result := lookupResult{advertised: advertised, ips: ips, err: err}
	if err == nil && len(ips) > 1 && !slices.Contains(ips, workingIP) {
		result.reachable = r.firstReachable(ctx, ips, port)
	}
	return result
}

// firstReachable returns the first of ips that accepts a connection, or "".
func (r *resolver) firstReachable(ctx context.Context, ips []string, port string) string {
	for _, ip := range ips {
		dialCtx, cancel := context.WithTimeout(ctx, candidateDialTimeout)
		conn, err := r.dial(dialCtx, net.JoinHostPort(ip, port))
		cancel()
		if err == nil {
			_ = conn.Close()
			return ip
		}
	}
	return ""
}

// ip returns the host part of the resolved address, or "".
func (r *resolver) ip() string {
	ip, _, _ := net.SplitHostPort(r.address)
	return ip
}

// isResolving reports whether the applied route has an address that isn't resolved yet.
func (r *router) isResolving() bool {
	return r.route().Address != "" && r.resolver.address == ""
}

// resolveError returns why the applied route has no address, or nil.
func (r *router) resolveError() error {
	if !r.isResolving() || r.resolver.lastErr == nil {
		return nil
	}
	return fmt.Errorf("cannot resolve the master's address %s: %w", r.route().Address, r.resolver.lastErr)
}

// useAddressIfIP resolves the master's address immediately if it is advertised as an IP address.
func (r *router) useAddressIfIP() {
	host, port, _ := net.SplitHostPort(r.route().Address) // both are "" if it is invalid
	if r.isResolving() && isIP(host) && port != "" {
		r.setAddress(host, port)
	}
}

// resolveMaster starts a lookup of the master's name; applyLookup gets the result. It is called after
// each check and each failed dial, because the master may have restarted with another IP address.
func (r *router) resolveMaster(ctx context.Context) {
	advertised := r.route().Address
	if advertised == "" {
		return
	}
	host, port, err := net.SplitHostPort(advertised)
	if err == nil && (host == "" || port == "") {
		err = errors.New("its keeper has not reported its address")
	}
	if err != nil {
		r.applyLookup(lookupResult{advertised: advertised, err: err})
		return
	}
	if isIP(host) {
		return
	}

	workingIP := ""
	if r.addressWorks() {
		workingIP = r.resolver.ip()
	}
	r.resolver.start(ctx, advertised, workingIP)
}

// addressWorks reports whether the resolved address accepted a connection, either from the lookup that chose it or
// from the relay. The relay's sessions may still be working even if new dials fail.
func (r *router) addressWorks() bool {
	_, sinceAlive := r.relay.TargetStatus()
	return r.resolver.address != "" && (r.resolver.verified || sinceAlive != 0)
}

// applyLookup applies the result of a lookup.
//
// The current address is kept if the lookup failed. It is also kept while the name resolves to it,
// unless it has never worked and another address of the name does. Another address is another route, so the
// sessions with the old address are fenced before the new one is used (protocol.md P13).
func (r *router) applyLookup(result lookupResult) {
	res := r.resolver
	if res.last == result.advertised {
		res.lastPending = false
	}
	if result.advertised != r.route().Address {
		return
	}

	res.lastErr = result.err
	if result.err != nil {
		if res.address == "" {
			r.logRoute(zap.ErrorLevel, "cannot resolve db address", zap.Error(result.err))
		}
		return
	}

	current := res.ip()
	if slices.Contains(result.ips, current) {
		otherIsReachable := result.reachable != "" && result.reachable != current
		if !otherIsReachable || r.addressWorks() {
			res.verified = res.verified || result.reachable == current
			return
		}
	}

	if res.address != "" {
		r.log.Warn("the master's name resolves to another address, closing the connections to the old one",
			zap.String("address", res.address))
		r.relay.Fence()
	}
	_, port, _ := net.SplitHostPort(result.advertised) // validated by resolveMaster
	r.setAddress(cmp.Or(result.reachable, result.ips[0]), port)
	res.verified = result.reachable != ""
	r.checks.requestNow()
}

func (r *router) setAddress(ip, port string) {
	r.resolver.address = net.JoinHostPort(ip, port)
	db := r.route().DB
	r.log.Info("master address",
		zap.String("db", db), zap.String("keeper", r.applied.data.KeeperOf(db)), zap.String("address", r.resolver.address))
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// lookupHost is the default of Options.Resolve. Like 0.17, it prefers IPv4.
func lookupHost(ctx context.Context, host string) ([]string, error) {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}

	var v4, v6 []string
	for _, ip := range ips {
		if ip = ip.Unmap(); ip.Is4() {
			v4 = append(v4, ip.String())
		} else {
			v6 = append(v6, ip.String())
		}
	}
	return append(v4, v6...), nil
}

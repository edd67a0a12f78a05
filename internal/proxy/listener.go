package proxy

import (
	"context"
	"fmt"
	"math"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// startListening opens the listening socket if it isn't open.
func (p *Proxy) startListening(ctx context.Context) error {
	if p.stopServing != nil {
		return nil
	}
	address := net.JoinHostPort(p.opts.ListenAddress, p.opts.Port)
	l, err := p.opts.Listen(ctx, address)
	if err != nil {
		return fmt.Errorf("listen on %s (--listen-address, --port): %w", address, err)
	}
	at := l.Addr()
	if _, port, err := net.SplitHostPort(at.String()); err == nil {
		address = net.JoinHostPort(p.opts.ListenAddress, port) // --port 0 takes any that is free
	}
	p.log.Info("Starting proxying", zap.String("address", address))
	p.listening.Store(&at)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p.stopServing = func() {
		cancel()
		l.Close()
	}
	p.serving.Go(func() { p.fwd.Serve(ctx, l) })
	return nil
}

func (p *Proxy) stopListening() {
	if p.stopServing == nil {
		return
	}
	p.log.Info("Stopping listening")
	p.stopServing()
	p.stopServing = nil
}

// listen, dial and resolve are what Options default to. Multipath TCP stays off:
// a reset has to end a connection at once and for good.

func listen(ctx context.Context, address string) (net.Listener, error) {
	var lc net.ListenConfig
	lc.SetMultipathTCP(false)
	return lc.Listen(ctx, "tcp", address)
}

func dial(ctx context.Context, address string) (net.Conn, error) {
	var d net.Dialer
	d.SetMultipathTCP(false)
	return d.DialContext(ctx, "tcp", address)
}

// resolve returns the addresses of a host, IPv4 first, as 0.17 prefers them.
func resolve(ctx context.Context, host string) ([]string, error) {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var four, six []string
	for _, ip := range ips {
		if ip = ip.Unmap(); ip.Is4() {
			four = append(four, ip.String())
		} else {
			six = append(six, ip.String())
		}
	}
	return append(four, six...), nil
}

// registerMetrics registers the proxy's metrics. 0.17 has none of them.
func (p *Proxy) registerMetrics(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	for _, c := range []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "stolon_proxy_forwarding",
			Help: "1 while clients are forwarded to a master.",
		}, func() float64 {
			if p.fwd.Target() != "" && p.fwd.InTime() {
				return 1
			}
			return 0
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "stolon_proxy_connections",
			Help: "Client connections being served.",
		}, func() float64 { return float64(p.fwd.Open()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "stolon_proxy_connections_held",
			Help: "Client connections that wait for a master.",
		}, func() float64 { return float64(p.fwd.Held()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "stolon_proxy_connections_accepted_total",
			Help: "Client connections accepted.",
		}, func() float64 { return float64(p.fwd.Accepted()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "stolon_proxy_connections_cut_total",
			Help: "Client connections that the proxy closed because the master changed or no check succeeded in time.",
		}, func() float64 { return float64(p.fwd.CutOff()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "stolon_proxy_last_check_success_age_seconds",
			Help: "Seconds since the last successful check; infinite before the first.",
		}, p.checkAge),
	} {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	return nil
}

func (p *Proxy) checkAge() float64 {
	last := p.lastCheck.Load()
	if last == never {
		return math.Inf(1)
	}
	return (p.opts.Clock() - time.Duration(last)).Seconds()
}

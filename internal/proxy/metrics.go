package proxy

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
)

// neverChecked is the value of checkStats.lastSuccess before the first successful check.
const neverChecked = math.MinInt64

// checkStats describes the last successful check. It is safe for concurrent use.
type checkStats struct {
	lastSuccess atomic.Int64                  // the mono.Time at which the check was sent
	published   atomic.Pointer[routing.Check] // what a check has last published; nil before the first
}

func newCheckStats() *checkStats {
	s := &checkStats{}
	s.lastSuccess.Store(neverChecked)
	return s
}

// registerMetrics registers the proxy's metrics unless registerer is nil. 0.17 has none of them.
func registerMetrics(registerer prometheus.Registerer, r *relay.Relay, stats *checkStats, clock mono.Clock) {
	factory := promauto.With(registerer)

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_forwarding",
		Help: "1 while clients are forwarded to a master.",
	}, func() float64 {
		if r.Target() != "" && r.HasLease() {
			return 1
		}
		return 0
	})

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_connections",
		Help: "Client connections being served.",
	}, func() float64 { return float64(r.Stats().Sessions) })

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_connections_held",
		Help: "Client connections that wait for a master.",
	}, func() float64 { return float64(r.Stats().Held) })

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_standby_connections",
		Help: "Client connections being served by standbys.",
	}, func() float64 { return float64(r.Stats().Standby) })

	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "stolon_proxy_connections_refused_total",
		Help: "Client connections refused for their address or by a limit.",
	}, func() float64 { return float64(r.Stats().Refused) })

	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "stolon_proxy_connections_accepted_total",
		Help: "Client connections accepted.",
	}, func() float64 { return float64(r.Stats().Accepted) })

	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "stolon_proxy_connections_cut_total",
		Help: "Client connections that the proxy closed because the master changed or its lease was not renewed.",
	}, func() float64 { return float64(r.Stats().Fenced) })

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_last_check_success_age_seconds",
		Help: "Seconds since the last successful check; infinite before the first.",
	}, func() float64 {
		last := stats.lastSuccess.Load()
		if last == neverChecked {
			return math.Inf(1)
		}
		return clock.Since(mono.Time(last)).Seconds()
	})

	registerLeaseMetrics(factory, stats)
}

// registerLeaseMetrics registers what the last successful check has published about the lease.
func registerLeaseMetrics(factory promauto.Factory, stats *checkStats) {
	for _, mode := range cluster.LeaseModes() {
		factory.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "stolon_proxy_lease_mode",
			Help:        "1 for the mode in force: short, or the reason why a check gives proxyTimeout.",
			ConstLabels: prometheus.Labels{"mode": string(mode)},
		}, func() float64 {
			if check := stats.published.Load(); check != nil && check.Mode == mode {
				return 1
			}
			return 0
		})
	}

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_keepers_not_granting",
		Help: "Keepers that don't grant the lease. Unless this is 0, a store outage interrupts clients.",
	}, func() float64 {
		if check := stats.published.Load(); check != nil {
			return float64(len(check.Withheld))
		}
		return 0
	})
}

// registerMetrics registers the count of closed sessions unless registerer is nil.
func (s *standbySelector) registerMetrics(registerer prometheus.Registerer) {
	promauto.With(registerer).NewCounterFunc(prometheus.CounterOpts{
		Name: "stolon_proxy_standby_connections_closed_total",
		Help: "Client connections that the proxy closed because their standby lagged, failed or was promoted.",
	}, func() float64 { return float64(s.closed.Load()) })
}

// sinceSuccess returns how long ago the last successful check was sent.
func (s *checkStats) sinceSuccess(clock mono.Clock) time.Duration {
	return clock.Since(mono.Time(s.lastSuccess.Load()))
}

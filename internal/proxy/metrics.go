package proxy

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"stolon/internal/mono"
)

// registerMetrics registers the proxy's metrics with r, unless that is nil. 0.17 has none of them.
func (p *Proxy) registerMetrics(r prometheus.Registerer) {
	factory := promauto.With(r)

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_forwarding",
		Help: "1 while clients are forwarded to a master.",
	}, func() float64 {
		if p.relay.Target() != "" && p.relay.BeforeDeadline() {
			return 1
		}
		return 0
	})

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_connections",
		Help: "Client connections being served.",
	}, func() float64 { return float64(p.relay.Stats().Sessions) })

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_connections_held",
		Help: "Client connections that wait for a master.",
	}, func() float64 { return float64(p.relay.Stats().Held) })

	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "stolon_proxy_connections_accepted_total",
		Help: "Client connections accepted.",
	}, func() float64 { return float64(p.relay.Stats().Accepted) })

	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "stolon_proxy_connections_cut_total",
		Help: "Client connections that the proxy closed because the master changed or no check succeeded in time.",
	}, func() float64 { return float64(p.relay.Stats().Fenced) })

	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_proxy_last_check_success_age_seconds",
		Help: "Seconds since the last successful check; infinite before the first.",
	}, func() float64 {
		last := p.lastSuccess.Load()
		if last == neverChecked {
			return math.Inf(1)
		}
		return p.opts.Clock.Since(mono.Time(last)).Seconds()
	})
}

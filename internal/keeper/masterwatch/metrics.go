package masterwatch

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/cluster"
)

// metrics are documented in doc/reference/metrics.md.
type metrics struct {
	unreachable prometheus.Gauge
	suspicions  *prometheus.CounterVec
	refutations prometheus.Counter
}

func newMetrics() metrics {
	m := metrics{
		unreachable: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "stolon_keeper_master_unreachable_seconds",
			Help: "For how long the master has not answered this keeper, if it suspects the master; otherwise 0.",
		}),
		suspicions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "stolon_keeper_suspicions_total",
			Help: "Suspicions that this keeper has written against a master, by cause (exited, refused or silent).",
		}, []string{"cause"}),
		refutations: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "stolon_keeper_refutations_total",
			Help: "Suspicions of other keepers that this keeper has refuted.",
		}),
	}
	for _, cause := range []cluster.SuspicionCause{cluster.CauseExited, cluster.CauseRefused, cluster.CauseSilent} {
		m.suspicions.WithLabelValues(string(cause))
	}
	return m
}

// Register registers the Watcher's metrics with r, which may be nil.
func (w *Watcher) Register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	m := w.metrics
	return errors.Join(r.Register(m.unreachable), r.Register(m.suspicions), r.Register(m.refutations))
}

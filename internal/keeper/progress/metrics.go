package progress

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/keeper/assess"
	"stolon/internal/keeper/reconcile"
)

// Metrics records what has happened. Package report derives the other metrics from a snapshot. Both are documented
// in doc/reference/metrics.md. The metrics that 0.17 has keep their names.
type Metrics struct {
	lastClusterData prometheus.Gauge
	lastSync        prometheus.Gauge
	shutdown        prometheus.Gauge
	needsReload     prometheus.Gauge
	resyncs         *prometheus.CounterVec
}

func newMetrics() *Metrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	m := &Metrics{
		lastClusterData: gauge("stolon_keeper_clusterdata_last_valid_update_seconds",
			"Unix time at which valid cluster data was last read."),
		lastSync: gauge("stolon_keeper_last_sync_success_seconds",
			"Unix time at which the instance last matched the cluster data."),
		shutdown: gauge("stolon_keeper_shutdown_seconds", "Unix time at which a termination signal arrived."),
		needsReload: gauge("stolon_keeper_needs_reload",
			"1 while a needed reload has not succeeded, or PostgreSQL rejects a changed setting."),
	}

	m.resyncs = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "stolon_keeper_resyncs_total",
		Help: "Attempts to turn the data into a standby's, by method (follow, rewind, restore or basebackup) and outcome.",
	}, []string{"method", "outcome"})
	for _, method := range []reconcile.ResyncMethod{
		reconcile.Follow, reconcile.Rewind, reconcile.FromBackup, reconcile.BaseBackup,
	} {
		m.resyncs.WithLabelValues(string(method), "done")
		m.resyncs.WithLabelValues(string(method), "failed")
	}
	return m
}

// Register registers the metrics unless r is nil.
func (m *Metrics) Register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	return errors.Join(r.Register(m.lastClusterData), r.Register(m.lastSync), r.Register(m.shutdown),
		r.Register(m.needsReload), r.Register(m.resyncs))
}

// RecordClusterData records that the store has just returned or confirmed valid cluster data.
func (m *Metrics) RecordClusterData() { m.lastClusterData.SetToCurrentTime() }

// RecordShutdown records that the keeper is stopping.
func (m *Metrics) RecordShutdown() { m.shutdown.SetToCurrentTime() }

// RecordReloadDue records that a reload is about to be attempted.
func (m *Metrics) RecordReloadDue() { m.needsReload.Set(1) }

// RecordConverged records that no step is left. Settings that PostgreSQL has rejected are still not in effect.
func (m *Metrics) RecordConverged(in reconcile.Input) {
	m.lastSync.SetToCurrentTime()
	m.needsReload.Set(float64(min(1, len(assess.RejectedSettings(in)))))
}

// RecordResync counts an attempt of a resync.
func (m *Metrics) RecordResync(method reconcile.ResyncMethod, succeeded bool) {
	outcome := "failed"
	if succeeded {
		outcome = "done"
	}
	m.resyncs.WithLabelValues(string(method), outcome).Inc()
}

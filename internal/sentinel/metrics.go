package sentinel

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"stolon/internal/cluster"
)

// Values of the labels "cause" and "phase".
const (
	causeFailover   = "failover"
	causeSwitchover = "switchover"

	phaseElection        = "election"
	phasePromotion       = "promotion"
	phaseSynchronization = "synchronization"
)

// metrics has the sentinel's metrics of doc/reference/metrics.md. Names and types of the first three are those of 0.17.
type metrics struct {
	leaderCount   prometheus.Gauge
	lastCheck     prometheus.Gauge
	isLeader      prometheus.Gauge
	paused        prometheus.Gauge
	lastFailover  prometheus.Gauge
	masterChanges *prometheus.CounterVec
	phaseSeconds  *prometheus.HistogramVec
}

// newMetrics registers the metrics with r, which may be nil.
func newMetrics(r prometheus.Registerer) *metrics {
	factory := promauto.With(r)
	gauge := func(name, help string) prometheus.Gauge {
		return factory.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}

	m := &metrics{
		leaderCount: gauge("stolon_sentinel_leader_count", "Number of times this sentinel became leader."),
		lastCheck: gauge("stolon_sentinel_last_cluster_check_success_seconds",
			"Unix time of the last completed check as leader."),
		isLeader: gauge("stolon_sentinel_is_leader", "1 while this sentinel is the leader."),
		paused:   gauge("stolon_sentinel_cluster_paused", "1 while the cluster is paused."),
		lastFailover: gauge("stolon_sentinel_last_failover_seconds",
			"Unix time at which the latest failover in the cluster's history was completed, or 0. Only the leader sets it."),
		masterChanges: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "stolon_sentinel_master_changes_total",
			Help: "Changes of master that this sentinel has completed, by cause (failover or switchover).",
		}, []string{"cause"}),
		phaseSeconds: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "stolon_sentinel_master_change_seconds",
			Help: "Duration of each phase of a change of master. " +
				"The election phase starts when the proxies disconnect clients. " +
				"The promotion phase follows, until they forward clients to the new master. " +
				"The synchronization phase lasts until commits can be acknowledged again.",
			Buckets: []float64{.05, .1, .2, .5, 1, 2, 5, 10, 20, 60},
		}, []string{"cause", "phase"}),
	}

	// All series exist from the start, because Prometheus doesn't count the first sample of a series as an increase.
	for _, cause := range []string{causeFailover, causeSwitchover} {
		m.masterChanges.WithLabelValues(cause)
		for _, phase := range []string{phaseElection, phasePromotion, phaseSynchronization} {
			m.phaseSeconds.WithLabelValues(cause, phase)
		}
	}
	return m
}

func (m *metrics) recordElected() {
	m.leaderCount.Inc()
	m.isLeader.Set(1)
}

func (m *metrics) recordCheck(now time.Time) { m.lastCheck.Set(float64(now.UnixNano()) / 1e9) }

func (m *metrics) recordPaused(paused bool) {
	if paused {
		m.paused.Set(1)
	} else {
		m.paused.Set(0)
	}
}

// recordMasterChange measures the phases that have ended with the decision of that time, whose history is given.
func (m *metrics) recordMasterChange(history cluster.History, decidedAt time.Time) {
	m.recordLastFailover(history)

	c, _ := history.LastChange()
	cause := causeFailover
	if c.Planned {
		cause = causeSwitchover
	}

	if c.To != "" && c.Routed.Equal(decidedAt) {
		m.masterChanges.WithLabelValues(cause).Inc()
		m.phaseSeconds.WithLabelValues(cause, phaseElection).Observe(c.ElectionTime().Seconds())
		m.phaseSeconds.WithLabelValues(cause, phasePromotion).Observe(c.PromotionTime().Seconds())
	}
	if c.To != "" && c.Writable.Equal(decidedAt) {
		m.phaseSeconds.WithLabelValues(cause, phaseSynchronization).Observe(c.SynchronizationTime().Seconds())
	}
}

// recordLastFailover reads the time from the history, because an alert on masterChanges would miss failovers: a
// sentinel may complete one before its first scrape, or exit before its next.
func (m *metrics) recordLastFailover(history cluster.History) {
	for _, c := range history.MasterChanges() {
		if !c.Planned && !c.Routed.IsZero() {
			m.lastFailover.Set(float64(c.Routed.Unix()))
			return
		}
	}
}

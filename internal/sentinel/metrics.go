package sentinel

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"stolon/internal/event"
	"stolon/internal/mono"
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
	masterChanges *prometheus.CounterVec
	phaseSeconds  *prometheus.HistogramVec

	change masterChange
}

// masterChange is the progress of a change of master that this sentinel carries out. Each instant is zero until its
// step has happened.
type masterChange struct {
	cause                         string // "" if no change is in progress
	fencedAt, electedAt, routedAt mono.Time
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

func (m *metrics) recordLeadershipLost() {
	m.isLeader.Set(0)
	m.change = masterChange{}
}

func (m *metrics) recordCheck(now time.Time) { m.lastCheck.Set(float64(now.UnixNano()) / 1e9) }

func (m *metrics) recordPaused(paused bool) {
	if paused {
		m.paused.Set(1)
	} else {
		m.paused.Set(0)
	}
}

// recordEvents advances the change of master with the events that were written at now.
func (m *metrics) recordEvents(events []event.Event, now mono.Time) {
	for _, e := range events {
		inProgress := m.change.cause != ""
		switch {
		case e.Code.Fences():
			m.recordFenced(e, now)
		case e.Code == event.SwitchoverFailed && inProgress && m.change.routedAt.IsZero():
			m.change.cause = causeFailover // in case another master is elected later
		case e.Code == event.MasterElected && inProgress:
			m.change.electedAt = now
		case e.Code == event.ProxiesRouted:
			m.recordRouted(e, now)
		case e.Code == event.CommitsAcknowledged:
			m.endChange(now)
		}
	}
}

func (m *metrics) recordFenced(e event.Event, now mono.Time) {
	if !m.change.routedAt.IsZero() { // the outage continues as part of the next change
		m.endChange(now)
	}
	if m.change.cause == "" { // otherwise the first fencing counts
		m.change = masterChange{cause: causeSwitchover, fencedAt: now}
	}
	if e.Code == event.MasterFailed {
		m.change.cause = causeFailover
	}
}

func (m *metrics) recordRouted(e event.Event, now mono.Time) {
	if !m.change.electedAt.IsZero() { // otherwise clients got the same master again
		m.masterChanges.WithLabelValues(m.change.cause).Inc()
		m.observePhase(phaseElection, m.change.electedAt.Sub(m.change.fencedAt))
		m.observePhase(phasePromotion, now.Sub(m.change.electedAt))
		m.change.routedAt = now
	}
	if m.change.routedAt.IsZero() || !e.Evidence.CommitsStillWait() {
		m.endChange(now)
	}
}

// endChange ends the change of master, and measures its last phase if it has reached it.
func (m *metrics) endChange(now mono.Time) {
	if !m.change.routedAt.IsZero() {
		m.observePhase(phaseSynchronization, now.Sub(m.change.routedAt))
	}
	m.change = masterChange{}
}

func (m *metrics) observePhase(phase string, d time.Duration) {
	m.phaseSeconds.WithLabelValues(m.change.cause, phase).Observe(d.Seconds())
}

package sentinel

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/event"
)

// metrics has the metrics of doc/metrics.md. The gauges have the names of 0.17.
type metrics struct {
	count     prometheus.Gauge
	lastCheck prometheus.Gauge
	isLeader  prometheus.Gauge
	paused    prometheus.Gauge
	changes   *prometheus.CounterVec
	seconds   *prometheus.HistogramVec
	change    masterChange
}

// A masterChange is a change of master that this sentinel carries out.
type masterChange struct {
	cause         string // "failover" or "switchover"; "" for none
	cut, election time.Duration
	routed        time.Duration // when clients were routed to the new master; 0 before that
}

func (m *metrics) register(r prometheus.Registerer) error {
	m.count = prometheus.NewGauge(prometheus.GaugeOpts{Name: "stolon_sentinel_leader_count", Help: "Number of times this sentinel became leader."})
	m.lastCheck = prometheus.NewGauge(prometheus.GaugeOpts{Name: "stolon_sentinel_last_cluster_check_success_seconds", Help: "Unix time of the last completed check as leader."})
	m.isLeader = prometheus.NewGauge(prometheus.GaugeOpts{Name: "stolon_sentinel_is_leader", Help: "1 while this sentinel is the leader."})
	m.paused = prometheus.NewGauge(prometheus.GaugeOpts{Name: "stolon_sentinel_cluster_paused", Help: "1 while the cluster is paused."})
	m.changes = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "stolon_sentinel_master_changes_total", Help: "Changes of master that this sentinel has completed, by cause.",
	}, []string{"cause"})
	m.seconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "stolon_sentinel_master_change_seconds",
		Help: "Duration of each phase of a change of master. " +
			"The election phase starts when the proxies disconnect clients. " +
			"The promotion phase follows, until they forward clients to the new master. " +
			"The synchronization phase lasts until commits can be acknowledged again.",
		Buckets: []float64{.05, .1, .2, .5, 1, 2, 5, 10, 20, 60},
	}, []string{"cause", "phase"})
	// All exist from the start, because Prometheus can't tell that a new one has risen from 0.
	for _, cause := range []string{"failover", "switchover"} {
		m.changes.WithLabelValues(cause)
		for _, phase := range []string{"election", "promotion", "synchronization"} {
			m.seconds.WithLabelValues(cause, phase)
		}
	}
	if r == nil {
		return nil
	}
	for _, c := range []prometheus.Collector{m.count, m.lastCheck, m.isLeader, m.paused, m.changes, m.seconds} {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	return nil
}

func (m *metrics) elected()              { m.count.Inc(); m.isLeader.Set(1) }
func (m *metrics) lost()                 { m.isLeader.Set(0); m.change = masterChange{} }
func (m *metrics) checked(now time.Time) { m.lastCheck.Set(float64(now.UnixNano()) / 1e9) }

func (m *metrics) pausedIs(paused bool) {
	m.paused.Set(map[bool]float64{true: 1}[paused])
}

// note updates the current change of master with the events that were written at now.
func (m *metrics) note(events []event.Event, now time.Duration) {
	for _, e := range events {
		c := &m.change
		switch {
		case e.Code.Fences():
			if c.routed != 0 { // the outage continues as part of the next change
				m.endChange(now)
			}
			if c.cause == "" { // otherwise the first cut counts
				*c = masterChange{cause: "switchover", cut: now}
			}
			if e.Code == event.MasterFailed {
				c.cause = "failover"
			}
		case e.Code == event.SwitchoverFailed && c.cause != "" && c.routed == 0:
			c.cause = "failover" // if another master is elected later
		case e.Code == event.MasterElected && c.cause != "":
			c.election = now
		case e.Code == event.ProxiesRouted:
			if c.election != 0 { // otherwise clients got the same master again
				m.changes.WithLabelValues(c.cause).Inc()
				m.seconds.WithLabelValues(c.cause, "election").Observe((c.election - c.cut).Seconds())
				m.seconds.WithLabelValues(c.cause, "promotion").Observe((now - c.election).Seconds())
				c.routed = now
			}
			if c.routed == 0 || !e.Evidence.CommitsStillWait() {
				m.endChange(now)
			}
		case e.Code == event.CommitsAcknowledged:
			m.endChange(now)
		}
	}
}

// endChange ends the current change of master, and measures its last phase if it has reached it.
func (m *metrics) endChange(now time.Duration) {
	if c := m.change; c.routed != 0 {
		m.seconds.WithLabelValues(c.cause, "synchronization").Observe((now - c.routed).Seconds())
	}
	m.change = masterChange{}
}

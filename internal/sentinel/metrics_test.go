package sentinel

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// measure records the events as decisions of the given seconds.
func measure(m *metrics, events []event.Event, seconds ...int64) {
	var history cluster.History
	for i, e := range events {
		at := time.Unix(seconds[i], 0)
		history = history.Record(cluster.HistoryEntry{Time: at, What: e.Code, Keeper: "k"}, e.Evidence)
		m.recordMasterChange(history, at)
	}
}

// observedPhases returns the number of phases that have an observation, and the sum of all observations in seconds.
func observedPhases(t *testing.T, registry *prometheus.Registry) (phases int, seconds float64) {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, family := range families {
		for _, m := range family.GetMetric() {
			if h := m.GetHistogram(); h.GetSampleCount() > 0 {
				phases++
				seconds += h.GetSampleSum()
			}
		}
	}
	return phases, seconds
}

func TestMasterChangesAreMeasured(t *testing.T) {
	const elected, routed = event.MasterElected, event.ProxiesRouted
	tests := map[string]struct {
		events []event.Code // one each second
		cause  string       // "" if no change is counted
	}{
		"failover": {
			[]event.Code{event.MasterFailed, elected, routed, event.DBUnhealthy}, causeFailover,
		},
		"switchover": {
			[]event.Code{event.SwitchoverFenced, event.SwitchoverFencedAgain, elected, routed}, causeSwitchover,
		},
		"switchover that becomes a failover": {
			[]event.Code{event.SwitchoverFenced, event.MasterFailed, elected, routed}, causeFailover,
		},
		"switchover whose master dies after the fencing": {
			[]event.Code{event.SwitchoverFenced, event.SwitchoverFailed, elected, routed}, causeFailover,
		},
		"same master again": {events: []event.Code{event.ProxiesFenced, routed}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			registry := prometheus.NewRegistry()
			m := newMetrics(registry)
			var events []event.Event
			for _, code := range tt.events {
				events = append(events, event.Event{Code: code})
			}
			measure(m, events, 1, 2, 3, 4)

			wantChanges, wantPhases := map[string]float64{tt.cause: 1}, 3
			if tt.cause == "" {
				wantPhases = 0
			}
			for _, cause := range []string{causeFailover, causeSwitchover} {
				if got := testutil.ToFloat64(m.masterChanges.WithLabelValues(cause)); got != wantChanges[cause] {
					t.Errorf("%v changes by %s, want %v", got, cause, wantChanges[cause])
				}
			}
			if got := testutil.ToFloat64(m.lastFailover); (got >= 3) != (tt.cause == causeFailover) {
				t.Errorf("the last failover was at %v s", got)
			}
			if got, _ := observedPhases(t, registry); got != wantPhases {
				t.Errorf("%d phases were measured, want %d", got, wantPhases)
			}
		})
	}
}

func TestSynchronizationPhaseLastsUntilCommitsAreAcknowledged(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := newMetrics(registry)
	measure(m, []event.Event{
		{Code: event.SwitchoverFenced},
		{Code: event.MasterElected},
		{Code: event.ProxiesRouted, Evidence: &event.Evidence{CommitsWait: true}},
		{Code: event.CommitsAcknowledged},
	}, 1, 2, 3, 31)

	if _, got := observedPhases(t, registry); got != 30 {
		t.Errorf("the phases add up to %v s, want 30 s", got)
	}
}

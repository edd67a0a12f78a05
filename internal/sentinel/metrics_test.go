package sentinel

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"stolon/internal/event"
)

func TestChangesOfMasterAreMeasured(t *testing.T) {
	type step struct {
		at    time.Duration
		kinds []event.Code
	}
	again := event.SwitchoverFencedAgain
	for name, tt := range map[string]struct {
		steps                 []step
		failovers, switchover float64
		seconds               int // kinds of phases that were measured
	}{
		"a failover":   {steps: []step{{1, []event.Code{event.DBUnhealthy, event.MasterFailed}}, {2, []event.Code{event.MasterElected}}, {3, []event.Code{event.ProxiesRouted}}}, failovers: 1, seconds: 3},
		"a switchover": {steps: []step{{1, []event.Code{event.SwitchoverFenced}}, {2, []event.Code{again}}, {3, []event.Code{event.MasterElected}}, {4, []event.Code{event.ProxiesRouted}}}, switchover: 1, seconds: 3},
		"a switchover that becomes a failover": {steps: []step{{1, []event.Code{event.SwitchoverFenced}}, {2, []event.Code{event.MasterFailed}},
			{3, []event.Code{event.MasterElected}}, {4, []event.Code{event.ProxiesRouted}}}, failovers: 1, seconds: 3},
		"a switchover whose master dies when clients are cut off": {steps: []step{{1, []event.Code{event.SwitchoverFenced}}, {2, []event.Code{event.SwitchoverFailed}},
			{3, []event.Code{event.MasterElected}}, {4, []event.Code{event.ProxiesRouted}}}, failovers: 1, seconds: 3},
		"the same master again":              {steps: []step{{1, []event.Code{event.ProxiesFenced}}, {2, []event.Code{event.ProxiesRouted}}}},
		"the end of another sentinel's work": {steps: []step{{1, []event.Code{event.MasterElected}}, {2, []event.Code{event.ProxiesRouted}}}},
	} {
		t.Run(name, func(t *testing.T) {
			var m metrics
			registry := prometheus.NewRegistry()
			if err := m.register(registry); err != nil {
				t.Fatal(err)
			}
			for _, s := range tt.steps {
				var events []event.Event
				for _, kind := range s.kinds {
					events = append(events, event.Event{Code: kind})
				}
				m.note(events, s.at*time.Second)
			}
			for cause, want := range map[string]float64{"failover": tt.failovers, "switchover": tt.switchover} {
				if n := testutil.ToFloat64(m.changes.WithLabelValues(cause)); n != want {
					t.Errorf("%v changes by a %s, want %v", n, cause, want)
				}
			}
			families, err := registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			n := 0
			for _, f := range families {
				for _, phase := range f.Metric {
					if phase.GetHistogram().GetSampleCount() > 0 {
						n++
					}
				}
			}
			if n != tt.seconds {
				t.Errorf("%d kinds of phases were measured, want %d", n, tt.seconds)
			}
		})
	}
}

func TestTheSynchronizationPhaseLastsUntilCommitsAreAcknowledged(t *testing.T) {
	var m metrics
	registry := prometheus.NewRegistry()
	if err := m.register(registry); err != nil {
		t.Fatal(err)
	}
	m.note([]event.Event{{Code: event.SwitchoverFenced}}, 1*time.Second)
	m.note([]event.Event{{Code: event.MasterElected}}, 2*time.Second)
	m.note([]event.Event{{Code: event.ProxiesRouted, Evidence: &event.Evidence{CommitsWait: true}}}, 3*time.Second)
	m.note([]event.Event{{Code: event.CommitsAcknowledged}}, 31*time.Second)

	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	outage := 0.0
	for _, family := range families {
		for _, phase := range family.Metric {
			outage += phase.GetHistogram().GetSampleSum()
		}
	}
	if outage != 30 {
		t.Errorf("the phases add up to %v s, want 30 s", outage)
	}
}

package monitor

import (
	"testing"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/log"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Once Recovered is set, a lower replay position counts as lost WAL (protocol.md K32).
func TestEstimatedPositionDoesNotCountAsRecovered(t *testing.T) {
	estimate := postgresql.Sample{LoginsBlocked: true, Position: 200, Replayed: 200, ReplayEstimated: true}
	streaming, exact := estimate, estimate
	streaming.ReceiverUp = true
	exact.ReplayEstimated = false
	replaying := postgresql.Sample{Position: 200, Replayed: 100, Recovering: true}

	for name, tt := range map[string]struct {
		first postgresql.Sample
		want  bool
	}{
		"an estimate":                     {estimate, false},
		"an estimate with a WAL receiver": {streaming, true},
		"an exact position":               {exact, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Options{
				Transitions: &log.Transitions{Logger: zap.NewNop()},
				Cluster:     clusterview.New(clusterview.Options{}),
			}, 0)
			m.record(&postgresql.Observation{Sample: tt.first}, conf.SyncList{})
			m.record(&postgresql.Observation{Sample: replaying, Queried: true}, conf.SyncList{})
			if got := m.Observation().Recovered; got != tt.want {
				t.Errorf("Recovered = %t, want %t", got, tt.want)
			}
		})
	}
}

package monitor

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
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

// runningPrimary is an instance that responds unless the query is cancelled.
type runningPrimary struct {
	DataReader
	Client
	onQuery func()
}

func (*runningPrimary) Inspect(context.Context) (status postgresql.DataDirStatus, err error) {
	status.Running = true
	return status, nil
}

func (p *runningPrimary) Sample(ctx context.Context) (postgresql.Sample, error) {
	p.onQuery()
	return postgresql.Sample{Primary: true}, ctx.Err()
}

// A step is cancelled when its specification changes, and a switchover waits only briefly for a sample. Neither is
// evidence that the instance has failed.
func TestInterruptedRefreshKeepsTheLatestObservation(t *testing.T) {
	for _, cause := range []error{context.Canceled, context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			instance := &runningPrimary{onQuery: func() {}}
			m := New(Options{
				Transitions: &log.Transitions{Logger: zap.NewNop(), Clock: mono.Now},
				Cluster:     clusterview.New(clusterview.Options{}),
				Stored:      func() state.State { return state.State{} },
				SyncList:    func() conf.SyncList { return conf.SyncList{} },
				Client:      instance,
				DataReader:  instance,
			}, 0)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if first, err := m.Refresh(ctx); err != nil || !first.HasSample() {
				t.Fatalf("Refresh() = %+v, %v, want a sample", first, err)
			}

			instance.onQuery = cancel
			if errors.Is(cause, context.DeadlineExceeded) {
				instance.onQuery = func() { <-ctx.Done() }
			}
			if _, err := m.Refresh(ctx); !errors.Is(err, cause) {
				t.Errorf("Refresh() = %v, want %v", err, cause)
			}
			if !m.Observation().HasSample() {
				t.Errorf("%v: the latest observation has no sample", cause)
			}
		})
	}
}

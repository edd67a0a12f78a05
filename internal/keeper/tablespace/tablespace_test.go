package tablespace

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// fakeGuard records its calls, and provides the view.
type fakeGuard struct {
	mu    sync.Mutex
	calls []string
	data  *cluster.ClusterData
}

func (g *fakeGuard) record(call string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls = append(g.calls, call)
}

func (g *fakeGuard) Check(isMaster bool) (postgresql.SharedTablespace, error) {
	g.record(map[bool]string{true: "check master", false: "check standby"}[isMaster])
	return postgresql.SharedTablespace{}, nil
}

func (g *fakeGuard) AwaitLink(ctx context.Context) bool {
	<-ctx.Done()
	return false
}

func (g *fakeGuard) StopSuspending() { g.record("stop") }

func (g *fakeGuard) view() clusterview.View {
	g.mu.Lock()
	defer g.mu.Unlock()
	return clusterview.View{KeeperUID: "keeper1", Data: g.data}
}

// callsWith returns the distinct calls that the guard gets in a second with that cluster data.
func (g *fakeGuard) callsWith(data *cluster.ClusterData) []string {
	synctest.Wait()
	g.mu.Lock()
	g.calls, g.data = nil, data
	g.mu.Unlock()
	synctest.Sleep(time.Second + interval/2)

	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Compact(g.calls)
}

func withMaster(keeper string) *cluster.ClusterData {
	cd := cluster.New("c", &cluster.Spec{}, time.Time{})
	cd.Cluster.Status.Master = "db1"
	cd.DBs["db1"] = &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{KeeperUID: keeper}}
	return cd
}

// Only a check resumes a replay that a new tablespace has suspended.
func TestChecksOutlastTheClusterDataAndTheSuspensions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guard, began := &fakeGuard{}, time.Now()
		transitions := log.NewTransitions(zap.NewNop(), func() mono.Time { return mono.Time(time.Since(began)) })
		ctx, cancel := context.WithCancel(t.Context())
		var loop sync.WaitGroup
		loop.Go(func() { Watcher{Guard: guard, View: guard.view, Transitions: transitions}.Run(ctx) })

		for i, tt := range []struct {
			data *cluster.ClusterData
			want []string
		}{
			{nil, nil}, // the role has never been known
			{withMaster("keeper1"), []string{"check master"}},
			{nil, []string{"check master"}},
			{withMaster("keeper2"), []string{"check standby"}},
			{nil, []string{"check standby"}},
		} {
			if got := guard.callsWith(tt.data); !slices.Equal(got, tt.want) {
				t.Errorf("phase %d: got %q, want %q", i, got, tt.want)
			}
		}

		cancel()
		loop.Wait()
		if want := []string{"stop", "check standby"}; !slices.Equal(guard.calls[len(guard.calls)-2:], want) {
			t.Errorf("got the calls %q, want them to end with %q", guard.calls, want)
		}
	})
}

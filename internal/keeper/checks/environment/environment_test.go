package environment

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// machine has 100 databases, each of which takes 100 ms to open. All lack one extension, and the last one also another.
type machine struct{}

var lastDefect = cluster.Subject{Kind: cluster.SubjectExtension, Name: "hstore", Database: "d99"}

func (machine) CheckServer(context.Context) (server postgresql.ServerCheck, _ error) {
	for n := range 100 {
		server.Databases = append(server.Databases, postgresql.Database{Name: fmt.Sprint("d", n), ServesClients: true})
	}
	return server, nil
}

func (machine) CheckDatabase(ctx context.Context, name string, _ bool) (postgresql.DatabaseCheck, error) {
	mono.Sleep(ctx, 100*time.Millisecond)
	findings := []cluster.Finding{{Kind: cluster.SubjectExtension, Name: "absent", Error: "no files"}}
	if name == lastDefect.Database {
		findings = append(findings, cluster.Finding{Subject: lastDefect, Error: "no files"})
	}
	return postgresql.DatabaseCheck{Findings: findings}, nil
}

// startStandby runs a standby's Checker, and returns a function that requests a check and awaits its result.
func startStandby(t *testing.T) (request func(cluster.Switchover) (hasLastDefect bool, took time.Duration)) {
	cd := &cluster.ClusterData{
		Cluster: &cluster.Cluster{Spec: &cluster.Spec{}, Status: cluster.ClusterStatus{Master: "m"}},
		DBs: map[string]*cluster.DB{
			"m": {UID: "m", Spec: &cluster.DBSpec{KeeperUID: "a"}},
			"s": {UID: "s", Spec: &cluster.DBSpec{KeeperUID: "b"}},
		},
	}
	var switchover atomic.Pointer[cluster.Switchover]
	start := time.Now()
	clock := func() mono.Time { return mono.Time(time.Hour + time.Since(start)) }
	c := New(Options{
		Transitions: &log.Transitions{Logger: zap.NewNop(), Clock: clock},
		Client:      machine{},
		Changed:     mono.NewSignal(),
		Snapshots: snapshot.Source{
			Cluster: func() clusterview.View {
				return clusterview.View{KeeperUID: "b", Data: cd, Switchover: switchover.Load()}
			},
			Instance: func() postgresql.Observation {
				return postgresql.Observation{Running: true, PID: 1, Queried: true, DBUID: "s"}
			},
			Stored:   func() state.State { return state.State{DB: state.DB{UID: "s"}} },
			State:    func() reconcile.State { return reconcile.State{} },
			Shutdown: func() (_ snapshot.ShutdownPhase) { return },
		},
	})
	go c.Run(t.Context())
	c.Wake()
	time.Sleep(time.Second)

	return func(sw cluster.Switchover) (bool, time.Duration) {
		began := time.Now()
		sw.Target, sw.Phase, sw.Purpose = "s", cluster.Preparing, cluster.ForSwitchover
		switchover.Store(&sw)
		c.Wake()
		for c.Latest().Request != sw.Attempt {
			if time.Sleep(10 * time.Millisecond); time.Since(began) > time.Minute {
				t.Fatal("the request has no answer")
			}
		}
		isLast := func(f cluster.Finding) bool { return f.Subject == lastDefect }
		return slices.ContainsFunc(c.Latest().Checked.Failures(), isLast), time.Since(began)
	}
}

func TestOnlyTheFirstSwitchoverAfterAStartAwaitsAllDatabases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		request := startStandby(t)
		if hasLastDefect, _ := request(cluster.Switchover{Attempt: "1"}); !hasLastDefect {
			t.Error("the first answer lacks the defect of the last database")
		}
		if hasLastDefect, took := request(cluster.Switchover{Attempt: "2"}); !hasLastDefect || took > 2*quickCheck {
			t.Errorf("the second answer took %s, and has the defect: %t", took, hasLastDefect)
		}
	})
}

func TestAutomaticSwitchoverDoesNotAwaitAllDatabases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, took := startStandby(t)(cluster.Switchover{Attempt: "1", Automatic: true}); took > 2*quickCheck {
			t.Errorf("the answer took %s", took)
		}
	})
}

package proxy

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/store"
)

const (
	// One proxy that reaches a standby suffices. So only the cluster.RegularProbers test at once, and the others one
	// after the other between testDelay and three times that, if the request still exists then.
	testDelay = time.Second
	// testValidity is how long the results are published after the last request. Nothing would show a repair.
	testValidity = time.Minute
)

// standbyProber probes standbys for each cluster.ConnectionRequest (protocol.md W7). It is safe for concurrent use.
type standbyProber struct {
	uid    string
	store  *store.Client
	phases phaseFollower
	probe  func(context.Context, server) (server, error)
	checks *checkSchedule

	mu     sync.Mutex
	dryRun cluster.Operation
	tests  cluster.ConnectionTests // nil until the operation has been read, which the store's access rules may forbid
}

// watch follows the requests of dry runs until ctx ends.
func (t *standbyProber) watch(ctx context.Context) {
	for event := range t.store.OperationRecord(cluster.OpTestConnections).Watch(ctx) {
		t.mu.Lock()
		t.dryRun = event.Value
		if t.tests == nil {
			t.tests = cluster.ConnectionTests{}
		}
		t.mu.Unlock()
		t.phases.wake.Notify()
	}
}

// run answers each request until ctx ends. The tests of a request end with that request.
func (t *standbyProber) run(ctx context.Context) {
	for ctx.Err() == nil {
		request := t.request(t.phases.watcher.current())
		testCtx, cancel := context.WithCancel(ctx)
		var tests sync.WaitGroup
		if request.ID != "" {
			tests.Go(func() { t.answer(testCtx, request) })
		}

		_, changed := t.phases.await(ctx, testValidity, func(sw *cluster.Switchover) bool { return t.request(sw) != request })
		cancel()
		tests.Wait()
		if !changed && request.ID == "" {
			t.mu.Lock()
			clear(t.tests)
			t.mu.Unlock()
		}
	}
}

// request returns the current request, or none while the proxy can't answer.
func (t *standbyProber) request(sw *cluster.Switchover) cluster.ConnectionRequest {
	cd := t.phases.view().data

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tests == nil || cd == nil {
		return cluster.ConnectionRequest{}
	}
	return cluster.ConnectionRequestOf(sw, t.dryRun)
}

// answer probes the standbys of the request when it is this proxy's turn.
func (t *standbyProber) answer(ctx context.Context, request cluster.ConnectionRequest) {
	cd := t.phases.view().data
	if cd == nil || cd.Proxy == nil {
		return
	}
	enabled := cd.Proxy.Spec.EnabledProxies
	if turn := slices.Index(enabled, t.uid); turn >= cluster.RegularProbers {
		if !mono.Sleep(ctx, testDelay+2*testDelay*time.Duration(turn)/time.Duration(len(enabled))) {
			return
		}
	}

	standbys := cd.HealthyStandbys()
	if target := cd.DBs[request.Target]; target != nil {
		standbys = []*cluster.DB{target}
	}
	var probes sync.WaitGroup
	for _, db := range standbys {
		probes.Go(func() { t.test(ctx, cd, db, request.ID) })
	}
	probes.Wait()
}

// test probes one standby, and publishes the result unless ctx ends first.
func (t *standbyProber) test(ctx context.Context, cd *cluster.ClusterData, db *cluster.DB, request string) {
	probeCtx, cancel := mono.WithTimeout(ctx, cd.Cluster.Spec.Settings().RequestTimeout.Duration)
	defer cancel()
	_, err := t.probe(probeCtx, server{db: db.UID, address: net.JoinHostPort(db.Status.ListenAddress, db.Status.Port)})
	if ctx.Err() != nil {
		return
	}

	test := cluster.ConnectionTest{Request: request}
	keeper := cd.Keepers[db.Spec.KeeperUID]
	lacksIdentity := errors.Is(err, postgresql.ErrOtherServer) && keeper != nil && keeper.Status.Peer.IsZero() // 0.17
	if classifyProbe(err) == cluster.ProbeFailed && !lacksIdentity {
		test.Error = strings.ReplaceAll(err.Error(), "\n", ": ")
	}

	t.mu.Lock()
	t.tests[db.UID] = test
	t.mu.Unlock()
	t.checks.requestNow()
}

// latest returns the results to publish.
func (t *standbyProber) latest() cluster.ConnectionTests {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.tests)
}

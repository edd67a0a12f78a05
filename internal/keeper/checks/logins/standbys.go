package logins

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// The SQLSTATEs with which a server ends a login before it has checked the credentials.
const (
	tooManyConnections   = "53300"
	cannotConnectNow     = "57P03"
	invalidAuthorization = "28000" // among others, for a missing line in pg_hba.conf
)

// StandbyTester logs in at each standby as this keeper's WAL receiver would after that standby's promotion
// (protocol.md W7). It is safe for concurrent use.
type StandbyTester struct {
	opts Options
	wake mono.Signal

	mu    sync.Mutex
	tests cluster.ConnectionTests
	// failing has the DBs whose last test has failed, even if that failure is not published yet.
	failing map[string]bool
}

// NewStandbyTester returns a StandbyTester that is not running yet.
func NewStandbyTester(o Options) *StandbyTester {
	return &StandbyTester{opts: o, wake: mono.NewSignal(), tests: cluster.ConnectionTests{}, failing: map[string]bool{}}
}

// OnOperation must be called when an operation has been submitted.
func (t *StandbyTester) OnOperation() { t.wake.Notify() }

// OnUpdate must be called after each update of the view.
func (t *StandbyTester) OnUpdate(clusterview.Update) {
	if view := t.opts.Snapshots.Cluster(); view.Switchover != nil || view.Data.IsRestarting() {
		t.wake.Notify()
	}
}

// Run tests the logins until ctx ends: at once for each cluster.ConnectionRequest, every LoginInterval, and more often
// while one fails.
func (t *StandbyTester) Run(ctx context.Context) {
	var answered string
	var startedAt mono.Time
	var round sync.WaitGroup
	defer round.Wait()
	cancel := func() {}
	defer func() { cancel() }()

	for t.wake.Wait(ctx, loginRetryInterval, nil) {
		s := t.opts.Snapshots.Load()
		view := s.Cluster
		if view.DB() == nil || !view.Data.IsMasterRouted() {
			continue
		}

		request := cluster.ConnectionRequestOf(view.Switchover, view.Requests.Operations[cluster.OpTestConnections])
		if request.ID == "" && view.Data.IsRestarting() {
			request = cluster.ConnectionRequest{ID: cluster.RestartRequestID(view.DB()), Target: view.Data.Master().UID}
		}
		if request.ID == "" {
			answered = "" // the next restart may have the same ID
		}

		interval := LoginInterval
		if t.anyFails() {
			interval = loginRetryInterval
		}
		// A periodic test must not cancel an earlier one before its timeout.
		interval = max(interval, view.Settings().RequestTimeout.Duration+loginRetryInterval/2)
		switch isDue := startedAt.IsZero() || t.opts.Transitions.Clock.Since(startedAt) >= interval; {
		case request.ID != "" && request.ID != answered:
			answered = request.ID
		case isDue && view.Switchover == nil:
			request = cluster.ConnectionRequest{}
		default:
			continue
		}

		cancel()
		round.Wait()
		roundCtx, cancelRound := context.WithCancel(ctx)
		cancel = cancelRound
		startedAt = t.opts.Transitions.Clock()
		for _, peer := range t.selectPeers(s, request) {
			round.Go(func() { t.testPeer(roundCtx, s, peer, request.ID) })
		}
	}
}

// selectPeers returns the DBs to test, and forgets the results of all others. The master is among them if it may have
// to check the credentials in place of a standby, or a restart depends on it.
//
// A switchover awaits only the test of its target. But if that fails, the tests of the other standbys select the next
// target, which would otherwise cost one timeout for each standby that can't be reached.
func (t *StandbyTester) selectPeers(s snapshot.Snapshot, request cluster.ConnectionRequest) []*cluster.DB {
	cd := s.Cluster.Data
	peers := cd.HealthyStandbys()
	if request.ID != "" || isStrict(s) || cd.IsRestarting() {
		peers = append(peers, cd.Master())
	}
	// The request may arrive before the cluster data in which its target is healthy.
	if target := cd.DBs[request.Target]; target != nil && !slices.Contains(peers, target) {
		peers = append(peers, target)
	}
	peers = slices.DeleteFunc(peers, func(db *cluster.DB) bool { return db.UID == s.Cluster.DB().UID })

	t.mu.Lock()
	defer t.mu.Unlock()
	for uid := range t.failing {
		if !slices.Contains(peers, cd.DBs[uid]) {
			delete(t.tests, uid)
			delete(t.failing, uid)
		}
	}
	if request.Target == cd.Master().UID {
		return slices.DeleteFunc(peers, func(db *cluster.DB) bool { return db != cd.Master() })
	}
	return peers
}

// isStrict reports whether only the master's pg_hba.conf admits the other members.
func isStrict(s snapshot.Snapshot) bool {
	return s.Cluster.Settings().DefaultSUReplAccessMode == cluster.AccessStrict
}

// testPeer tests one DB and records the result, unless ctx ends first. request is "" for a periodic test.
func (t *StandbyTester) testPeer(ctx context.Context, s snapshot.Snapshot, peer *cluster.DB, request string) {
	previous := t.Latest()[peer.UID]
	isMaster := peer == s.Cluster.Data.Master()
	expectsRejection := isStrict(s) && !isMaster

	test := cluster.ConnectionTest{Unauthenticated: true}
	if request != "" || !expectsRejection || previous.Error != "" { // the standby logs each rejection
		test = classifyLogin(t.logIn(ctx, s, peer), isMaster, expectsRejection)
	}
	test.Request = cmp.Or(request, previous.Request)
	if ctx.Err() != nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	hasFailed := test.Error != "" || test.MasterError != ""
	mayBeRestarting := request == "" && hasFailed && !t.failing[peer.UID]
	t.failing[peer.UID] = hasFailed
	if !mayBeRestarting && test != previous {
		t.tests[peer.UID] = test
		t.opts.Changed.Notify()
	}
}

// logIn returns nil if the DB accepts one of the replication role's passwords.
func (t *StandbyTester) logIn(ctx context.Context, s snapshot.Snapshot, peer *cluster.DB) (err error) {
	ctx, cancel := s.Cluster.WithRequestTimeout(ctx)
	defer cancel()

	for _, withPassword := range t.opts.ReplicationLogins(conf.LoginSource(s.Cluster.DB(), peer)) {
		if err = t.opts.Client.CheckReplicationLogin(ctx, withPassword); !errors.Is(err, postgresql.ErrLoginRejected) {
			break
		}
	}
	return err
}

// classifyLogin returns the test that has ended with err. A master that is starting or has no free WAL sender
// passes, because a stream that ends frees its own.
func classifyLogin(err error, atMaster, expectsRejection bool) cluster.ConnectionTest {
	var state string
	var reply interface{ SQLState() string }
	if errors.As(err, &reply) {
		state = reply.SQLState()
	}

	switch {
	case err == nil, atMaster && (state == cannotConnectNow || state == tooManyConnections):
		return cluster.ConnectionTest{}
	case atMaster && errors.Is(err, postgresql.ErrLoginRejected):
		return cluster.ConnectionTest{Error: describeLoginError(err), MasterError: describeLoginError(err)}
	case atMaster:
		return cluster.ConnectionTest{MasterError: describeLoginError(err)}
	case state == cannotConnectNow, expectsRejection && state == invalidAuthorization:
		return cluster.ConnectionTest{Unauthenticated: true}
	}
	return cluster.ConnectionTest{Error: describeLoginError(err)}
}

func (t *StandbyTester) anyFails() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(slices.Collect(maps.Values(t.failing)), true)
}

// Latest returns the results to publish, which are never nil.
func (t *StandbyTester) Latest() cluster.ConnectionTests {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.tests)
}

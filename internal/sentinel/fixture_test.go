package sentinel

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/mono"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// A fixture is an in-memory store for sentinels that run on virtual time. It can inject faults into their requests.
type fixture struct {
	t      *testing.T
	server *memory.Server
	store  *store.Client // the test's own client, without faults
	raw    store.Raw
	start  time.Time
	log    *zap.Logger
	logs   *observer.ObservedLogs

	// Options of the sentinels that are started afterwards.
	storeTimeout time.Duration
	health       *health.Health
	registry     *prometheus.Registry

	mu          sync.Mutex
	writes      map[string]int            // successful writes, by client and key
	partitioned map[string]bool           // by client
	hangs       func(memory.Request) bool // may be nil
	writeErr    error                     // of each commit; may be nil
}

func newFixture(t *testing.T) *fixture {
	core, logs := observer.New(zapcore.InfoLevel)
	f := &fixture{
		t:            t,
		server:       memory.New(),
		start:        time.Now(),
		log:          zap.New(core),
		logs:         logs,
		storeTimeout: time.Second,
		registry:     prometheus.NewRegistry(),
		writes:       map[string]int{},
		partitioned:  map[string]bool{},
	}
	f.store = store.NewClient(f.server.Client("test", nil), "stolon/cluster", "test")
	f.raw = f.store.Raw()
	return f
}

// hook injects the faults and counts writes.
func (f *fixture) hook(ctx context.Context, r memory.Request) error {
	f.mu.Lock()
	hangs := f.hangs
	f.mu.Unlock()
	if hangs != nil && hangs(r) {
		<-ctx.Done()
		return ctx.Err()
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.partitioned[r.Client] {
		return fmt.Errorf("%s is partitioned from the store", r.Client)
	}
	if r.Kind == memory.Commit && f.writeErr != nil {
		return f.writeErr
	}
	if r.Stage == memory.After && r.Err == nil {
		for _, op := range r.Ops {
			f.writes[r.Client+" "+op.Key]++
		}
	}
	return nil
}

func (f *fixture) options(uid string) Options {
	uids := 0
	return Options{
		UID:   uid,
		Store: store.NewClient(f.server.Client(uid, f.hook), "stolon/cluster", "test"),
		Clock: func() mono.Time { return mono.Time(time.Since(f.start)) },
		Wall:  time.Now,
		NewUID: func() string {
			uids++
			return fmt.Sprintf("%sn%d", uid, uids)
		},
		Pick:         func(int) int { return 0 },
		Log:          f.log,
		Health:       f.health,
		Metrics:      prometheus.WrapRegistererWith(prometheus.Labels{"uid": uid}, f.registry),
		StoreTimeout: f.storeTimeout,
	}
}

// startSentinel runs a sentinel with an initial spec. stop ends it and waits for it.
func (f *fixture) startSentinel(uid string) (stop func()) {
	f.t.Helper()
	o := f.options(uid)
	o.InitialSpec = &cluster.Spec{InitMode: new(cluster.InitNew)}
	s, err := New(o)
	f.must(err)

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			f.t.Errorf("Run() = %v", err)
		}
	}
}

// newLeader returns an elected sentinel that doesn't run: the test calls its steps.
func (f *fixture) newLeader(uid string) *Sentinel {
	f.t.Helper()
	o := f.options(uid)
	o.StoreTimeout = 10 * time.Second
	s, err := New(o)
	f.must(err)

	s.watcher = o.Store.NewWatcher(f.t.Context())
	s.maintainSession(f.t.Context())
	synctest.Wait()
	s.checkElected()
	if s.session.role != newLeader {
		f.t.Fatalf("role = %d, want a new leader", s.session.role)
	}
	return s
}

// step makes the sentinel read, decide and write once.
func (f *fixture) step(s *Sentinel) {
	f.t.Helper()
	f.must(s.readDecideWrite(f.t.Context()))
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// createCluster writes the data of the cluster "c" with the keeper "k", and with its master DB unless db is "".
func (f *fixture) createCluster(db string) {
	f.t.Helper()
	cd := cluster.New("c", &cluster.Spec{InitMode: new(cluster.InitNew)}, time.Now())
	cd.Keepers["k"] = &cluster.Keeper{UID: "k", Status: cluster.KeeperStatus{Healthy: true, LastHealthyTime: time.Now()}}
	if db != "" {
		spec := &cluster.DBSpec{KeeperUID: "k", InitMode: cluster.InitNew, Role: cluster.RoleMaster, Followers: []string{}}
		cd.Cluster.Status.Master = db
		cd.DBs[db] = &cluster.DB{UID: db, Generation: 1, Spec: spec}
	}
	f.put(f.raw.ClusterDataKey(), cd)
}

// update edits the cluster data, as stolonctl does.
func (f *fixture) update(edit func(*cluster.ClusterData)) {
	f.t.Helper()
	f.must(f.store.Update(f.t.Context(), func(cd *cluster.ClusterData) error {
		edit(cd)
		return nil
	}))
}

// put writes the JSON of a value.
func (f *fixture) put(key string, value any) {
	f.t.Helper()
	f.commit(kv.Op{Key: key, Value: store.Encode(value)})
}

func (f *fixture) commit(op kv.Op) {
	f.t.Helper()
	_, err := f.raw.Commit(f.t.Context(), nil, []kv.Op{op})
	f.must(err)
}

// publishKeeper publishes a heartbeat of the keeper "k".
func (f *fixture) publishKeeper(infoUID string, events ...cluster.HistoryEntry) {
	f.t.Helper()
	f.put(f.raw.KeeperKey("k"), cluster.KeeperInfo{
		UID: "k", ClusterUID: "c", InfoUID: infoUID, Protocol: cluster.CurrentProtocol, Events: events,
	})
}

func (f *fixture) state() *store.State {
	f.t.Helper()
	st, err := f.store.State(f.t.Context())
	f.must(err)
	return st
}

// data returns a copy of the cluster data.
func (f *fixture) data() *cluster.ClusterData {
	f.t.Helper()
	cd, _, err := f.store.ClusterData(f.t.Context())
	f.must(err)
	return cd
}

func (f *fixture) leader() string {
	f.t.Helper()
	uid, err := f.store.LeaderUID(f.t.Context())
	f.must(err)
	return uid
}

func (f *fixture) depose(uid string) {
	f.t.Helper()
	f.must(f.store.DeposeSentinel(f.t.Context(), uid))
}

// dataWrites returns how often a sentinel has written the cluster data.
func (f *fixture) dataWrites(uid string) int { return f.writeCount(uid, f.raw.ClusterDataKey()) }

// heartbeats returns how often a sentinel has written its info.
func (f *fixture) heartbeats(uid string) int { return f.writeCount(uid, f.raw.SentinelKey(uid)) }

func (f *fixture) writeCount(uid, key string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.writes[uid+" "+key]
}

// partition sets whether all requests of a sentinel fail.
func (f *fixture) partition(uid string, partitioned bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.partitioned[uid] = partitioned
}

// rejectWrites makes each write of a sentinel fail with err; nil ends that.
func (f *fixture) rejectWrites(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writeErr = err
}

// hangIf makes the requests for which hangs returns true block until they are abandoned.
func (f *fixture) hangIf(hangs func(memory.Request) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hangs = hangs
}

// run runs a test with a new fixture on virtual time.
func run(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newFixture(t)) })
}

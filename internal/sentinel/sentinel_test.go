package sentinel

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/health"
	"stolon/internal/log"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// room is a store with sentinels around it, on virtual time.
type room struct {
	t     *testing.T
	srv   *memory.Server
	start time.Time
	logs  *observer.ObservedLogs
	log   *zap.Logger

	mu     sync.Mutex
	writes map[string]int // commits by client and key
	cut    map[string]bool
	hangs  func(memory.Request) bool // nil, or whether a request shall hang

	writeErr error // of each commit; nil for none

	storeTimeout time.Duration
	compat       bool // --log-compat
	health       *health.Health
	metrics      *prometheus.Registry
}

func newRoom(t *testing.T) *room {
	core, logs := observer.New(zapcore.InfoLevel)
	return &room{t: t, srv: memory.New(), start: time.Now(), logs: logs, log: zap.New(core), writes: map[string]int{}, cut: map[string]bool{}, storeTimeout: time.Second, metrics: prometheus.NewRegistry()}
}

// hook counts writes and lets nothing of a cut off client through.
func (r *room) hook(ctx context.Context, q memory.Request) error {
	r.mu.Lock()
	if r.hangs != nil && r.hangs(q) {
		r.mu.Unlock()
		<-ctx.Done()
		return ctx.Err()
	}
	defer r.mu.Unlock()
	if r.cut[q.Client] {
		return fmt.Errorf("%s is cut off", q.Client)
	}
	if q.Kind == memory.Commit && r.writeErr != nil {
		return r.writeErr
	}
	if q.Stage == memory.After && q.Err == nil {
		for _, op := range q.Ops {
			r.writes[q.Client+" "+op.Key]++
		}
	}
	return nil
}

// written counts a client's writes of the cluster data.
func (r *room) written(uid string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writes[uid+" "+r.client().ClusterDataKey()]
}

// beats counts a sentinel's heartbeats.
func (r *room) beats(uid string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writes[uid+" "+r.client().SentinelKey(uid)]
}

func (r *room) cutOff(uid string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut[uid] = true
}

func (r *room) client() *store.Client {
	return store.NewClient(r.srv.Client("test", nil), "stolon/cluster", "test")
}

// sentinel runs one until the returned function is called, which waits for its
// end.
func (r *room) sentinel(uid string) (stop func()) {
	r.t.Helper()
	mode := cluster.InitNew
	n := 0
	s, err := New(Options{
		UID: uid, InitialSpec: &cluster.Spec{InitMode: &mode},
		Store: store.NewClient(r.srv.Client(uid, r.hook), "stolon/cluster", "test"),
		Clock: func() time.Duration { return time.Since(r.start) }, Wall: time.Now,
		NewUID: func() string { n++; return fmt.Sprintf("%s-%d", uid, n) }, Pick: func(int) int { return 0 },
		Log: r.log, StoreTimeout: r.storeTimeout, LogCompat: r.compat, Health: r.health,
		Metrics: prometheus.WrapRegistererWith(prometheus.Labels{"uid": uid}, r.metrics),
	})
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			r.t.Errorf("Run = %v", err)
		}
	}
}

func (r *room) leader() string {
	r.t.Helper()
	uid, err := r.client().Leader(context.Background(), r.client().ElectionKey())
	if err != nil {
		r.t.Fatal(err)
	}
	return uid
}

// leadersByMetrics returns the sentinels whose metric says that they lead.
func (r *room) leadersByMetrics() (uids []string) {
	families, err := r.metrics.Gather()
	if err != nil {
		r.t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "stolon_sentinel_is_leader" && m.GetGauge().GetValue() == 1 {
				uids = append(uids, m.GetLabel()[0].GetValue())
			}
		}
	}
	return uids
}

func TestSentinelCreatesTheClusterOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stop1, stop2 := r.sentinel("s1"), r.sentinel("s2")
		time.Sleep(10 * time.Second)
		cd, _, err := r.client().ClusterData(context.Background())
		if err != nil || cd == nil || cd.Cluster.Status.Phase != cluster.Initializing {
			t.Fatalf("cluster data %+v, %v; want a cluster that is initializing", cd, err)
		}
		if got := r.written("s1") + r.written("s2"); got != 1 {
			t.Errorf("the cluster data was written %d times, want once", got)
		}
		stop1()
		stop2()
	})
}

func TestLeaderHandsOverAtOnceWhenItStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stop1 := r.sentinel("s1")
		time.Sleep(time.Second)
		stop2 := r.sentinel("s2")
		time.Sleep(time.Second)
		if got := r.leader(); got != "s1" {
			t.Fatalf("leader %q, want s1", got)
		}
		stop1()
		time.Sleep(100 * time.Millisecond)
		if got := r.leader(); got != "s2" {
			t.Errorf("leader %q 100 ms after s1 stopped, want s2", got)
		}
		stop2()
	})
}

func TestAKeyWithoutALeaseKeepsNoSentinelFromLeading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stray := r.client().ElectionKey() + "/1f"
		if _, err := r.client().Commit(t.Context(), nil, []store.Op{{Key: stray, Value: []byte("s0")}}); err != nil {
			t.Fatal(err)
		}
		stop := r.sentinel("s1")
		defer stop()
		time.Sleep(time.Minute)
		if got := r.leader(); got != "s1" {
			t.Errorf("leader %q, want s1", got)
		}
		told := r.logs.FilterMessageSnippet("keys without a lease").All()
		if len(told) != 1 || fmt.Sprint(told[0].ContextMap()["keys"]) != "["+stray+"]" {
			t.Errorf("told of the stray key: %v, want once by its name", told)
		}
	})
}

func TestLeaderThatIsCutOffLosesTheLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stop1 := r.sentinel("s1")
		time.Sleep(time.Second)
		stop2 := r.sentinel("s2")
		time.Sleep(time.Second)
		r.cutOff("s1")
		time.Sleep(cluster.LeaderSessionTTL + time.Second)
		if got := r.leader(); got != "s2" {
			t.Errorf("leader %q %s after s1 was cut off, want s2", got, cluster.LeaderSessionTTL+time.Second)
		}
		time.Sleep(cluster.LeaderSessionTTL)
		if got := r.leadersByMetrics(); !slices.Equal(got, []string{"s2"}) {
			t.Errorf("by their metrics %v lead, want only s2", got)
		}
		stop1()
		stop2()
	})
}

const noKeepers = "cannot choose initial master: no keepers registered"

// What lasts is told at growing intervals, or with --log-compat at each.
func TestWhatTheClusterWaitsForIsToldAgain(t *testing.T) {
	for compat, want := range map[bool][2]int{false: {4, 4}, true: {100, 121}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRoom(t)
			r.compat = compat
			stop := r.sentinel("s1")
			time.Sleep(10 * time.Minute)
			if n := r.logs.FilterMessage(noKeepers).Len(); n < want[0] || n > want[1] {
				t.Errorf("with --log-compat=%t told %d times in 10 minutes, want %d to %d", compat, n, want[0], want[1])
			}
			stop()
		})
	}
}

func TestQuietClusterWritesHeartbeatsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stop := r.sentinel("s1")
		time.Sleep(time.Second)
		stop2 := r.sentinel("s2")
		time.Sleep(22 * time.Second) // between two heartbeats
		before := r.logs.Len()
		writes, leads, follows := r.written("s1"), r.beats("s1"), r.beats("s2")
		time.Sleep(10 * time.Minute)
		if got := r.written("s1"); got != writes {
			t.Errorf("%d more writes of the cluster data in ten quiet minutes", got-writes)
		}
		if leads, follows = r.beats("s1")-leads, r.beats("s2")-follows; leads != 0 || follows != 120 {
			t.Errorf("the leader wrote %d heartbeats in ten quiet minutes and the follower %d, want none, as it reads, and 120", leads, follows)
		}
		if kv, err := r.client().Get(t.Context(), r.client().SentinelKey("s1")); err != nil || kv == nil {
			t.Errorf("the leader's info is %v, %v", kv, err)
		}
		for _, e := range r.logs.All()[before:] {
			if e.Message != noKeepers { // that lasts
				t.Errorf("a quiet sentinel logged %q", e.Message)
			}
		}
		stop()
		stop2()
	})
}

func TestAFailoverIsToldInTheWordsOf017(t *testing.T) {
	r := newRoom(t)
	s := &Sentinel{log: r.log}
	for _, kind := range []event.Code{event.MasterFailed, event.MasterElected, event.SyncStandbysChanged} {
		log.Event(s.log, event.Event{Code: kind, DB: "db1", Keeper: "keeper1", Why: "it is dead"})
	}
	var got []string
	for _, e := range r.logs.All() {
		got = append(got, fmt.Sprint(e.Message, " ", e.ContextMap()["db"], " ", e.ContextMap()["why"]))
	}
	want := []string{
		"master db is failed db1 <nil>",
		"trying to find a new master to replace failed master: disconnecting clients first db1 it is dead",
		"electing db as the new master db1 it is dead",
		"synchronous standbys changed db1 it is dead",
	}
	if !slices.Equal(got, want) {
		t.Errorf("logged %q, want %q", got, want)
	}
}

// A program of 0.17 writes the cluster data without the fields of the spec that it
// doesn't know. They are back at once.
func TestWhat017LeavesOutOfTheSpecIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		defer r.sentinel("s1")()
		time.Sleep(time.Second)
		off := false
		if err := r.client().Update(t.Context(), func(cd *cluster.ClusterData) error { cd.Cluster.Spec.FastFailover = &off; return nil }); err != nil {
			t.Fatal(err)
		}
		cd, revision, err := r.client().ClusterData(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		cd.Cluster.Spec.FastFailover = nil
		if _, err := r.client().PutClusterData(t.Context(), cd, revision, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if cd, _, err = r.client().ClusterData(t.Context()); err != nil || cd.Cluster.Spec.FastFailover == nil || *cd.Cluster.Spec.FastFailover {
			t.Errorf("fastFailover is %v, %v, want false", cd.Cluster.Spec.FastFailover, err)
		}
	})
}

func TestShorterSleepIntervalCountsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stop := r.sentinel("s1")
		time.Sleep(time.Second)
		stop2 := r.sentinel("s2")          // it follows
		time.Sleep(100 * time.Millisecond) // by the default of 5 s it is quiet until 5 s
		err := r.client().Update(t.Context(), func(cd *cluster.ClusterData) error {
			cd.Cluster.Spec.SleepInterval = &cluster.Duration{Duration: time.Second}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Second)
		if got := r.beats("s2"); got < 4 {
			t.Errorf("%d heartbeats in 4 s of which each should have one", got)
		}
		stop()
		stop2()
	})
}

func TestSentinelTellsAtGrowingIntervalsThatTheStoreIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stop := r.sentinel("s1")
		time.Sleep(time.Second)
		r.cutOff("s1")
		time.Sleep(5 * time.Minute)
		told := 0
		for _, e := range r.logs.All() {
			if strings.Contains(e.Message, "store does not answer") {
				told++
			}
		}
		if told != 3 { // at once, after one minute and after three
			t.Errorf("told %d times in five minutes, want 3", told)
		}
		stop()
	})
}

// The info of a leader stays although it writes it no more: it is there again
// when somebody deleted it or its lease was lost.
func TestALeadersInfoIsPutBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		stop := r.sentinel("s1")
		key := r.client().SentinelKey("s1")
		for name, lose := range map[string]func(){
			"deleted": func() {
				if _, err := r.client().Commit(t.Context(), nil, []store.Op{{Key: key, Delete: true}}); err != nil {
					t.Fatal(err)
				}
			},
			"its lease ended": r.srv.ExpireAll,
		} {
			time.Sleep(20 * time.Second)
			lose()
			time.Sleep(16 * time.Second)
			if kv, err := r.client().Get(t.Context(), key); err != nil || kv == nil {
				t.Errorf("%s: the info is %v, %v", name, kv, err)
			}
		}
		stop()
	})
}

// A sentinel is ready while it campaigns and the store answers.
func TestASentinelIsReadyWhileItCampaigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.health = health.New()
		want := func(when, waiting string) {
			t.Helper()
			if got := r.health.Waiting(); got != waiting {
				t.Errorf("%s: the sentinel waits for %q, want %q", when, got, waiting)
			}
			if loops := r.health.Stalled(); loops != nil {
				t.Errorf("%s: %q stand still", when, loops)
			}
		}
		r.cutOff("s1")
		defer r.sentinel("s1")()
		time.Sleep(10 * time.Minute)
		want("without a store", "the store does not answer")
		r.mu.Lock()
		clear(r.cut)
		r.mu.Unlock()
		time.Sleep(10 * time.Second)
		want("with one", "")
	})
}

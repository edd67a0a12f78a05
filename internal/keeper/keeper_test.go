package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	zaplog "go.uber.org/zap/zaptest/observer"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
	"stolon/internal/event"
	"stolon/internal/health"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// bench is one keeper with a fake instance and a store, on virtual time. The
// test plays the sentinel.
type bench struct {
	t      *testing.T
	server *memory.Server
	client *store.Client
	pg     *fake
	keeper *Keeper // the process that was started last
	files  *memFiles
	logs   *zaplog.ObservedLogs
	hook   memory.Hook
	boots  int
	compat bool // --log-compat
	gauges *prometheus.Registry
	onStop bool // --switchover-on-stop
	// checkup is Options.Checkup.
	checkup func(context.Context, bool) (cluster.Checkup, error)
	// disks is Options.Disks.
	disks  func(func(string)) ([]postgresql.Disk, error)
	health *health.Health
	dials  error // what dials of other instances end with; nil: they are accepted
	end    context.CancelFunc
	done   chan error
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, server: memory.New(), pg: newFake(), files: newFiles(), dials: errors.New("no network here")}
	b.client = store.NewClient(b.server.Client("test", nil), "stolon/cluster", "c")
	return b
}

// start starts a keeper process.
func (b *bench) start() {
	b.t.Helper()
	core, logs := zaplog.New(zap.DebugLevel)
	b.logs = logs
	b.boots++
	b.gauges = prometheus.NewRegistry()
	var uids atomic.Int32
	began := time.Now()
	k, err := New(Options{
		UID: "keeper1", DataDir: "/data", ListenAddress: "host1", Port: "5432", AdvertiseAddress: "host1", AdvertisePort: "5432",
		Superuser: credentials.Login{User: "postgres", Password: hidden + "1", Method: credentials.MD5}, Replication: credentials.Login{User: "repl", Password: hidden + "2", Method: credentials.MD5}, CanBeMaster: true, CanBeSynchronousReplica: true,
		Store: store.NewClient(b.server.Client("keeper1", func(ctx context.Context, r memory.Request) error {
			if b.hook == nil {
				return nil
			}
			return b.hook(ctx, r)
		}), "stolon/cluster", "c"),
		Postmaster: b.pg, Client: b.pg, DataDirectory: b.pg,
		Files: b.files, Clock: func() mono.Time { return mono.Time(time.Since(began) + time.Hour) },
		NewUID:   func() string { return fmt.Sprintf("%04d%04d", b.boots, uids.Add(1)) },
		Dial:     b.dial,
		BootUUID: fmt.Sprintf("boot%d", b.boots), Log: zap.New(core), Metrics: b.gauges, StoreTimeout: 5 * time.Second, LogCompat: b.compat, SwitchoverOnStop: b.onStop, Checkup: b.checkup, Disks: b.disks, Health: b.health,
	})
	if err != nil {
		b.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.keeper, b.end, b.done = k, cancel, make(chan error, 1)
	go func() { b.done <- k.Run(ctx) }()
}

// dial is how the keeper reaches other instances. One that accepts says nothing.
func (b *bench) dial(context.Context, string) (net.Conn, error) {
	var err error
	b.pg.set(func() { err = b.dials })
	if err != nil {
		return nil, err
	}
	here, _ := net.Pipe()
	return here, nil
}

func (b *bench) stop() {
	b.t.Helper()
	b.end()
	if err := <-b.done; err != nil {
		b.t.Error(err)
	}
	b.wantNoSecret()
}

// hidden is how the passwords of a bench's keeper begin.
const hidden = "dont-tell-"

// wantNoSecret wants the passwords neither in the store nor in the log.
func (b *bench) wantNoSecret() {
	b.t.Helper()
	snap, err := b.client.List(context.Background(), b.client.Base())
	if err != nil {
		b.t.Fatal(err)
	}
	for _, kv := range snap.KVs {
		if strings.Contains(string(kv.Value), hidden) {
			b.t.Errorf("%s has a password: %s", kv.Key, kv.Value)
		}
	}
	for _, e := range b.logs.All() {
		if line := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(line, hidden) {
			b.t.Errorf("the log has a password: %s", line)
		}
	}
}

// crash ends the process and leaves the instance as it is.
func (b *bench) crash() {
	b.pg.set(func() {
		b.pg.fails["stop fast"] = errors.New("crashed")
		b.pg.fails["stop immediate"] = errors.New("crashed")
	})
	b.end()
	<-b.done
	b.pg.set(func() { b.pg.fails = map[string]error{} })
}

// edit changes the cluster data.
func (b *bench) edit(f func(cd *cluster.ClusterData)) {
	b.t.Helper()
	if err := b.client.Update(context.Background(), func(cd *cluster.ClusterData) error {
		f(cd)
		clustertest.Complete(cd)
		return nil
	}); err != nil {
		b.t.Fatal(err)
	}
}

// create writes cluster data with db1 on keeper1 and returns once it is stored.
func (b *bench) create(db1 *cluster.DBSpec, edit func(*cluster.ClusterData)) {
	b.t.Helper()
	mode := cluster.InitNew
	cd := cluster.New("cluster1", &cluster.Spec{InitMode: &mode}, time.Time{})
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "db1"}
	cd.Proxy.Spec.MasterDBUID = "db1"
	cd.Keepers["keeper1"] = &cluster.Keeper{UID: "keeper1", Status: cluster.KeeperStatus{BootUUID: "boot1"}}
	if db1 != nil {
		db1.KeeperUID = "keeper1"
		cd.DBs["db1"] = &cluster.DB{UID: "db1", Generation: 1, Spec: db1}
	}
	if edit != nil {
		edit(cd)
	}
	if _, err := b.client.PutClusterData(context.Background(), clustertest.Complete(cd), 0, nil); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) info() cluster.KeeperInfo {
	b.t.Helper()
	kv, err := b.client.Get(context.Background(), b.client.KeeperKey("keeper1"))
	if err != nil || kv == nil {
		b.t.Fatalf("keeper info: %v, %v", kv, err)
	}
	var i cluster.KeeperInfo
	if err := json.Unmarshal(kv.Value, &i); err != nil {
		b.t.Fatal(err)
	}
	return i
}

func (b *bench) file(name string) string {
	data, _ := b.files.Load(name)
	return string(data)
}

func (b *bench) wantCalls(what string, want ...string) {
	b.t.Helper()
	if got := b.pg.took(); !slices.Equal(got, want) {
		b.t.Errorf("%s: the instance was told\n%q, want\n%q", what, got, want)
	}
}

// settle lets d pass.
func settle(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func master() *cluster.DBSpec {
	return &cluster.DBSpec{InitMode: cluster.InitNew, Role: cluster.RoleMaster, Followers: []string{}}
}

// running starts a keeper whose db1 is a running primary.
func running(t *testing.T, edit func(*cluster.ClusterData)) *bench {
	b := newBench(t)
	b.create(master(), edit)
	b.start()
	settle(3 * time.Second)
	b.pg.took()
	b.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
	return b
}

func TestANewDBIsMadeStartedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.create(master(), nil)
		b.start()
		defer b.stop()
		settle(time.Second)
		b.wantCalls("init", "aside", "initdb", "start", "roles", "stop fast", "start", "reload")
		if got, want := b.file("dbstate"), `{"UID":"db1","Generation":1,"Initializing":false,"InitPGParameters":null}`; got != want {
			t.Errorf("dbstate is %s, want %s", got, want)
		}
		if got, want := b.file("keeperstate"), `{"UID":"keeper1","ClusterUID":"cluster1"}`; got != want {
			t.Errorf("keeperstate is %s, want %s", got, want)
		}
		i := b.info()
		if s := i.PostgresState; !s.Healthy || !s.Primary || s.UID != "db1" || s.Generation != 1 || s.XLogPos != 20 || s.ListenAddress != "host1" {
			t.Errorf("reported %+v", s)
		}
		if i.BootUUID != "boot1" || i.PostgresBinaryVersion.Maj != 15 || !i.Features.Has(cluster.FailClosedPromotion) {
			t.Errorf("reported %+v", i)
		}
	})
}

func TestAQuietClusterIsSilentAndOnlyWritesHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		requests := map[memory.Kind]int{}
		b := newBench(t)
		b.hook = func(_ context.Context, r memory.Request) error {
			mu.Lock()
			defer mu.Unlock()
			if r.Stage == memory.After {
				requests[r.Kind]++
			}
			return nil
		}
		b.create(master(), nil)
		b.start()
		defer b.stop()
		settle(4 * time.Second)
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
		settle(10 * time.Second)
		b.pg.took()
		logged := b.logs.FilterLevelExact(zap.InfoLevel).Len()
		mu.Lock()
		clear(requests)
		mu.Unlock()
		first := b.info().InfoUID
		settle(50 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if n := b.logs.FilterLevelExact(zap.InfoLevel).Len() - logged; n != 0 {
			t.Errorf("%d lines logged: %v", n, b.logs.All()[logged:])
		}
		if requests[memory.Commit] != 10 || requests[memory.Renew] != 5 || requests[memory.Get] != 0 || requests[memory.List] != 0 || requests[memory.Grant] != 0 {
			t.Errorf("in 50 s: %v, want 10 commits, half as many renewals and no reads", requests)
		}
		if b.info().InfoUID == first {
			t.Error("the heartbeat has the old infoUID")
		}
		b.wantCalls("quiet")
	})
}

func TestAShorterSleepIntervalCountsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long, short := cluster.Duration{Duration: time.Minute}, cluster.Duration{Duration: time.Second}
		b := running(t, func(cd *cluster.ClusterData) { cd.Cluster.Spec.SleepInterval = &long })
		defer b.stop()
		settle(5 * time.Second)
		b.edit(func(cd *cluster.ClusterData) { cd.Cluster.Spec.SleepInterval = &short })
		settle(100 * time.Millisecond)
		for range 3 {
			before := b.info().InfoUID
			settle(time.Second)
			if b.info().InfoUID == before {
				t.Error("no sign of life for a second")
			}
		}
	})
}

func TestADeadInstanceIsStartedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		settle(time.Second)
		b.pg.took()
		b.pg.kill()
		settle(10 * time.Millisecond)
		b.wantCalls("after its death", "start", "reload")
		if s := b.info().PostgresState; !s.Healthy {
			t.Errorf("reported %+v", s)
		}
	})
}

func TestADeadInstanceIsNotWaitedForByAReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		b.pg.set(func() { b.pg.stale = 1 << 30 })
		b.goSynchronous()
		settle(time.Second)
		b.pg.took()
		b.pg.kill()
		settle(50 * time.Millisecond)
		if calls := b.pg.took(); !slices.Contains(calls, "start") {
			t.Errorf("50 ms after its death: %q, want a start", calls)
		}
	})
}

func TestAStartThatFailsIsReportedAndTriedAgainLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		settle(time.Second)
		tries := 0
		b.pg.set(func() { b.pg.fails["start"] = errors.New("broken") })
		b.pg.kill()
		settle(20 * time.Second)
		tries = b.info().PostgresState.StartFailures
		if tries < 5 || tries > 12 || b.info().PostgresState.Healthy {
			t.Errorf("%d failed starts reported after 20 s, healthy %t", tries, b.info().PostgresState.Healthy)
		}
		if b.logs.FilterMessage("failed to start postgres").Len() == 0 {
			t.Error("nothing logged")
		}
		b.pg.set(func() { clear(b.pg.fails) })
		settle(6 * time.Second)
		if s := b.info().PostgresState; s.StartFailures != 0 || !s.Healthy {
			t.Errorf("reported %+v", s)
		}
	})
}

func TestARunningInstanceIsAdoptedNotRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		b.crash()
		b.pg.took()
		b.start()
		defer b.stop()
		settle(5 * time.Second)
		b.wantCalls("before it is recorded")
		if s := b.info().PostgresState; !s.Healthy || b.info().BootUUID != "boot2" {
			t.Errorf("reported %+v", s)
		}
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		settle(time.Second)
		b.wantCalls("once it is recorded", "reload")
	})
}

func TestNothingIsStartedBeforeTheProcessIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		b.stop()
		b.pg.took()
		b.start()
		defer func() { b.stop() }()
		settle(10 * time.Second)
		b.wantCalls("not recorded")
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		settle(100 * time.Millisecond)
		b.wantCalls("recorded", "start", "reload")
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot3" })
		settle(100 * time.Millisecond)
		b.wantCalls("another process", "stop fast")
	})
}

func TestTheInstanceIsLeftAloneWhileTheStoreIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		b := newBench(t)
		b.hook = func(context.Context, memory.Request) error {
			if away.Load() {
				return errors.New("away")
			}
			return nil
		}
		b.create(master(), nil)
		b.start()
		settle(3 * time.Second)
		b.pg.took()
		away.Store(true)
		b.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" })
		settle(2 * time.Minute)
		b.wantCalls("store away")
		// What was seen by a watch before must not start a primary now (K2).
		b.pg.kill()
		settle(time.Minute)
		b.wantCalls("store away, instance dead")
		away.Store(false)
		settle(10 * time.Second)
		b.wantCalls("store back", "start")
		if b.pg.config.Recovery == nil || b.pg.config.Recovery.PrimaryConninfo != "" {
			t.Errorf("started with %+v, want a standby of nobody", b.pg.config.Recovery)
		}
		b.stop()
	})
}

// elected makes db1 a standby of db2 first, and then the master.
func elected(t *testing.T, synchronous bool) *bench {
	b := newBench(t)
	spec := &cluster.DBSpec{InitMode: cluster.InitResync, Role: cluster.RoleStandby, Followers: []string{},
		FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}}
	b.create(spec, func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Master = "db2"
		cd.Cluster.Spec.SynchronousReplication = &synchronous
		cd.DBs["db2"] = &cluster.DB{UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster},
			Status: cluster.DBStatus{ListenAddress: "host2", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100}}
	})
	b.start()
	settle(3 * time.Second)
	b.wantCalls("resync", "basebackup host2", "start")
	b.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
	settle(time.Second)
	return b
}

// elect makes db1 the master, with db3 as its synchronous standby.
func (b *bench) elect() {
	b.t.Helper()
	b.edit(func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Master = "db1"
		db := cd.DBs["db1"]
		db.Generation = 2
		db.Spec.Role, db.Spec.FollowConfig, db.Spec.Followers = cluster.RoleMaster, nil, []string{"db3"}
		db.Spec.SynchronousReplication, db.Spec.SynchronousStandbys = true, []string{"db3"}
	})
}

func TestASynchronousPromotionIsFailClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, true)
		defer b.stop()
		if got := b.pg.config.Parameters[pgconfig.SyncStandbyNames]; got != "stolonfakestandby" {
			t.Errorf("a standby runs with synchronous_standby_names %q", got)
		}
		b.elect()
		settle(50 * time.Millisecond)
		b.wantCalls("elected", "slot stolon_db3", "promote", "reload", "wake standbys")
		s := b.info().PostgresState
		if !s.Primary || s.Generation != 2 || s.SyncGeneration != 2 || len(s.SynchronousStandbys) != 0 {
			t.Errorf("reported %+v", s)
		}
		if kv, err := b.client.Get(context.Background(), b.client.ExtKey("timelines/cluster1/3")); err != nil || kv == nil || string(kv.Value) != `{"db1":"db2"}` {
			t.Errorf("creators of timeline 3: %v, %v", kv, err)
		}
		// In sync only when it has what was written before it was waited for.
		b.pg.stream(99, "db3")
		settle(time.Second)
		if s := b.info().PostgresState; len(s.SynchronousStandbys) != 0 {
			t.Errorf("reported in sync before it has flushed: %+v", s)
		}
		b.pg.stream(100, "db3")
		settle(200 * time.Millisecond)
		if s := b.info().PostgresState; !slices.Equal(s.SynchronousStandbys, []string{"db3"}) {
			t.Errorf("reported %+v", s)
		}
	})
}

// The WAL senders that may have confirmed what the promotion dropped are ended
// before anybody is waited for who has one, also by the next keeper process, and
// once only: the standbys lose their connection.
func TestDoubtfulSendersEndBeforeTheFirstRealList(t *testing.T) {
	for name, killed := range map[string]bool{"the instance refuses for a while": false, "the keeper is killed meanwhile": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := elected(t, true)
				defer func() { b.stop() }()
				const end = "end doubtful senders"
				b.pg.set(func() { b.pg.torn, b.pg.fails[end] = true, errors.New("no connection left") })
				b.elect()
				settle(50 * time.Millisecond)
				b.pg.stream(100, "db3", "db4")
				settle(5 * time.Second)
				b.wantCalls("promoted", "slot stolon_db3", "promote", "reload", "wake standbys")
				b.pg.set(func() {
					if got := b.pg.config.Parameters[pgconfig.SyncStandbyNames]; got != conf.FakeStandby {
						t.Errorf("it waits for %q before the senders are ended", got)
					}
				})
				if killed {
					b.crash()
					b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
					b.start()
				}
				b.pg.set(func() { delete(b.pg.fails, end) })
				settle(10 * time.Second)
				if got := b.pg.took(); len(got) < 2 || got[0] != end || got[1] != "reload" {
					t.Errorf("once it is possible: %q", got)
				}
				b.edit(func(cd *cluster.ClusterData) {
					db := cd.DBs["db1"]
					db.Generation++
					db.Spec.SynchronousStandbys = []string{"db3", "db4"}
				})
				settle(5 * time.Second)
				if got := b.pg.took(); slices.Contains(got, end) || !slices.Contains(got, "reload") {
					t.Errorf("at the next list: %q", got)
				}
			})
		})
	}
}

// A WAL sender of before the promotion may have sent more than the new timeline has of the
// old one. It is taken for one of a standby that has come to the new timeline; so once it was
// ended, it has to be seen again who has.
func TestAnEndedSenderShowsNoStandbyOnTheNewTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, true)
		defer func() { b.stop() }()
		b.pg.set(func() { b.pg.torn, b.pg.sendersEnd = true, true })
		b.elect()
		settle(50 * time.Millisecond)
		b.pg.stream(100, "db3")
		settle(5 * time.Second)
		list := func() (names string) {
			b.pg.set(func() { names = b.pg.config.Parameters[pgconfig.SyncStandbyNames] })
			return names
		}
		if got := list(); got != conf.FakeStandby {
			t.Errorf("it waits for %q before that has come again", got)
		}
		b.pg.stream(100, "db3")
		settle(5 * time.Second)
		if got := list(); got != conf.ApplicationName("db3") {
			t.Errorf("it waits for %q once it has", got)
		}
	})
}

// What a promotion was decided on is old once its slots have taken long.
func TestAPromotionHeldUpByItsSlotsIsDecidedAnew(t *testing.T) {
	for name, replaced := range map[string]bool{"still elected": false, "another was elected": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := elected(t, true)
				defer b.stop()
				b.pg.set(func() { b.pg.block = true })
				b.elect()
				settle(300 * time.Millisecond)
				if !replaced {
					settle(2 * time.Second)
					b.wantCalls("elected", "promote", "reload", "wake standbys")
					return
				}
				b.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" })
				settle(3 * time.Second)
				if got := b.pg.took(); slices.Contains(got, "promote") {
					t.Errorf("the instance was told %q", got)
				}
				if kv, err := b.client.Get(context.Background(), b.client.ExtKey("timelines/cluster1/3")); err != nil || kv != nil {
					t.Errorf("creators of timeline 3: %v, %v", kv, err)
				}
				if p := b.file("promotionstate"); p != "" {
					t.Errorf("noted %s", p)
				}
			})
		})
	}
}

func TestAFollowedDBIsChangedByReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		follow := func(cd *cluster.ClusterData) {
			cd.Cluster.Status.Master = "db3"
			cd.DBs["db3"] = &cluster.DB{UID: "db3", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
				Status: cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 3, XLogPos: 100}}
			cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
			cd.DBs["db1"].Generation = 2
		}
		b.edit(follow)
		settle(50 * time.Millisecond)
		b.wantCalls("another master", "reload")
		if got := b.pg.config.Recovery.PrimaryConninfo; !strings.Contains(got, "host=host3") {
			t.Errorf("follows %q", got)
		}
		if s := b.info().PostgresState; s.Generation != 2 || s.Forked {
			t.Errorf("reported %+v", s)
		}
	})
}

// Who reads on a standby is let read, until it is to take over.
func TestReplayThatIsHeldUpIsHelpedInASwitchoverOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		b.pg.took()
		b.pg.set(func() { b.pg.sample.Replayed = b.pg.sample.Position - 10 })
		settle(30 * time.Second)
		b.wantCalls("no switchover")
		st := cluster.Switchover{ID: "s", ClusterUID: "cluster1", Master: "db2", Target: "db1", Phase: cluster.Shipping}
		if _, err := b.client.Commit(context.Background(), nil, []store.Op{{Key: b.client.ExtKey(cluster.ExtSwitchover), Value: store.Encode(st)}}); err != nil {
			t.Fatal(err)
		}
		settle(100 * time.Millisecond)
		b.wantCalls("it takes over", "end conflicts")
	})
}

// A standby on timeline 2 is to follow db3 instead of db2.
func TestAnAmbiguousTimelineIsNotFollowed(t *testing.T) {
	tests := []struct {
		name          string
		second, third string // creators of timelines 2 and 3, and whom they had followed
		want          []string
		forked        bool
		route         string // db3 is a primary once clients are led to it
	}{
		{"it may be of another history", `{"db2":"","db3":"db0"}`, `{}`, []string{"stop fast", "start"}, true, ""},
		{"a keeper of 0.17 has promoted db3 and told nobody", `{"db2":""}`, `{}`, []string{"stop fast", "start"}, true, "db3"},
		{"db3 has never followed db2", `{"db2":"","db0":""}`, `{"db3":"db0"}`, []string{"stop fast", "start"}, true, ""},
		{"both have followed db2", `{"db2":"","db0":""}`, `{"db3":"db2"}`, []string{"reload"}, false, ""},
		{"it might still have got to another one", `{"db2":""}`, `{"db2":""}`, []string{"stop fast", "start", "reload"}, false, ""},
		{"only db3 creates the next one", `{"db2":""}`, `{"db3":""}`, []string{"reload"}, false, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := elected(t, false)
				defer b.stop()
				if _, err := b.client.Commit(context.Background(), nil, []store.Op{
					{Key: b.client.ExtKey("timelines/cluster1/2"), Value: []byte(tt.second)},
					{Key: b.client.ExtKey("timelines/cluster1/3"), Value: []byte(tt.third)},
				}); err != nil {
					t.Fatal(err)
				}
				b.edit(func(cd *cluster.ClusterData) {
					cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = "db3", tt.route
					cd.DBs["db3"] = &cluster.DB{UID: "db3", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
						Status: cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100}}
					cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
				})
				settle(3 * time.Second)
				b.wantCalls("to follow db3", tt.want...)
				if s := b.info().PostgresState; s.Forked != tt.forked {
					t.Errorf("reported %+v, want forked %t", s, tt.forked)
				}
			})
		})
	}
}

// A standby whose end was known may receive WAL from the moment at which it is told to follow, also
// if it is too busy to answer and then dies.
func TestAStandbyThatFollowsAgainHasNoKnownEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		b.put(b.client.ExtKey("timelines/cluster1/2"), `{"db2":""}`)
		b.put(b.client.ExtKey("timelines/cluster1/3"), `{"db2":""}`)
		b.pg.set(func() { b.pg.falters = true })
		b.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = "db3", ""
			cd.DBs["db3"] = &cluster.DB{UID: "db3", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
				Status: cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100}}
			cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
		})
		settle(3 * time.Second)
		b.wantCalls("to follow db3", "stop fast", "start", "reload")
		b.edit(func(cd *cluster.ClusterData) {
			db := cd.DBs["db1"]
			delete(cd.DBs, "db1")
			db.UID, db.Spec.InitMode = "db4", cluster.InitResync
			cd.DBs["db4"] = db
		})
		b.pg.kill()
		b.pg.set(func() { b.pg.silent = false })
		settle(time.Minute)
		b.wantCalls("replaced by another db", "start", "stop fast", "start")
	})
}

// Standbys that change over to another master go by the list, so nothing may be added
// to it then. Here the other one is elected just before the write arrives.
func TestAReplacedMasterClaimsNoTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		replace := sync.OnceFunc(func() { b.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" }) })
		b.hook = func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.Before && strings.Contains(r.Key, "/timelines/") {
				replace()
			}
			return nil
		}
		b.elect()
		settle(3 * time.Second)
		if got := b.pg.took(); slices.Contains(got, "promote") {
			t.Errorf("the instance was told %q", got)
		}
		// It is asked again at each try, as the step may not have been ended yet.
		if err := b.keeper.timelines.AddMasterAsCreator(t.Context(), "cluster1", 3, "db1"); !errors.Is(err, clusterview.ErrNoLongerWanted) {
			t.Errorf("a claim of a replaced master: %v, want %v", err, clusterview.ErrNoLongerWanted)
		}
		if kv, err := b.client.Get(context.Background(), b.client.ExtKey("timelines/cluster1/3")); err != nil || kv != nil {
			t.Errorf("creators of timeline 3: %v, %v", kv, err)
		}
	})
}

// Its timeline is the one after the present one, which an instance that doesn't answer
// can't tell.
func TestAnInstanceThatDoesNotAnswerIsNotPromoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		data := b.keeper.reader.View().Data
		b.keeper.monitor.RecordStopped()
		if err := b.keeper.reconciler.promote(t.Context(), reconcile.Input{Data: data}, reconcile.Promote{DB: data.DBs["db1"]}); err != nil {
			t.Errorf("promote = %v, want another decision", err)
		}
		if got := b.pg.took(); slices.Contains(got, "promote") {
			t.Errorf("the instance was told %q", got)
		}
	})
}

// A promotion that was given up may still take place, also while the instance is stopped.
func TestDataThatMayStillBePromotedHasNoEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		o := b.keeper.monitor
		b.pg.set(func() {
			b.pg.sample.AtEnd, b.pg.sample.ReceiverUp, b.pg.sample.FileParameters = true, false, map[string]string{"primary_conninfo": ""}
		})
		for told, want := range map[uint64]bool{0: true, 2: true, 3: false} { // it is on timeline 2
			o.ExpectTimeline(told)
			if r, err := o.Refresh(t.Context()); err != nil || r.WALEnd.Exact != want {
				t.Errorf("told to create timeline %d: the end is known: %t, %v, want %t", told, r.WALEnd.Exact, err, want)
			}
		}
	})
}

// createCopy writes cluster data in which db1 is to be a copy of db2, the master.
func (b *bench) createCopy() {
	b.t.Helper()
	spec := &cluster.DBSpec{InitMode: cluster.InitResync, Role: cluster.RoleStandby, FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}}
	b.create(spec, func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Master = "db2"
		cd.DBs["db2"] = &cluster.DB{UID: "db2", Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster},
			Status: cluster.DBStatus{ListenAddress: "host2", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100}}
	})
}

// copying starts a keeper that copies the data of db2 for as long as pg.block is
// set.
func copying(t *testing.T, h *health.Health) *bench {
	b := newBench(t)
	b.health, b.pg.block = h, true
	b.createCopy()
	b.start()
	return b
}

func TestACopyThatIsNoLongerWantedIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := copying(t, nil)
		defer b.stop()
		settle(30 * time.Second)
		first := b.info().InfoUID
		settle(6 * time.Second)
		if b.info().InfoUID == first {
			t.Error("no heartbeat while a copy is made")
		}
		b.pg.set(func() { b.pg.block = false })
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.ListenAddress = "host9" })
		settle(time.Second)
		b.wantCalls("another address", "basebackup host9", "start")
	})
}

func (b *bench) save(name, text string) {
	b.t.Helper()
	if err := b.files.Save(name, []byte(text)); err != nil {
		b.t.Fatal(err)
	}
}

func TestACompleteCopyIsNotMadeAgainAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		b.stop()
		b.pg.took()
		// As if the keeper had been killed just before it recorded the copy.
		b.save("dbstate", `{"UID":"db1","Generation":0,"Initializing":true,"InitPGParameters":null}`)
		b.save("rejoinstate", string(store.Encode(state.Rejoin{BackupID: b.pg.look.BackupID})))
		b.edit(func(cd *cluster.ClusterData) {
			cd.Keepers["keeper1"].Status.BootUUID = "boot2"
			cd.DBs["db1"].Spec.InitMode = cluster.InitResync
		})
		b.start()
		defer b.stop()
		settle(time.Second)
		b.wantCalls("after the crash", "start")
	})
}

// Another master was elected before the keeper was back, whose timeline has the number of the
// copy's, but isn't the same.
func TestACompleteCopyIsOfTheMasterThatItWasMadeOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		b.stop()
		b.pg.took()
		b.save("dbstate", `{"UID":"db1","Generation":0,"Initializing":true,"InitPGParameters":null}`)
		b.save("rejoinstate", string(store.Encode(state.Rejoin{BackupID: b.pg.look.BackupID, BackupSource: "db2"})))
		b.save("followedstate", `{"db":""}`)
		if _, err := b.client.Commit(t.Context(), nil, []store.Op{{Key: b.client.ExtKey("timelines/cluster1/2"), Value: []byte(`{"db2":"","db3":"db0"}`)}}); err != nil {
			t.Fatal(err)
		}
		b.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.Status.Master, cd.Keepers["keeper1"].Status.BootUUID = "db3", "boot2"
			cd.DBs["db3"] = &cluster.DB{UID: "db3", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
				Status: cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100}}
			cd.DBs["db1"].Spec.InitMode = cluster.InitResync
			cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
		})
		b.start()
		defer b.stop()
		settle(3 * time.Second)
		if got := b.pg.config.Recovery.PrimaryConninfo; got != "" {
			t.Errorf("the copy of db2's data follows %q", got)
		}
		if s := b.info().PostgresState; !s.Forked {
			t.Errorf("reported %+v, not that it needs another copy", s)
		}
	})
}

// returned is an old master that comes back after db2 was elected, with a new
// db to be copied.
func returned(t *testing.T, parked bool, edit func(*bench, *cluster.ClusterData), creators string) *bench {
	b := running(t, nil)
	b.crash()
	b.pg.kill()
	b.pg.took()
	b.edit(func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Master = "db2"
		cd.Keepers["keeper1"].Status.BootUUID = "boot2"
		cd.DBs["db2"] = &cluster.DB{UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster},
			Status: cluster.DBStatus{ListenAddress: "host2", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100}}
	})
	if _, err := b.client.Commit(context.Background(), nil, []store.Op{{Key: b.client.ExtKey("timelines/cluster1/2"), Value: []byte(creators)}}); err != nil {
		t.Fatal(err)
	}
	if parked {
		b.start()
		settle(time.Second)
		b.wantCalls("replaced", "start")
		if s := b.info().PostgresState; !s.Healthy || s.Primary || s.XLogPos != 20 {
			t.Errorf("parked, it reported %+v", s)
		}
	}
	b.edit(func(cd *cluster.ClusterData) {
		defer edit(b, cd)
		delete(cd.DBs, "db1")
		cd.DBs["db4"] = &cluster.DB{UID: "db4", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper1", InitMode: cluster.InitResync, Role: cluster.RoleStandby,
			FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}}}
	})
	if !parked {
		b.start()
	}
	return b
}

// Another db may have created a timeline of the same number as the one that an old master was
// promoted to. But a master receives no WAL, so its data is on its own.
func TestAnOldMasterIsOnTheTimelineThatItCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := returned(t, false, func(b *bench, cd *cluster.ClusterData) {
			fork := []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 20}}
			b.pg.set(func() { b.pg.history = fork })
			cd.DBs["db2"].Status.TimelinesHistory = fork
			b.save("promotionstate", `{"db":"db1","created":1}`)
		}, `{"db2":"db1","db0":""}`)
		defer b.stop()
		settle(time.Minute)
		b.wantCalls("it follows", "start", "stop fast", "start")
	})
}

func TestHowAnOldMasterRejoins(t *testing.T) {
	const running, end, follow, backup, drop = "stop fast", "start,stop fast", "start", "basebackup host2", "dropaside"
	for _, tt := range []struct {
		name     string
		parked   bool
		fork     wal.LSN
		creators string
		unfit    bool
		fails    string
		rewind   bool
		want     string
	}{
		{"its end was seen and is before the fork: it follows", true, 20, `{"db2":""}`, false, "", false, running + "," + follow},
		{"its end is found out and is before the fork: it follows", false, 20, `{"db2":""}`, false, "", false, end + "," + follow},
		{"two may have made the next timeline, but it ends before that: it follows", true, 20, `{"db2":"","db1":""}`, false, "", false, running + "," + follow},
		{"it doesn't stream: a copy, and what it held is in the cluster", true, 20, `{"db2":""}`, true, "", false, running + ",start," + running + "," + backup + ",start," + drop},
		{"its end is past the fork: a copy, and what it held is kept", true, 19, `{"db2":""}`, false, "", false, running + "," + backup + ",start"},
		{"its end is past the fork: a rewind", true, 19, `{"db2":""}`, false, "", true, running + ",prepare,rewind,start"},
		{"after a crash it is recovered before a rewind", false, 19, `{"db2":""}`, false, "", true, end + ",prepare,rewind,start"},
		{"a failed rewind ends in a copy", true, 19, `{"db2":""}`, false, "rewind", true, running + ",prepare," + backup + ",start"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := returned(t, tt.parked, func(b *bench, cd *cluster.ClusterData) {
					b.pg.set(func() {
						b.pg.history, b.pg.unfit = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: tt.fork}}, tt.unfit
						if tt.fails != "" {
							b.pg.fails[tt.fails] = errors.New("broken")
						}
					})
					cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: tt.fork}}
					if db := cd.DBs["db4"]; db != nil {
						db.Spec.UsePgrewind = tt.rewind
					}
				}, tt.creators)
				defer b.stop()
				settle(2 * time.Minute)
				calls := b.pg.took()
				if got := strings.Join(calls, ","); got != tt.want {
					t.Errorf("calls %s, want %s", got, tt.want)
				}
				copied, dropped := slices.Contains(calls, backup), slices.Contains(calls, drop)
				want := string(event.StandbyKeptData) + ": it follows keeper2"
				if copied {
					want = string(event.StandbyCopied) + ": of keeper2, 0.0 MB in 0s"
				} else if slices.Contains(calls, "rewind") {
					want = string(event.StandbyRewound) + ": it follows keeper2. That took 0s"
				}
				if !slices.Contains(b.events(), want) {
					t.Errorf("published for the history are %q, want %q", b.events(), want)
				}
				var kept int
				b.pg.set(func() { kept = len(b.pg.asides) })
				if (kept == 1) != (copied && !dropped) {
					t.Errorf("%d data directories are set aside", kept)
				}
				var st state.DB
				if err := json.Unmarshal(b.files.m["dbstate"], &st); err != nil || st.UID != "db4" || st.Initializing {
					t.Errorf("dbstate %+v, %v", st, err)
				}
			})
		})
	}
}

// A keeper that was killed between recording whose data a copy is and forgetting the copy
// doesn't take that data for a fresh copy when it has been a master's since.
func TestACopyOfBeforeIsNotTakenForTheNextDBs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := returned(t, false, func(b *bench, cd *cluster.ClusterData) {
			b.pg.set(func() { b.pg.look.BackupID = "boot0-1" })
			b.save("rejoinstate", string(store.Encode(state.Rejoin{DB: "db1", BackupID: "boot0-1", Forced: true})))
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			if db := cd.DBs["db4"]; db != nil {
				db.Spec.UsePgrewind = true
			}
		}, `{"db2":""}`)
		defer b.stop()
		settle(time.Minute)
		b.wantCalls("past the fork", "start", "stop fast", "prepare", "rewind", "start")
	})
}

// A copy without room is refused where everybody sees it, and made once there
// is some.
func TestACopyWithoutRoomIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := returned(t, true, func(b *bench, cd *cluster.ClusterData) {
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			b.pg.set(func() { b.pg.free = 9 })
		}, `{"db2":""}`)
		defer b.stop()
		settle(20 * time.Second)
		b.wantCalls("no room", "stop fast")
		if got := b.info().Refuses; got == nil || !strings.Contains(got.Text, "--resync-without-aside") {
			t.Errorf("published that it refuses: %q", got)
		}
		b.pg.set(func() { b.pg.free = 10 })
		settle(20 * time.Second)
		b.wantCalls("room", "basebackup host2", "start")
		if got := b.info().Refuses; got != nil {
			t.Errorf("published that it refuses: %q", got)
		}
	})
}

// Data that can't be read doesn't keep the copy out that is to take its place.
func TestDamagedDataIsReplacedByACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := returned(t, false, func(b *bench, cd *cluster.ClusterData) {
			b.pg.set(func() { b.pg.look = postgresql.DataDirStatus{Damaged: "pg_control: damaged"} })
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
		}, `{"db2":""}`)
		defer b.stop()
		settle(10 * time.Second)
		b.wantCalls("damaged", "basebackup host2", "start")
	})
}

// A source that is away when the old master returns doesn't cost a copy.
func TestARewindWaitsForItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := returned(t, false, func(b *bench, cd *cluster.ClusterData) {
			b.pg.set(func() { b.pg.fails["prepare"] = errors.New("connection refused") })
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			if db := cd.DBs["db4"]; db != nil {
				db.Spec.UsePgrewind = true
			}
		}, `{"db2":""}`)
		settle(10 * time.Second)
		b.wantCalls("source away", "start", "stop fast")
		b.crash()
		b.pg.set(func() { delete(b.pg.fails, "prepare") })
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot3" })
		b.start()
		defer b.stop()
		settle(10 * time.Second)
		b.wantCalls("source back, keeper restarted", "start", "stop fast", "prepare", "rewind", "start")
	})
}

func TestASilentInstanceIsNotReportedAsFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		settle(time.Second)
		b.pg.set(func() { b.pg.silent = true })
		settle(6 * time.Second)
		if s := b.info().PostgresState; s.Healthy || s.XLogPos != 0 || s.UID != "db1" || s.SynchronousStandbys != nil {
			t.Errorf("reported %+v", s)
		}
		b.pg.set(func() { b.pg.silent = false })
		settle(time.Second)
		if s := b.info().PostgresState; !s.Healthy {
			t.Errorf("reported %+v", s)
		}
	})
}

// A start beside a postmaster that its parent has not reaped would fail. It is
// no failed start, for a while.
func TestAStartWaitsForTheEndOfThePostmasterToBeNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		settle(time.Second)
		b.pg.took()
		linger := func(pid int) {
			b.pg.set(func() { b.pg.look.ZombiePID = pid })
			b.pg.kill()
		}
		linger(17)
		settle(reconcile.ZombieTimeout - time.Second)
		b.wantCalls("not reaped")
		if s := b.info().PostgresState; s.Healthy || s.StartFailures != 0 {
			t.Errorf("reported %+v", s)
		}
		b.pg.set(func() { b.pg.look.ZombiePID = 0 })
		settle(time.Second)
		b.wantCalls("reaped", "start", "reload")

		linger(18)
		settle(reconcile.ZombieTimeout - time.Second)
		b.wantCalls("another is not reaped")
		settle(2 * time.Second)
		b.wantCalls("its parent never looks", "start", "reload")
	})
}

func TestAKeeperKilledBeforeUsersCameInLetsNobodyIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		b.goSynchronous()
		settle(time.Second)
		b.wantCalls("synchronous", "reload", "checkpoint", "checkpoint", "wake standbys")
		b.pg.kill()
		settle(time.Second)
		b.wantCalls("started again", "start")
		b.crash()
		b.start()
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		settle(5 * time.Second)
		for _, l := range b.pg.config.HBA {
			if strings.HasPrefix(l, "host all all ") {
				t.Errorf("users are let in by %q", l)
			}
		}
		b.pg.stream(20, "db2")
		settle(time.Second)
		if !slices.ContainsFunc(b.pg.config.HBA, func(l string) bool { return strings.HasPrefix(l, "host all all ") }) {
			t.Errorf("nobody is let in: %q", b.pg.config.HBA)
		}

		// Who came in stays in, although the standby has gone by the time of the next one.
		b.pg.stream(20)
		b.crash()
		b.start()
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot3" })
		settle(5 * time.Second)
		if !slices.ContainsFunc(b.pg.config.HBA, func(l string) bool { return strings.HasPrefix(l, "host all all ") }) {
			t.Errorf("nobody is let in after another keeper's start: %q", b.pg.config.HBA)
		}
	})
}

// A list that was asked for is not in force yet (doc/protocol.md K6).
func TestTheCheckpointComesAfterTheListIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		b.pg.set(func() { b.pg.stale = 3 })
		b.goSynchronous()
		settle(time.Second)
		b.wantCalls("synchronous", "reload", "checkpoint", "checkpoint", "wake standbys")
	})
}

func TestARestartIsAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var downtime, unannounced atomic.Bool
		b := newBench(t)
		b.hook = func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.After && strings.Contains(r.Key, "keepers/info") {
				var i cluster.KeeperInfo
				err := json.Unmarshal(r.Ops[0].Value, &i)
				if err == nil && i.Downtime != "" {
					downtime.Store(true)
				}
				b.pg.set(func() {
					if err == nil && i.Downtime == "" && downtime.Load() && !b.pg.look.Running {
						unannounced.Store(true)
					}
				})
			}
			return nil
		}
		on := true
		b.create(master(), func(cd *cluster.ClusterData) { cd.Cluster.Spec.AutomaticPgRestart = &on })
		b.start()
		defer b.stop()
		settle(3 * time.Second)
		b.pg.took()
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
		b.pg.set(func() { b.pg.sample.PendingRestart = true })
		b.pg.set(func() { b.pg.sticky = true })
		settle(20 * time.Second)
		if !downtime.Load() {
			t.Error("no downtime published")
		}
		if unannounced.Load() {
			t.Error("a report while postgres is down doesn't say that this is meant")
		}
		if i := b.info(); i.Downtime != "" {
			t.Errorf("once it runs again the report speaks of a downtime, %q", i.Downtime)
		}
		b.wantCalls("pending restart", "checkpoint", "stop fast", "start", "reload")
	})
}

func TestTheLastPublicationSaysThatTheKeeperStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		b.stop()
		if !b.info().Stopping || b.pg.look.Running {
			t.Errorf("published %+v, running %t", b.info(), b.pg.look.Running)
		}
	})
}

func TestNewRefusesAnotherUID(t *testing.T) {
	files := newFiles()
	o := Options{Store: store.NewClient(memory.New().Client("k", nil), "p", "c"),
		Postmaster: newFake(), Client: newFake(), DataDirectory: newFake(),
		Files: files, Clock: func() mono.Time { return 0 },
		NewUID: func() string { return "0a0b0c0d" }, BootUUID: "b", Log: zap.NewNop(), StoreTimeout: time.Second}
	if _, err := New(o); err != nil {
		t.Fatal(err)
	}
	if b, _ := files.Load("keeperstate"); string(b) != `{"UID":"0a0b0c0d","ClusterUID":""}` {
		t.Errorf("keeperstate is %s", b)
	}
	for uid, want := range map[string]string{"": "", "0a0b0c0d": "", "other": `saved uid "0a0b0c0d" differs from configuration uid: "other"`, "No": `keeper uid "No" not valid`} {
		o.UID = uid
		_, err := New(o)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("New with uid %q: %v, want %q", uid, err, want)
		}
	}
	if err := files.Save("dbstate", []byte("{")); err != nil {
		t.Fatal(err)
	}
	o.UID = ""
	if _, err := New(o); err == nil || !strings.Contains(err.Error(), "dbstate") {
		t.Errorf("New with a corrupt dbstate: %v", err)
	}
}

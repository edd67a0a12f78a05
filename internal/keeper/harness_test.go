package keeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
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
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// put writes a key of the cluster, as another process would.
func (h *harness) put(key, value string) {
	h.t.Helper()
	if _, err := h.client.Raw().Commit(h.t.Context(), nil, []kv.Op{{Key: key, Value: []byte(value)}}); err != nil {
		h.t.Fatal(err)
	}
}

// harness runs one keeper with a fake instance and an in-memory store, on virtual time. The test acts as the sentinel.
type harness struct {
	t      *testing.T
	server *memory.Server
	client *store.Client
	pg     *fake
	keeper *Keeper // the process that was started last
	files  *memFiles
	logs   *zaplog.ObservedLogs
	hook   atomic.Value // memory.Hook
	boots  int
	gauges *prometheus.Registry
	onStop bool // --switchover-on-stop
	// replicationPassword is the content of that role's password file, once it has changed.
	replicationPassword snapshot.Latest[string]
	// checkup is Options.Checkup.
	checkup func(context.Context, bool) (cluster.Checkup, error)
	// lastRecord is Options.LastRecord.
	lastRecord func(context.Context, wal.LSN) (uint64, wal.LSN, error)
	// disks is Options.Disks.
	disks  func(func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error)
	health *health.Health
	dials  error // the result of dialing another instance; nil accepts the connection
	dialed int   // how often that was tried
	end    context.CancelFunc
	done   chan error
}

func newHarness(t *testing.T) *harness {
	h := &harness{t: t, server: memory.New(), pg: newFake(), files: newFiles(), dials: errors.New("no network here")}
	h.client = store.NewClient(h.server.Client("test", nil), "stolon/cluster", "c")
	return h
}

// start starts a keeper process.
func (h *harness) start() {
	h.t.Helper()
	core, logs := zaplog.New(zap.DebugLevel)
	h.logs = logs
	h.boots++
	h.gauges = prometheus.NewRegistry()
	var uids atomic.Int32
	began := time.Now()
	k, err := New(Options{
		UID:     "keeper1",
		DataDir: "/data", ListenAddress: "host1", Port: "5432",
		AdvertiseAddress: "host1", AdvertisePort: "5432",
		Superuser:   postgresql.Login{User: "postgres", Password: passwordPrefix + "1", Method: postgresql.MD5},
		Replication: postgresql.Login{User: "repl", Password: passwordPrefix + "2", Method: postgresql.MD5},
		Passwords: func() (string, string, error) {
			return passwordPrefix + "1", cmp.Or(h.replicationPassword.Get(), passwordPrefix+"2"), nil
		},
		CanBeMaster: true, CanBeSynchronousReplica: true,
		Store: store.NewClient(h.server.Client("keeper1", func(ctx context.Context, r memory.Request) error {
			if hook, _ := h.hook.Load().(memory.Hook); hook != nil {
				return hook(ctx, r)
			}
			return nil
		}), "stolon/cluster", "c"),
		Postmaster: fakePostmaster{h.pg}, Client: fakeClient{h.pg}, DataDirectory: fakeDataDir{h.pg},
		DataReader: fakeDataDir{h.pg}, Upgrader: fakeUpgrader{pg: h.pg},
		Files: h.files, Clock: func() mono.Time { return mono.Time(time.Since(began) + time.Hour) },
		NewUID:   func() string { return fmt.Sprintf("%04d%04d", h.boots, uids.Add(1)) },
		Dial:     h.dial,
		BootUUID: fmt.Sprintf("boot%d", h.boots), Log: zap.New(core), Metrics: h.gauges, StoreTimeout: 5 * time.Second,
		SwitchoverOnStop: h.onStop, Checkup: h.checkup, LastRecord: h.lastRecord, Disks: h.disks, Health: h.health,
	})
	if err != nil {
		h.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	h.keeper = k
	h.end = cancel
	h.done = make(chan error, 1)
	go func() { h.done <- k.Run(ctx) }()
}

// setHook intercepts the keeper's requests to the store; nil ends that.
func (h *harness) setHook(hook memory.Hook) { h.hook.Store(hook) }

// dial connects the keeper to another instance, which sends nothing.
func (h *harness) dial(context.Context, string) (net.Conn, error) {
	var err error
	h.pg.set(func() {
		err = h.dials
		h.dialed++
	})
	if err != nil {
		return nil, err
	}
	here, _ := net.Pipe()
	return here, nil
}

func (h *harness) stop() {
	h.t.Helper()
	h.end()
	if err := <-h.done; err != nil {
		h.t.Error(err)
	}
	h.wantNoSecret()
}

// passwordPrefix is how the keeper's passwords begin.
const passwordPrefix = "secret-"

// wantNoSecret checks that no password is in the store or in the log.
func (h *harness) wantNoSecret() {
	h.t.Helper()
	snap, err := h.client.Raw().List(context.Background(), h.client.Raw().Base())
	if err != nil {
		h.t.Fatal(err)
	}
	for _, pair := range snap.Pairs {
		if strings.Contains(string(pair.Value), passwordPrefix) {
			h.t.Errorf("%s has a password: %s", pair.Key, pair.Value)
		}
	}
	for _, e := range h.logs.All() {
		if line := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(line, passwordPrefix) {
			h.t.Errorf("the log has a password: %s", line)
		}
	}
}

// crash ends the keeper process and leaves the instance running.
func (h *harness) crash() {
	h.pg.set(func() {
		h.pg.fails["stop fast"] = errors.New("crashed")
		h.pg.fails["stop immediate"] = errors.New("crashed")
	})
	h.end()
	<-h.done
	h.pg.set(func() { h.pg.fails = map[string]error{} })
}

// edit changes the cluster data.
func (h *harness) edit(f func(cd *cluster.ClusterData)) {
	h.t.Helper()
	if err := h.client.Update(context.Background(), func(cd *cluster.ClusterData) error {
		f(cd)
		clustertest.Complete(cd)
		return nil
	}); err != nil {
		h.t.Fatal(err)
	}
}

// create writes cluster data with db1 on keeper1 and returns once it is stored.
func (h *harness) create(db1 *cluster.DBSpec, edit func(*cluster.ClusterData)) {
	h.t.Helper()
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
	if _, err := h.client.PutClusterData(context.Background(), clustertest.Complete(cd), 0); err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) info() cluster.KeeperInfo {
	h.t.Helper()
	pair, err := h.client.Raw().Get(context.Background(), h.client.Raw().KeeperKey("keeper1"))
	if err != nil || pair == nil {
		h.t.Fatalf("keeper info: %v, %v", pair, err)
	}
	var i cluster.KeeperInfo
	if err := json.Unmarshal(pair.Value, &i); err != nil {
		h.t.Fatal(err)
	}
	return i
}

func (h *harness) file(name string) string {
	data, _ := h.files.Load(name)
	return string(data)
}

func (h *harness) wantCalls(what string, want ...string) {
	h.t.Helper()
	if got := h.pg.takeCalls(); !slices.Equal(got, want) {
		h.t.Errorf("%s: calls =\n%q, want\n%q", what, got, want)
	}
}

func master() *cluster.DBSpec {
	return &cluster.DBSpec{InitMode: cluster.InitNew, Role: cluster.RoleMaster, Followers: []string{}}
}

// running starts a keeper whose db1 is a running primary.
func running(t *testing.T, edit func(*cluster.ClusterData)) *harness {
	h := newHarness(t)
	h.create(master(), edit)
	h.start()
	synctest.Sleep(3 * time.Second)
	h.pg.takeCalls()
	h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
	return h
}

// joiningStandby starts a keeper whose db1 is to become a standby of db2.
func joiningStandby(t *testing.T, synchronous bool) *harness {
	h := newHarness(t)
	spec := &cluster.DBSpec{InitMode: cluster.InitResync, Role: cluster.RoleStandby, Followers: []string{},
		FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}}
	h.create(spec, func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Master = "db2"
		cd.Cluster.Spec.SynchronousReplication = &synchronous
		cd.DBs["db2"] = &cluster.DB{
			UID:        "db2",
			Generation: 1,
			Spec:       &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster},
			Status:     cluster.DBStatus{ListenAddress: "host2", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100},
		}
	})
	h.start()
	return h
}

// runningStandby starts a keeper whose db1 is a standby of db2.
func runningStandby(t *testing.T, synchronous bool) *harness {
	h := joiningStandby(t, synchronous)
	synctest.Sleep(3 * time.Second)
	h.wantCalls("resync", "basebackup host2", "start")
	h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
	synctest.Sleep(time.Second)
	return h
}

// elect makes db1 the master, with db3 as its synchronous standby.
func (h *harness) elect() {
	h.t.Helper()
	h.edit(electDB1)
}

func electDB1(cd *cluster.ClusterData) {
	cd.Cluster.Status.Master = "db1"
	db := cd.DBs["db1"]
	db.Generation = 2
	db.Spec.Role = cluster.RoleMaster
	db.Spec.FollowConfig = nil
	db.Spec.Followers = []string{"db3"}
	db.Spec.SynchronousReplication, db.Spec.SynchronousStandbys = true, []string{"db3"}
}

func (h *harness) save(name, text string) {
	h.t.Helper()
	if err := h.files.Save(name, []byte(text)); err != nil {
		h.t.Fatal(err)
	}
}

// problemTexts returns the texts of the problems, one per line.
func problemTexts(problems []event.Problem) string {
	var texts []string
	for _, p := range problems {
		texts = append(texts, p.Text)
	}
	return strings.Join(texts, "\n")
}

func problemCodes(problems []event.Problem) []event.Code {
	var codes []event.Code
	for _, p := range problems {
		codes = append(codes, p.Code)
	}
	return codes
}

// saved returns the state in the keeper's files.
func (h *harness) saved() state.State {
	h.t.Helper()
	return mustOpen(h.t, h.files).State()
}

// editSaved changes the state in the files of a keeper that is not running.
func (h *harness) editSaved(edit func(*state.State)) {
	h.t.Helper()
	if err := mustOpen(h.t, h.files).Update(edit); err != nil {
		h.t.Fatal(err)
	}
}

func mustOpen(t *testing.T, files statefile.Files) *statefile.Store {
	t.Helper()
	stored, err := statefile.Open(files)
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

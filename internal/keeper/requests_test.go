package keeper

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func (b *bench) pause() {
	b.t.Helper()
	may := func(*store.State) error { return nil }
	if err := b.client.Pause(context.Background(), cluster.Pause{ID: "p1", ClusterUID: "cluster1"}, may, cluster.HistoryEntry{}); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) resume() {
	b.t.Helper()
	if p, err := b.client.Resume(context.Background(), cluster.HistoryEntry{}); err != nil || p == nil {
		b.t.Fatalf("resumed %+v: %v", p, err)
	}
}

func TestAPausedKeeperStartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(time.Second)
		b.pause()
		settle(time.Second)
		if i := b.info(); i.Paused != "p1" || i.Activity != "" {
			t.Errorf("reported %+v", i)
		}
		b.pg.took()
		b.pg.kill()
		settle(time.Minute)
		b.wantCalls("down while the cluster is paused")
		if i := b.info(); i.Activity != "the cluster is paused; PostgreSQL is down, and would be started otherwise" {
			t.Errorf("the keeper says %q", i.Activity)
		}
		b.resume()
		settle(100 * time.Millisecond)
		b.wantCalls("after the end of the pause", "start", "reload")
		if i := b.info(); i.Paused != "" {
			t.Errorf("the keeper still heeds the pause %q", i.Paused)
		}
	})
}

// It was told to stop its instance, and has nothing to start again.
func TestAKeeperWithoutADBHeedsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.KeeperUID = "keeper2" })
		settle(time.Minute)
		b.wantCalls("the db is another keeper's", "stop fast")
		b.pause()
		settle(time.Minute)
		if i := b.info(); i.Paused != "p1" {
			t.Errorf("reported %+v", i)
		}
	})
}

// Starts that failed before the pause, and data that can't be read during it, say nothing of
// the start after it: the sentinel would replace a master that was repaired at once.
func TestAPauseEndsTheCountOfFailedStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		b.pg.set(func() { b.pg.fails["start"] = errors.New("disk full") })
		b.pg.kill()
		settle(time.Minute)
		if n := b.info().PostgresState.StartFailures; n < cluster.MaxStartFailures {
			t.Fatalf("%d failed starts reported", n)
		}
		b.pause()
		settle(time.Minute)
		if n := b.info().PostgresState.StartFailures; n != 0 {
			t.Errorf("%d failed starts reported while paused", n)
		}
		b.pg.set(func() { b.pg.look.Damaged = "no disk" })
		settle(time.Minute)
		if n := b.info().PostgresState.StartFailures; n != 0 {
			t.Errorf("%d failed starts reported while paused and the disk is away", n)
		}
	})
}

// Configuration and slots go on: commits would wait for a standby that is dead otherwise.
func TestAPausedKeeperFollowsTheConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		b.pause()
		settle(time.Second)
		b.pg.took()
		b.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.PGParameters, cd.DBs["db1"].Generation = map[string]string{"work_mem": "8MB"}, 2
		})
		settle(time.Second)
		b.wantCalls("another parameter", "reload")
		if g := b.info().PostgresState.Generation; g != 2 {
			t.Errorf("generation %d is applied, want 2", g)
		}
	})
}

// PostgreSQL outlives a keeper that is stopped while the cluster is paused, and the next
// one adopts it.
func TestPostgreSQLOutlivesAPausedKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		b.pause()
		settle(time.Second)
		b.pg.took()
		b.stop()
		b.wantCalls("the keeper is stopped")
		if !b.info().Stopping {
			t.Error("the keeper has not said that it stops")
		}
		b.start()
		settle(5 * time.Second)
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		settle(time.Second)
		b.wantCalls("the next keeper", "reload")
		b.resume()
		settle(time.Second)
		b.wantCalls("after the end of the pause")
		b.stop()
		b.wantCalls("stopped after the pause", "stop fast")
	})
}

// The same holds if the pause begins when the keeper was told to stop already.
func TestPostgreSQLOutlivesAKeeperThatIsPausedWhileItStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		settle(time.Second)
		b.pg.took()
		var writes atomic.Int32
		b.hook = func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.After && r.Key == b.client.KeeperKey("keeper1") && writes.Add(1) == 1 {
				b.pause()
			}
			return nil
		}
		b.stop()
		b.wantCalls("the keeper is stopped")
	})
}

// A keeper that is started while the cluster is paused knows it before it does anything,
// also when its watch is late.
func TestANewKeeperKnowsOfThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		b.stop()
		b.pause()
		b.pg.took()
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		b.start()
		settle(time.Minute)
		b.wantCalls("started while the cluster is paused")
		b.resume()
		settle(time.Second)
		b.wantCalls("after the end of the pause", "start", "reload")
		b.stop()
	})
}

// The pause of a cluster that was made again since is void.
func TestAnotherClustersPauseIsVoid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		if _, err := b.client.Commit(t.Context(), nil, []store.Op{{Key: b.client.ExtKey(cluster.ExtPause), Value: store.Encode(cluster.Pause{ID: "p1", ClusterUID: "old"})}}); err != nil {
			t.Fatal(err)
		}
		settle(time.Second)
		b.pg.took()
		b.pg.kill()
		settle(time.Second)
		b.wantCalls("another cluster is paused", "start", "reload")
	})
}

// operationOn returns an operation on a DB of the test's cluster.
func operationOn(kind cluster.OperationKind, id, db string) cluster.Operation {
	return cluster.Operation{ID: id, Kind: kind, Target: cluster.OperationTarget{ClusterUID: "cluster1", DBUID: db}}
}

// submit submits the operation as stolonctl would.
func (b *bench) submit(op cluster.Operation) (withdraw func() error) {
	b.t.Helper()
	submission, err := b.client.Submit(b.t.Context(), op)
	if err != nil {
		b.t.Fatal(err)
	}
	return submission.Withdraw
}

func TestAKeeperRestartsOnceWhenAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(time.Second)
		b.pg.took()
		ask := func(db string) (withdraw func() error) {
			withdraw = b.submit(operationOn(cluster.OpRestart, "r-"+db, db))
			settle(time.Second)
			return withdraw
		}
		withdraw := ask("db9")
		b.wantCalls("another db is asked for")
		second := operationOn(cluster.OpRestart, "second", "db1")
		if _, err := b.client.Submit(t.Context(), second); !errors.Is(err, store.ErrInProgress) {
			t.Errorf("a second request: %v", err)
		}
		_ = withdraw()
		withdraw = ask("db1")
		b.wantCalls("asked for", "checkpoint", "stop fast", "start", "reload")
		if i := b.info(); i.Results[cluster.OpRestart].ID != "r-db1" || i.Downtime != "" || !i.PostgresState.Healthy {
			t.Errorf("reported %+v", i)
		}
		settle(time.Minute)
		b.wantCalls("the request is still there")
		_ = withdraw()
	})
}

func TestAKeeperReloadsOnceWhenAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(time.Second)
		b.pg.took()
		for _, tt := range []struct {
			db   string
			want []string
		}{{"db9", nil}, {"db1", []string{"reload"}}} {
			withdraw := b.submit(operationOn(cluster.OpReload, "r-"+tt.db, tt.db))
			settle(time.Minute)
			b.wantCalls(tt.db+" is asked for", tt.want...)
			if i := b.info(); (i.Results[cluster.OpReload].ID == "r-db1") != (tt.db == "db1") {
				t.Errorf("reported %+v", i)
			}
			_ = withdraw()
		}
	})
}

// askCrash asks for a crash by the keeper process of that boot UUID, where a sentinel runs.
func (b *bench) askCrash(boot string) (withdraw func() error) {
	b.t.Helper()
	if _, err := b.client.Commit(b.t.Context(), nil, []store.Op{{Key: b.client.SentinelKey("s"), Value: store.Encode(cluster.SentinelInfo{InfoUID: "i"})}}); err != nil {
		b.t.Fatal(err)
	}
	op := operationOn(cluster.OpCrash, "r", "db1")
	op.Target.BootUUID = boot
	withdraw = b.submit(op)
	return withdraw
}

// A drill crashes the process that is meant, once. The instance stays down until another DB is
// the master, but not for longer than a failover takes, nor without the command that wants it.
func TestADrillKeepsTheMasterDownForAnother(t *testing.T) {
	killed := []string{"stop immediate"}
	for _, tt := range []struct {
		name, boot string
		then       func(b *bench, withdraw func() error)
		wait       time.Duration
		before     []string // what the instance was told before that
		after      []string
	}{
		{name: "another process is meant", boot: "boot9"},
		{name: "another db is elected", boot: "boot1", before: killed, after: []string{"start"}, wait: time.Second, then: func(b *bench, _ func() error) {
			b.edit(func(cd *cluster.ClusterData) {
				cd.DBs["db2"] = &cluster.DB{UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster}}
				cd.Cluster.Status.Master = "db2"
			})
		}},
		{name: "no db can be elected", boot: "boot1", before: killed, after: []string{"start", "reload"}, wait: time.Minute},
		{name: "the command ends", boot: "boot1", before: killed, after: []string{"start", "reload"}, wait: time.Second, then: func(_ *bench, withdraw func() error) { _ = withdraw() }},
		{name: "a pause begins", boot: "boot1", before: killed, after: []string{"start", "reload"}, wait: time.Second, then: func(b *bench, _ func() error) { b.pause() }},
		{name: "the keeper is started again", boot: "boot1", before: killed, after: []string{"start", "reload"}, wait: time.Second, then: func(b *bench, _ func() error) {
			b.stop()
			b.start()
			b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := running(t, nil)
				defer func() { b.stop() }()
				settle(time.Second)
				b.pg.took()
				withdraw := b.askCrash(tt.boot)
				defer func() { _ = withdraw() }()
				settle(20 * time.Second)
				b.wantCalls("asked for", tt.before...)
				down := len(tt.before) > 0
				if i := b.info(); (i.Results[cluster.OpCrash].ID == "r") != down || i.PostgresState.Killed != down || i.PostgresState.Healthy == down || (i.PostgresState.StartFailures >= cluster.MaxStartFailures) != down {
					t.Errorf("reported %+v, %+v", i, i.PostgresState)
				}
				if tt.then != nil {
					tt.then(b, withdraw)
				}
				settle(tt.wait)
				b.wantCalls("afterwards", tt.after...)
				if i := b.info(); i.PostgresState.Killed || i.PostgresState.StartFailures != 0 {
					t.Errorf("afterwards it reports %+v", i.PostgresState)
				}
			})
		})
	}
}

// A pause that begins just then leaves nothing down that no operator has stopped.
func TestADrillIsFinishedWhenAPauseBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(time.Second)
		b.pg.took()
		var paused atomic.Bool
		b.hook = func(context.Context, memory.Request) error {
			if look, _ := b.pg.Inspect(context.Background()); !look.Running && paused.CompareAndSwap(false, true) {
				b.pause()
			}
			return nil
		}
		withdraw := b.askCrash("boot1")
		settle(time.Minute)
		b.wantCalls("paused after the crash", "stop immediate", "start", "reload")
		_ = withdraw()
	})
}

// Where the cluster could not be told of the downtime nothing is restarted, and the request stands:
// its keeper would report it as done otherwise.
func TestARestartThatCannotBeAnnouncedIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		away.Store(true)
		b := newBench(t)
		b.hook = func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.Before && strings.Contains(r.Key, "keepers/info") && strings.Contains(string(r.Ops[0].Value), `"downtime"`) && away.Load() {
				return errors.New("away")
			}
			return nil
		}
		b.create(master(), nil)
		b.start()
		defer b.stop()
		settle(3 * time.Second)
		b.pg.took()
		withdraw := b.submit(operationOn(cluster.OpRestart, "r", "db1"))
		defer func() { _ = withdraw() }()
		settle(time.Second)
		if i := b.info(); i.Results[cluster.OpRestart].ID != "" {
			t.Errorf("it is reported as restarted after %v", b.pg.took())
		}
		away.Store(false)
		settle(3 * time.Second) // the request ends by itself, as no sentinel runs
		if calls := b.pg.took(); !slices.Contains(calls, "stop fast") || b.info().Results[cluster.OpRestart].ID != "r" {
			t.Errorf("once the store takes it: %v, reported %+v", calls, b.info())
		}
	})
}

// Clients wait for a promotion, and that for the store: the pause and a switchover are read
// together, then the cluster data, and then the new timeline is claimed, by two more calls.
func TestAPromotionWaitsForFewRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, true)
		defer b.stop()
		b.pg.set(func() { b.pg.sample.ReceiverUp = false }) // its master is dead
		settle(10 * time.Second)
		b.pg.took()
		const trip = 100 * time.Millisecond
		b.hook = func(_ context.Context, r memory.Request) error {
			if r.Stage == memory.Before && r.Kind != memory.Event {
				time.Sleep(trip)
			}
			return nil
		}
		b.elect()
		settle(4*trip + trip/2)
		if got := b.pg.took(); !slices.Contains(got, "promote") {
			t.Errorf("after four round trips it has done %q", got)
		}
	})
}

// Data that would fit is copied all the same when an operator asks for that, once; also when
// the db that it was asked for is replaced before it has its copy. The old data goes once the
// copy streams, as the cluster has all of it.
func TestDataIsCopiedAnewWhenAsked(t *testing.T) {
	for _, tt := range []struct {
		name   string
		order  cluster.ForceResync
		breaks bool // the first copy, and then another db takes the place of the one that was to get it
		want   []string
	}{
		{name: "nobody asks", want: []string{"stop fast", "start", "stop fast", "start"}},
		{name: "asked", order: cluster.ForceResync{ClusterUID: "cluster1", DB: "db4"}, want: []string{"stop fast", "start", "stop fast", "basebackup host2", "start", "dropaside"}},
		{name: "asked for another db", order: cluster.ForceResync{ClusterUID: "cluster1", DB: "db1"}, want: []string{"stop fast", "start", "stop fast", "start"}},
		{name: "asked in another cluster", order: cluster.ForceResync{ClusterUID: "cluster0", DB: "db4"}, want: []string{"stop fast", "start", "stop fast", "start"}},
		{name: "the db is replaced", order: cluster.ForceResync{ClusterUID: "cluster1", DB: "db4"}, breaks: true, want: []string{"basebackup host2", "start", "dropaside"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := elected(t, false)
				defer b.stop()
				b.pg.took()
				if _, err := b.client.Commit(t.Context(), nil, []store.Op{{Key: b.client.ExtKey(cluster.ExtForceResync + "db4"), Value: store.Encode(tt.order)}}); err != nil {
					t.Fatal(err)
				}
				b.pg.set(func() { b.pg.block = tt.breaks })
				b.copyAnew()
				if tt.breaks {
					b.pg.took()
					b.pg.set(func() { b.pg.block = false })
					b.edit(func(cd *cluster.ClusterData) {
						db := cd.DBs["db4"]
						delete(cd.DBs, "db4")
						db.UID = "db5"
						cd.DBs["db5"] = db
					})
				}
				settle(time.Minute)
				b.wantCalls(tt.name, tt.want...)
			})
		})
	}
}

// A keeper stops when it is told to, once: another process of it doesn't.
func TestAKeeperStopsWhenItIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		for _, boot := range []string{"boot0", "boot1"} {
			withdraw := b.submit(cluster.Operation{ID: "r", Kind: cluster.OpQuit, Target: cluster.OperationTarget{BootUUID: boot}})
			settle(time.Second)
			if stopped := b.info().Stopping; stopped != (boot == "boot1") {
				t.Errorf("asked to stop as %s, the keeper says %v", boot, stopped)
			}
			_ = withdraw()
		}
		if err := <-b.done; !errors.Is(err, ErrQuitRequested) {
			t.Errorf("it ended with %v", err)
		}
		b.wantCalls("told to stop", "stop fast")
	})
}

// A keeper says what its PostgreSQL would take, for as long as somebody asks, and changes nothing.
func TestAKeeperAsksAboutParameters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		withdraw := b.submit(cluster.Operation{ID: "r", Kind: cluster.OpCheckParameters, Args: cluster.OperationArgs{
			SetParameters:     map[string]string{"wrong": "1", "Fixed": "2", "work_mem": "3"},
			RemovedParameters: []string{"fixed", "jit"},
		}})
		settle(time.Second)
		check := cluster.ParameterCheck{
			Rejected: map[string]string{
				"wrong": `unrecognized configuration parameter "wrong"; it is left out, as if it were not set`,
			},
			NeedsRestart: []string{"Fixed", "fixed"},
		}
		want := cluster.Results{cluster.OpCheckParameters: {ID: "r", State: cluster.OperationSucceeded, Parameters: check}}
		if got := b.info().Results; !reflect.DeepEqual(got, want) {
			t.Errorf("it answers %+v, want %+v", got, want)
		}
		_ = withdraw()
		settle(10 * time.Second)
		if got := b.info().Results; got != nil {
			t.Errorf("nobody asks any more, and it answers %+v", got)
		}
		b.wantCalls("asked about parameters")
		if got := (cluster.Results{cluster.OpCheckParameters: {}}).For(nil); got != nil {
			t.Errorf("asked and withdrawn before PostgreSQL was asked, it answers %+v", got)
		}
	})
}

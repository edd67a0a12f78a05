package sentinel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// stepping returns a sentinel whose steps the test takes itself, and that leads.
func (r *room) stepping(uid string) *Sentinel {
	r.t.Helper()
	n := 0
	s, err := New(Options{
		UID: uid, Store: store.NewClient(r.srv.Client(uid, r.hook), "stolon/cluster", "test"),
		Clock: func() time.Duration { return time.Since(r.start) }, Wall: time.Now,
		NewUID: func() string { n++; return uid + string(rune('a'+n)) }, Pick: func(int) int { return 0 },
		Log: r.log, StoreTimeout: 10 * time.Second,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	s.campaignOrRenew(r.t.Context())
	synctest.Wait()
	s.noteElected()
	if !s.leading || !s.newLeader {
		r.t.Fatalf("leading %t, new leader %t", s.leading, s.newLeader)
	}
	r.t.Cleanup(s.lifelines.Close)
	return s
}

// made writes cluster data of a cluster with the keeper k, and a db of it unless that
// is "".
func (r *room) made(db string) {
	r.t.Helper()
	mode := cluster.InitNew
	cd := cluster.New("c", &cluster.Spec{InitMode: &mode}, time.Now())
	cd.Keepers["k"] = &cluster.Keeper{UID: "k", Status: cluster.KeeperStatus{Healthy: true, LastHealthyTime: time.Now()}}
	if db != "" {
		cd.Cluster.Status.Master = db
		cd.DBs[db] = &cluster.DB{UID: db, Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "k", InitMode: mode, Role: cluster.RoleMaster, Followers: []string{}}}
	}
	if _, err := r.client().PutClusterData(r.t.Context(), cd, 0, nil); err != nil {
		r.t.Fatal(err)
	}
}

// beat is a sign of life of the keeper k.
func (r *room) beat(infoUID string) {
	r.t.Helper()
	info := cluster.KeeperInfo{UID: "k", ClusterUID: "c", InfoUID: infoUID, Features: []cluster.Feature{cluster.FailClosedPromotion}}
	if _, err := r.client().Commit(r.t.Context(), nil, []store.Op{{Key: r.client().KeeperKey("k"), Value: store.Encode(info)}}); err != nil {
		r.t.Fatal(err)
	}
}

// another process writes something.
func (r *room) another() {
	r.t.Helper()
	if _, err := r.client().Commit(r.t.Context(), nil, []store.Op{{Key: r.client().ExtKey("another"), Value: []byte("1")}}); err != nil {
		r.t.Fatal(err)
	}
}

func (s *Sentinel) mustAct(t *testing.T) {
	t.Helper()
	if err := s.readDecideWrite(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// What a read shows was seen when its answer came, and is judged as of the question:
// a slow read is no silence of those that it shows.
func TestASlowReadIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		s := r.stepping("s1")
		r.beat("1")
		s.mustAct(t)
		r.beat("2")
		s.mustAct(t) // it lives
		for range 6 {
			time.Sleep(3200 * time.Millisecond)
			s.campaignOrRenew(t.Context())
			r.another() // or the store would seem to take no writes
			s.mustAct(t)
		}
		slow := 900 * time.Millisecond // or it would be asked again
		r.mu.Lock()
		r.hangs = func(q memory.Request) bool {
			if q.Kind == memory.List && q.Stage == memory.After {
				time.Sleep(slow)
			}
			return false
		}
		r.mu.Unlock()
		s.mustAct(t) // asked 19.2 s after its last word, answered 20.1 s after it
		cd, _, err := r.client().ClusterData(t.Context())
		if err != nil || !cd.Keepers["k"].Status.Healthy {
			t.Errorf("keeper %+v, %v, want it healthy", cd.Keepers["k"].Status, err)
		}
		r.beat("3")
		s.mustAct(t)
		if got, want := s.mem.WriteDue(s.settings()), s.opts.Clock()+s.settings().SleepInterval.Duration*11/10; got != want {
			t.Errorf("a write that an answer shows counts until %s, want %s", got, want)
		}
	})
}

// The death of a master is confirmed long before its silence counts. What was written
// then must not be taken back by the very report that was its last one.
func TestAConfirmedDeathIsRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("db")
		s := r.stepping("s1")
		s.opts.Dial = func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
		if err := r.client().Update(t.Context(), func(cd *cluster.ClusterData) error {
			cd.Cluster.Status.Phase = cluster.Normal
			cd.Keepers["k2"] = &cluster.Keeper{UID: "k2", Status: cluster.KeeperStatus{Healthy: true}}
			cd.DBs["db2"] = &cluster.DB{UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "k2", Role: cluster.RoleStandby, FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db"}}}
			cd.Proxy = &cluster.Proxy{Generation: 1, Spec: cluster.ProxySpec{MasterDBUID: "db", EnabledProxies: []string{"p"}}}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		beat, dead, suspected, applied := 0, false, false, map[string]int64{"db": 1, "db2": 1}
		step := func() *cluster.ClusterData {
			t.Helper()
			beat++
			put := func(key string, info any) {
				if _, err := r.client().Commit(t.Context(), nil, []store.Op{{Key: key, Value: store.Encode(info)}}); err != nil {
					t.Fatal(err)
				}
			}
			suspect := ""
			if suspected {
				suspect = "db"
			}
			keeper := func(uid, db string) {
				st := &cluster.PostgresState{UID: db, Healthy: true, Primary: db == "db", Generation: applied[db], SystemID: "1", TimelineID: 1, XLogPos: 100, ReplayPos: 101}
				put(r.client().KeeperKey(uid), cluster.KeeperInfo{UID: uid, ClusterUID: "c", InfoUID: fmt.Sprint(beat), Suspect: suspect, PostgresState: st,
					Features: []cluster.Feature{cluster.FailClosedPromotion, cluster.Ping, cluster.SwitchoverSupport}})
			}
			if !dead {
				keeper("k", "db")
			}
			keeper("k2", "db2")
			put(r.client().ProxyKey("p"), cluster.ProxyInfo{UID: "p", InfoUID: fmt.Sprint(beat), Generation: 1, ProxyTimeout: 15 * time.Second, Suspect: suspect,
				Features: []cluster.Feature{cluster.AtomicCheck}})
			s.mustAct(t)
			time.Sleep(100 * time.Millisecond)
			cd, _, err := r.client().ClusterData(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for uid, db := range cd.DBs {
				applied[uid] = db.Generation
			}
			return cd
		}
		for range 5 {
			step()
		}
		dead, suspected = true, true
		for n := 0; step().Keepers["k"].Status.Healthy; n++ {
			if n == 50 {
				t.Fatal("its death is not confirmed within 5 s")
			}
		}
		suspected = false // who is led nowhere says nothing of the master
		for range 5 {
			if cd := step(); cd.Keepers["k"].Status.Healthy || cd.Proxy.Spec.MasterDBUID != "" {
				t.Fatalf("after its death was confirmed: healthy %t, clients are led to %q", cd.Keepers["k"].Status.Healthy, cd.Proxy.Spec.MasterDBUID)
			}
		}
	})
}

func TestOnlyTheLeaderWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		s := r.stepping("s1")
		if err := r.client().Depose(t.Context(), r.client().ElectionKey(), "s1"); err != nil {
			t.Fatal(err)
		}
		r.beat("1")
		_ = s.readDecideWrite(t.Context())
		r.beat("2")
		if err := s.readDecideWrite(t.Context()); !errors.Is(err, store.ErrConflict) {
			t.Errorf("a deposed leader writes: %v, want %v", err, store.ErrConflict)
		}
	})
}

// Cluster data that no process accepts can't be mended by any of them either.
func TestWhatEveryProcessWouldRefuseIsNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		s := r.stepping("s1")
		s.opts.NewUID = func() string { return "no/uid" } // of the first db
		s.mustAct(t)
		cd, _, err := r.client().ClusterData(t.Context())
		if err != nil || cd.Validate() != nil || len(cd.DBs) != 0 {
			t.Errorf("cluster data with %d dbs: %v, %v", len(cd.DBs), err, cd.Validate())
		}
		if !event.Contains(s.problems, event.InvalidDecision) {
			t.Errorf("stolonctl status would tell %q", s.problems)
		}
	})
}

// A session that is lost ends the lead, until the sentinel is elected anew.
func TestALostSessionEndsTheLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		s := r.stepping("s1")
		if err := r.client().Depose(t.Context(), r.client().ElectionKey(), "s1"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		s.campaignOrRenew(t.Context())
		if s.leading || s.candidacy != nil {
			t.Errorf("leading %t after its session was lost", s.leading)
		}
		s.campaignOrRenew(t.Context())
		synctest.Wait()
		s.noteElected()
		if !s.leading {
			t.Error("it is not elected anew")
		}
	})
}

func TestANewLeaderWritesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("db")
		s := r.stepping("s1")
		for range 5 {
			s.mustAct(t)
		}
		if n := r.written("s1"); n == 0 || n > 2 {
			t.Errorf("a new leader wrote %d times, want once, or twice with what it found", n)
		}
		if s.newLeader {
			t.Error("it still counts as new")
		}
	})
}

func TestASwitchoversStateEndsWithItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		s := r.stepping("s1")
		for name, bound := range map[string]bool{cluster.ExtSwitchover: true, plan.ExtElection: false} {
			ops := s.extOps([]plan.ExtWrite{{Name: name, Value: 1}})
			if len(ops) != 1 || (ops[0].Lease != nil) != bound {
				t.Errorf("%s is written by %+v, want it bound to the session: %t", name, ops, bound)
			}
		}
	})
}

// What a watch delivers late shows no sign of life, and a write of this sentinel shows
// that the store takes writes.
func TestWhatIsRememberedComesFromTheStoreAsItIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		r.beat("1")
		s := r.stepping("s1")
		s.leading = false
		snap, err := r.client().List(t.Context(), r.client().Base())
		if err != nil {
			t.Fatal(err)
		}
		s.mirror.Apply(store.Change{Reset: true, Puts: snap.KVs, Revision: snap.Revision})
		s.newestRevision = snap.Revision + 1
		s.runPass(t.Context(), false)
		if !reflect.DeepEqual(s.mem, plan.Memory{}) {
			t.Errorf("a late watch is remembered: %+v", s.mem)
		}
		s.newestRevision = 0
		s.runPass(t.Context(), false)
		if reflect.DeepEqual(s.mem, plan.Memory{}) {
			t.Error("a watch in time isn't")
		}
		time.Sleep(time.Minute)
		s.publishHeartbeat(t.Context())
		if due := s.mem.WriteDue(s.settings()); due <= s.opts.Clock() {
			t.Errorf("after a write another one is due at %s, now is %s", due, s.opts.Clock())
		}
	})
}

// What a decision did is in the history by the same write, so that no other one than the
// leader's can be there.
func TestWhatIsDoneIsInTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		s := r.stepping("s1")
		recorded := func() (what []string) {
			kv, err := r.client().Get(t.Context(), r.client().ExtKey(cluster.ExtHistory))
			if err != nil || kv == nil {
				return nil
			}
			for _, e := range cluster.ParseHistory(kv.Value) {
				what = append(what, e.By+": "+e.What.StoredName()+" "+e.Keeper)
			}
			return what
		}
		r.beat("1")
		s.mustAct(t)
		want := []string{"sentinel s1: initialising cluster k"}
		if got := recorded(); !slices.Equal(got, want) {
			t.Errorf("recorded %q, want %q", got, want)
		}
		if err := r.client().Depose(t.Context(), r.client().ElectionKey(), "s1"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		_ = s.readDecideWrite(t.Context()) // it would record that the keeper is silent
		if got := recorded(); !slices.Equal(got, want) {
			t.Errorf("a deposed leader recorded %q", got)
		}
	})
}

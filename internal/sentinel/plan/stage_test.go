package plan

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

// A stage is a pass over a cluster of the master m and the standbys a and b, 100 ms
// after the route was cut, since when everybody has reported. Its tables ask one
// question of the decisions: what it is answered when all is as it must be, and that
// the answer turns around with each single thing that isn't.
type stage struct {
	*pass
	m, a, b *cluster.DB
}

const cutAt = time.Minute

func newStage(sync bool) *stage {
	cd := cluster.New("c", &cluster.Spec{SynchronousReplication: &sync}, time.Time{})
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "m"}
	mem := Memory{read: true, lastRead: cutAt, route: routeSight{since: cutAt}, keepers: map[string]keeperSight{}, dbs: map[string]dbSight{}, proxies: map[string]proxySight{}}
	add := func(uid string) *cluster.DB {
		cd.Keepers["k"+uid] = &cluster.Keeper{UID: "k" + uid, Status: cluster.KeeperStatus{Healthy: true, BootUUID: "boot"}}
		db := &cluster.DB{UID: uid, Generation: 2, Spec: &cluster.DBSpec{KeeperUID: "k" + uid, Role: cluster.RoleStandby, FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "m"}},
			Status: cluster.DBStatus{Healthy: true, CurrentGeneration: 2, SystemID: "1", TimelineID: 1, XLogPos: 1000}}
		cd.DBs[uid] = db
		mem.keepers["k"+uid] = keeperSight{infoUID: "i", since: cutAt, proven: true, info: cluster.KeeperInfo{UID: "k" + uid, ClusterUID: "c", BootUUID: "boot",
			Features:      []cluster.Feature{cluster.FailClosedPromotion, cluster.Ping, cluster.SwitchoverSupport},
			PostgresState: &cluster.PostgresState{UID: uid, Healthy: true, Generation: 2, SyncGeneration: 2, SystemID: "1", TimelineID: 1, XLogPos: 1000, ReplayPos: 1001}}}
		mem.dbs[uid] = dbSight{last: mem.keepers["k"+uid].info.PostgresState, replay: replaySight{position: 1001}}
		return db
	}
	s := &stage{m: add("m"), a: add("a"), b: add("b")}
	s.m.Spec.Role, s.m.Spec.FollowConfig = cluster.RoleMaster, nil
	if sync {
		s.m.Spec.SynchronousReplication = true
		s.m.Spec.SynchronousStandbys, s.m.Status.SynchronousStandbys = []string{"a", "b"}, []string{"a", "b"}
	}
	s.pass = &pass{Input: Input{View: View{Data: cd}, Moment: Moment{Now: cutAt + 100*time.Millisecond}, StoreTimeout: 5 * time.Second, NewUID: func() string { return "new" }},
		mem: mem, old: cd.Clone(), cd: cd, settings: cd.Cluster.Spec.Settings(), forced: map[string]bool{}, progress: map[string]cluster.Replayed{}}
	rep := s.says(s.m)
	rep.Primary = true
	return s
}

// says is the last report of a db, to be changed.
func (s *stage) says(db *cluster.DB) *cluster.PostgresState {
	return s.mem.keepers[db.Spec.KeeperUID].info.PostgresState
}

// keeper changes what is remembered of the db's keeper.
func (s *stage) keeper(db *cluster.DB, edit func(*keeperSight)) {
	k := s.mem.keepers[db.Spec.KeeperUID]
	edit(&k)
	s.mem.keepers[db.Spec.KeeperUID] = k
}

// sight changes what is remembered of the db.
func (s *stage) sight(db *cluster.DB, edit func(*dbSight)) {
	d := s.mem.dbs[db.UID]
	edit(&d)
	s.mem.dbs[db.UID] = d
}

func unheardSinceTheCut(k *keeperSight) { k.since = cutAt - 1 }
func silent(k *keeperSight)             { k.info.PostgresState = nil }
func old017(k *keeperSight)             { k.info.Features = nil }

// elected has m elected after the db "before", with a and b to wait for.
func (s *stage) elected() {
	s.Election = &ElectionRecord{ClusterUID: "c", DB: "m", Generation: 2, SynchronousStandbys: []string{"a", "b"}, Timeline: 1, Previous: "before"}
}

// A turn is one thing that is otherwise.
type turn struct {
	name string
	is   func(*stage)
}

// A question is asked of a stage that ready has prepared.
type question struct {
	name  string
	sync  bool
	ready func(*stage)
	ask   func(*stage) bool
	want  bool
	turns []turn // each turns the answer around
	same  []turn // these don't
}

func ask(t *testing.T, questions []question) {
	t.Helper()
	for _, q := range questions {
		t.Run(q.name, func(t *testing.T) {
			try := func(name string, is func(*stage), want bool) {
				s := newStage(q.sync)
				if q.ready != nil {
					q.ready(s)
				}
				is(s)
				if got := q.ask(s); got != want {
					t.Errorf("%s: %t, want %t", name, got, want)
				}
			}
			try("as it must be", func(*stage) {}, q.want)
			for _, turn := range q.turns {
				try(turn.name, turn.is, !q.want)
			}
			for _, turn := range q.same {
				try(turn.name, turn.is, q.want)
			}
		})
	}
}

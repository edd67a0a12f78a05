package plan

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

func inZone(zone string) func(*keeperSight) {
	return func(k *keeperSight) { k.info.Zone = zone }
}

func TestAStandbyOfAnotherZoneTakesAPlace(t *testing.T) {
	zones := func(m, a, b string) func(*stage) {
		return func(s *stage) {
			s.keeper(s.m, inZone(m))
			s.keeper(s.a, inZone(a))
			s.keeper(s.b, inZone(b))
		}
	}
	never := func(s *stage, dbs ...*cluster.DB) {
		for _, db := range dbs {
			s.cd.Keepers[db.Spec.KeeperUID].Status.CanBeMaster = new(bool)
		}
	}
	ask(t, []question{{
		name: "b takes the place of a",
		sync: true,
		ready: func(s *stage) {
			zones("north", "north", "south")(s)
			s.says(s.b).ReceiverUp = true
			s.m.Status.XLogPos = 100 + nearlyThere
			s.b.Status.XLogPos = 101
		},
		ask: func(s *stage) bool {
			return slices.Equal(s.spreadOverZones([]string{"a"}, nil, []*cluster.DB{s.a, s.b}, s.m), []string{"b"})
		},
		want: true,
		turns: []turn{
			{"b is in the master's zone", zones("north", "north", "north")},
			{"the zone of b is not known", zones("north", "north", "")},
			{"a is in another zone than the master too", zones("north", "east", "south")},
			{"b is behind", func(s *stage) { s.b.Status.XLogPos = 100 }},
			{"b does not stream", func(s *stage) { s.says(s.b).ReceiverUp = false }},
			{"only a can be master", func(s *stage) { never(s, s.b) }},
		},
		same: []turn{
			{"the zone of a is not known", zones("north", "", "south")},
			{"neither can be master", func(s *stage) { never(s, s.a, s.b) }},
			{"only b can be master", func(s *stage) { never(s, s.a) }},
		},
	}, {
		name: "the one that shares its zone with another listed one leaves",
		sync: true,
		ready: func(s *stage) {
			zones("north", "south", "south")(s)
			c := *s.b
			c.UID, c.Spec = "c", &cluster.DBSpec{KeeperUID: "kc"}
			s.cd.DBs["c"], s.cd.Keepers["kc"] = &c, &cluster.Keeper{UID: "kc"}
			k := s.mem.keepers["kb"]
			k.info.Zone, k.info.PostgresState = "east", &cluster.PostgresState{UID: "c", Healthy: true, ReceiverUp: true}
			s.mem.keepers["kc"] = k
		},
		ask: func(s *stage) bool {
			next := s.spreadOverZones([]string{"a", "b"}, nil, []*cluster.DB{s.a, s.b, s.cd.DBs["c"]}, s.m)
			return len(next) == 2 && slices.Contains(next, "c")
		},
		want:  true,
		turns: []turn{{"they are in three zones already", func(s *stage) { s.keeper(s.b, inZone("west")) }}},
	}, {
		name: "one that is listed already takes no second place",
		sync: true,
		ready: func(s *stage) {
			zones("north", "north", "south")(s)
			s.says(s.b).ReceiverUp = true
		},
		ask: func(s *stage) bool {
			listed := []string{"a", "b"}
			return slices.Equal(s.spreadOverZones(listed, listed, []*cluster.DB{s.a, s.b}, s.m), listed)
		},
		want: true,
	}})
}

func TestPriorityDecidesBetweenEquals(t *testing.T) {
	received := func(position wal.LSN) func(*stage) {
		return func(s *stage) { s.a.Status.XLogPos, s.b.Status.XLogPos = position, position }
	}
	prefer := func(priority int) func(*keeperSight) {
		return func(k *keeperSight) { k.info.Priority = priority }
	}
	ask(t, []question{{
		name: "b is elected before a",
		ready: func(s *stage) {
			s.keeper(s.b, prefer(cluster.DefaultPriority+1))
			s.says(s.a).ReplayPos = 5000
		},
		ask: func(s *stage) bool {
			dbs := []*cluster.DB{s.a, s.b}
			s.byProgress(dbs)
			return dbs[0] == s.b
		},
		want: true,
		turns: []turn{
			{"a has more", func(s *stage) { s.a.Status.XLogPos++ }},
			{"b is of 0.17", func(s *stage) { s.keeper(s.b, old017) }},
			{"b has much to replay", received(1001 + mostBehind + 1)},
			{"nobody is preferred", func(s *stage) { s.keeper(s.b, prefer(0)) }},
			{"a is preferred as much", func(s *stage) { s.keeper(s.a, prefer(cluster.DefaultPriority+1)) }},
		},
		same: []turn{
			{"b has little to replay", received(1001 + mostBehind)},
			{"both have much", received(5000 + mostBehind + 1)},
		},
	}})
}

package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
)

// another adds a standby c that is as good as b.
func (s *stage) another() *cluster.DB {
	c, spec, rep, k, keeper := *s.b, *s.b.Spec, *s.says(s.b), s.mem.keepers["kb"], *s.cd.Keepers["kb"]
	c.UID, c.Spec, spec.KeeperUID, rep.UID, keeper.UID = "c", &spec, "kc", "c", "kc"
	k.info.UID, k.info.PostgresState = "kc", &rep
	s.cd.DBs["c"], s.cd.Keepers["kc"], s.mem.keepers["kc"], s.mem.dbs["c"] = &c, &keeper, k, s.mem.dbs["b"]
	return &c
}

func justChanged(d *dbSight) { d.unappliedSince = cutAt }

func TestWhenAStandbyIsCopiedAnew(t *testing.T) {
	ready := func(s *stage) {
		serving(s)
		for _, db := range []*cluster.DB{s.m, s.a, s.b} {
			s.keeper(db, func(k *keeperSight) { k.info.Features = append(slices.Clone(k.info.Features), cluster.Copying) })
		}
		s.Reinit = &cluster.ReinitRequest{ID: "r", ClusterUID: "c", Keeper: "ka", DB: "a", Generation: 2}
	}
	last := func(s *stage) { ready(s); s.Reinit.Last = true }
	listed := func(spec, inSync string) func(*stage) {
		return func(s *stage) {
			s.m.Spec.SynchronousStandbys, s.m.Status.SynchronousStandbys = []string{spec}, []string{inSync}
		}
	}
	broken := func(s *stage) { s.says(s.a).Forked = true }
	alone := func(s *stage) { s.b.Status.Healthy = false }
	unheard := func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.proven, k.info.Features = false, nil }) }
	refused := func(s *stage) bool { return s.whyNotReinit(s.cd.DBOf(s.Reinit.Keeper), s.m, s.Reinit) != "" }
	copied := func(s *stage) bool { s.reinit(s.m); return s.cd.DBs["a"] == nil }
	ask(t, []question{
		{name: "it is refused", ready: ready, ask: refused, want: false, turns: []turn{
			{"the keeper has no db any more", func(s *stage) { delete(s.cd.DBs, "a") }},
			{"it got another db since", func(s *stage) { s.Reinit.DB = "before" }},
			{"its db has another task since", func(s *stage) { s.Reinit.Generation = 1 }},
			{"it has the master", func(s *stage) { s.Reinit.Keeper, s.Reinit.DB = "km", "m" }},
			{"it had the master, which may have to return", func(s *stage) { s.a.Spec.Role = cluster.RoleMaster }},
			{"it is silent", func(s *stage) { s.cd.Keepers["ka"].Status.Healthy = false }},
			{"it is being stopped", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Stopping = true }) }},
			{"it is of a version that would not do it", func(s *stage) { s.keeper(s.a, old017) }},
			{"it is being copied", func(s *stage) { s.a.Status.CurrentGeneration = 0; s.sight(s.a, justChanged) }},
			{"it is the last one that could take over", alone},
		}, same: []turn{
			{"nobody knows its version yet", unheard},
			{"it is the last one, and an operator allows that", func(s *stage) { alone(s); s.Reinit.Last = true }},
			{"it is the last one, and of no use", func(s *stage) { alone(s); broken(s) }},
		}},
		{name: "with synchronous replication it is copied", sync: true, ready: func(s *stage) { ready(s); listed("b", "b")(s) }, ask: copied, want: true, turns: []turn{
			{"not while commits wait for it", listed("a", "b")},
			{"nor until the master has shown that they wait for another one", listed("b", "a")},
			{"nor before another one is known to be in sync", listed("b", "")},
			{"nor before its keeper was heard of", unheard},
		}, same: []turn{{"whoever waits for it if it can't follow", func(s *stage) { listed("a", "a")(s); broken(s) }}}},
		{name: "the last one is copied at once if an operator allows that", sync: true, ready: func(s *stage) { last(s); alone(s) }, ask: copied, want: true, turns: []turn{
			{"when another one can take its place, that comes first", func(s *stage) { s.b.Status.Healthy = true }},
		}},
		{name: "one that can't follow waits for its keeper", ready: func(s *stage) { ready(s); broken(s); alone(s) }, ask: copied, want: true, turns: []turn{
			{"a new leader has yet to hear of it", unheard},
		}},
	})
}

func TestAnOrderToCopyGoesWithItsDB(t *testing.T) {
	ask(t, []question{{name: "it goes", ready: func(s *stage) { s.CopyAnew = []string{"a"} }, ask: func(s *stage) bool {
		s.dropCopyOrders()
		return len(s.out.Ext) == 1 && s.out.Ext[0] == ExtWrite{Name: cluster.ExtForceResync + s.CopyAnew[0]}
	}, want: true, turns: []turn{
		{"not before it was carried out", func(s *stage) { s.a.Spec.InitMode = cluster.InitResync }},
	}, same: []turn{{"the db was removed", func(s *stage) { delete(s.cd.DBs, "a") }}}}})
}

func TestWhichStandbyCanBeSpared(t *testing.T) {
	never := func(db string) func(*stage) {
		return func(s *stage) { s.cd.Keepers["k"+db].Status.CanBeMaster = new(bool) }
	}
	lost := func(s *stage) { s.says(s.b).ReceiverUp = false }
	missing := func(more time.Duration) func(*stage) {
		return func(s *stage) {
			s.sight(s.a, func(d *dbSight) { d.missing, d.missingSince = true, s.Now-s.settings.FailInterval.Duration-more })
		}
	}
	ask(t, []question{
		{name: "another one can take its place", sync: true, ready: serving, ask: func(s *stage) bool { return s.isSpareable(s.a, s.m) }, want: true, turns: []turn{
			{"which may never be master", never("b")},
			{"which has lost the master", lost},
			{"of two, the one that could be master has lost the master", func(s *stage) { s.another(); never("b")(s); s.says(s.cd.DBs["c"]).ReceiverUp = false }},
			{"where commits must wait for two", func(s *stage) { s.settings.MinSynchronousStandbys = 2 }},
		}},
		{name: "without synchronous replication another one only needs to be electable", ready: func(s *stage) { serving(s); lost(s) }, ask: func(s *stage) bool { return s.isSpareable(s.a, s.m) }, want: true, turns: []turn{
			{"which it isn't", never("b")},
		}},
		{name: "it may be needed itself", ready: serving, ask: func(s *stage) bool { return s.isOfUse(s.a, s.m) }, want: true, turns: []turn{
			{"not if it can't follow", func(s *stage) { s.says(s.a).Forked = true }},
			{"nor if the master has sent it nothing for long", missing(1)},
		}, same: []turn{
			{"it has lost the master a moment ago", missing(0)},
			{"it is applying a change", func(s *stage) { s.a.Generation++; s.sight(s.a, justChanged) }},
		}},
	})
}

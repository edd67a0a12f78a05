package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// newer has a run a primary that was elected after the cluster data was written.
func newer(s *stage) {
	s.says(s.a).Primary, s.says(s.a).Generation = true, 3
	s.cd.Proxy.Spec.MasterDBUID = "m"
	s.old = s.cd.Clone()
}

func TestAPrimaryThatIsNewerThanTheStoreIsSeen(t *testing.T) {
	unknown := func(timeline uint64) func(*stage) {
		return func(s *stage) { s.says(s.a).UID, s.says(s.a).Generation, s.says(s.a).TimelineID = "other", 1, timeline }
	}
	limit := newStage(false).silenceLimit(cluster.KeeperInfo{Features: []cluster.Feature{cluster.FailClosedPromotion}})
	ask(t, []question{{name: "it is", ready: newer, ask: func(s *stage) bool { return s.contradicted() }, want: true, turns: []turn{
		{"not one of the stored generation", func(s *stage) { s.says(s.a).Generation = 2 }},
		{"not a db that the store doesn't know, of the master's timeline", unknown(1)},
		{"not a standby", func(s *stage) { s.says(s.a).Primary = false }},
		{"not a sick one", func(s *stage) { s.says(s.a).Healthy = false }},
		{"not one of another system", func(s *stage) { s.says(s.a).SystemID = "2" }},
		{"not one of another cluster", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Foreign = &cluster.ForeignData{} }) }},
		{"not the master itself", func(s *stage) { s.cd.Cluster.Status.Master = "a" }},
		{"not where there is no master", func(s *stage) { s.cd.Cluster.Status.Master = "" }},
		{"not while the cluster is made", func(s *stage) { s.cd.Cluster.Status.Phase = cluster.Initializing }},
		{"not by what may be a corpse's", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.proven = false }) }},
		{"not by a farewell", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Stopping = true }) }},
		{"not by an old report", func(s *stage) { s.Now = cutAt + limit + 1 }},
		{"not by a report of nothing", func(s *stage) { s.keeper(s.a, silent) }},
	}, same: []turn{
		{"of a db that the store doesn't know, on a later timeline", unknown(2)},
		{"by a report that still counts", func(s *stage) { s.Now = cutAt + limit }},
	}}, {name: "clients are led nowhere then", ready: newer, ask: func(s *stage) bool {
		d := s.freeze()
		return d.Data != nil && d.Data.Proxy.Spec.MasterDBUID == "" && d.Data.Proxy.Generation == s.old.Proxy.Generation+1
	}, want: true, turns: []turn{
		{"nothing is written when they are not", func(s *stage) { s.old.Proxy.Spec.MasterDBUID = "" }},
		{"nor without a proxy object", func(s *stage) { s.old.Proxy = nil }},
	}}})
}

func TestNoDatabaseIsMadeBesideAnotherClustersData(t *testing.T) {
	holds := func(of string) func(*stage) {
		return func(s *stage) {
			s.keeper(s.a, func(k *keeperSight) { k.info.Foreign = &cluster.ForeignData{ClusterUID: of, SystemID: "9"} })
		}
	}
	held := func(mode cluster.InitMode) func(*stage) bool {
		return func(s *stage) bool { return s.foreignData(mode) }
	}
	ask(t, []question{
		{name: "a new one", ready: holds("other"), ask: held(cluster.InitNew), want: true, turns: []turn{
			{"where nobody holds any", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Foreign = nil }) }},
			{"where an operator gave it up", func(s *stage) {
				s.Init = &cluster.InitRecord{ClusterUID: "c", Discardable: []cluster.DataIdentity{{ClusterUID: "other"}}}
			}},
		}},
		{name: "a restore is asked for by name", ready: holds("other"), ask: held(cluster.InitPITR), want: false, turns: []turn{
			{"not over this cluster's own data", holds("c")},
		}},
	})
}

func TestTheNewestOfForeignDataIsNamed(t *testing.T) {
	data := func(db func(*stage) *cluster.DB, f cluster.ForeignData) func(*stage) {
		return func(s *stage) { s.keeper(db(s), func(k *keeperSight) { k.info.Foreign = &f }) }
	}
	a, b := func(s *stage) *cluster.DB { return s.a }, func(s *stage) *cluster.DB { return s.b }
	usual := cluster.ForeignData{ClusterUID: "other", TimelineID: 2, Checkpoint: 100}
	standby, ahead, later := usual, usual, usual
	standby.Standby, ahead.Checkpoint, later.TimelineID = true, 101, 3
	ask(t, []question{{name: "the first of two that are alike", ready: func(s *stage) { data(a, usual)(s); data(b, usual)(s) }, ask: func(s *stage) bool {
		return s.foreignData(cluster.InitNew) && s.out.Waiting[0].Keeper == "ka"
	}, want: true, turns: []turn{
		{"not a standby's beside a master's", data(a, standby)},
		{"one that is further on", data(b, ahead)},
		{"one on a later timeline", data(b, later)},
	}, same: []turn{{"a master's beside a standby's", data(b, standby)}}}})
}

func TestWhatIsWrongIsTold(t *testing.T) {
	told := func(kind event.Code) func(*stage) bool {
		return func(s *stage) bool {
			s.old = s.cd.Clone()
			in := s.Input
			in.Data = s.cd
			return slices.ContainsFunc(Next(in, s.mem).Waiting, func(e event.Event) bool { return e.Code == kind })
		}
	}
	ask(t, []question{
		{name: "nothing", ask: told(event.RefusalReported), want: false, turns: []turn{
			{"a keeper refuses what it is asked", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Refuses = &event.Problem{Text: "no"} }) }},
		}},
		{name: "no value", ask: told(event.InvalidSpecValues), want: false, turns: []turn{
			{"one that can't work", func(s *stage) { s.cd.Cluster.Spec.SleepInterval = &cluster.Duration{Duration: -1} }},
		}},
	})
}

func TestInvalidDecisionIsNotWritten(t *testing.T) {
	w := newWorld(t)
	w.play("keeper k1 k2\ntick 10s")
	bad := w.cd.Clone()
	bad.Cluster.Status.Master = "gone"
	for _, tt := range []struct {
		name           string
		data           *cluster.ClusterData
		writes, unable bool
	}{{"nothing", nil, false, false}, {"good data", w.cd, true, false}, {"a master that it does not hold", bad, false, true}} {
		d := Decision{Data: tt.data}.Usable()
		if told := len(d.Waiting) == 1 && d.Waiting[0].Code == event.InvalidDecision; (d.Data != nil) != tt.writes || told != tt.unable {
			t.Errorf("%s: writes %t, told %t, want %t and %t", tt.name, d.Data != nil, told, tt.writes, tt.unable)
		}
	}
}

// What an edited store may lack brings no sentinel down.
func TestOddClusterDataIsTidied(t *testing.T) {
	s := newStage(false)
	s.cd.Keepers["ka"], s.cd.DBs["b"], s.cd.Proxy = nil, nil, nil
	s.cd.DBs["c"] = &cluster.DB{UID: "c"}
	s.mem.masterSendsNothing(s.cd, "a")
	in := s.Input
	in.Data = s.cd
	Next(in, s.mem)
	s.normalize()
	if len(s.cd.Keepers) != 2 || len(s.cd.DBs) != 1 || s.cd.DBs["m"] == nil || s.cd.Proxy == nil {
		t.Errorf("keepers %v, dbs %v and proxy %v are left", s.cd.Keepers, s.cd.DBs, s.cd.Proxy)
	}
	s.cd.Keepers, s.cd.DBs = nil, nil
	if s.normalize(); s.cd.Keepers == nil || s.cd.DBs == nil {
		t.Error("there are no maps to write to")
	}
	s.cd.DBs["m"] = &cluster.DB{UID: "m"}
	if s.mem.masterSendsNothing(s.cd, "a") {
		t.Error("a master without a spec misses a standby")
	}
}

func TestWhichStandbysTheMasterMisses(t *testing.T) {
	missing := func(s *stage) { s.says(s.m).Missing = []string{"a"} }
	lost := func(s *stage) { s.says(s.b).ReceiverUp = true; s.sight(s.a, func(d *dbSight) { d.missing = true }) }
	ask(t, []question{
		{name: "whom it says that it sends nothing to", ready: missing, ask: func(s *stage) bool { return s.mem.masterSendsNothing(s.cd, "a") }, want: true, turns: []turn{
			{"not another one", func(s *stage) { s.says(s.m).Missing = []string{"b"} }},
			{"not when it is sick itself", func(s *stage) { s.says(s.m).Healthy = false }},
			{"not when it says nothing", func(s *stage) { s.keeper(s.m, silent) }},
			{"nobody without a master", func(s *stage) { s.cd.Cluster.Status.Master = "" }},
		}},
		{name: "its place may be taken", ready: lost, ask: func(s *stage) bool { return s.justLost("a", s.m) }, want: true, turns: []turn{
			{"not when it is there", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.missing = false }) }},
			{"not when no other one streams", func(s *stage) { s.says(s.b).ReceiverUp = false }},
			{"not when its db has just been removed", func(s *stage) { delete(s.cd.DBs, "a") }},
		}},
	})
}

func TestThePassThatPromotesAStandbyClusterDoesNothingElse(t *testing.T) {
	ask(t, []question{{name: "the list of proxies changes", ready: func(s *stage) {
		s.served()
		s.proxy(func(*proxySight) {})
	}, ask: func(s *stage) bool { s.stepCluster(); return s.cd.Proxy.Generation > s.old.Proxy.Generation }, want: true, turns: []turn{
		{"not then", func(s *stage) { s.m.Spec.Role, s.says(s.m).Primary = cluster.RoleStandby, false }},
	}}})
}

func TestTheFirstMaster(t *testing.T) {
	initializing := func(s *stage) { s.cd.Cluster.Status.Phase, s.m.Spec.InitMode = cluster.Initializing, cluster.InitNew }
	done := func(s *stage) bool { s.initialize(); return s.cd.Cluster.Status.Phase == cluster.Normal }
	late := func(s *stage) {
		s.m.Generation, s.m.Status.CurrentGeneration = 1, 0
		s.sight(s.m, func(d *dbSight) { d.unappliedSince = cutAt })
		s.Now = cutAt + s.settings.InitTimeout.Duration + 1
	}
	none := func(s *stage) {
		initializing(s)
		s.cd.Cluster.Status.Master, s.cd.DBs = "", map[string]*cluster.DB{}
		mode := cluster.InitNew
		s.cd.Cluster.Spec.InitMode, s.Pick = &mode, func(int) int { return 0 }
		s.settings = s.cd.Cluster.Spec.Settings()
	}
	chosen := func(s *stage) bool { s.initialize(); return s.cd.Cluster.Status.Master == "new" }
	existing := func(s *stage) {
		none(s)
		mode := cluster.InitExisting
		s.cd.Cluster.Spec.InitMode, s.cd.Cluster.Spec.ExistingConfig = &mode, &cluster.ExistingConfig{KeeperUID: "ka"}
		s.settings = s.cd.Cluster.Spec.Settings()
	}
	ask(t, []question{
		{name: "it has its data", ready: initializing, ask: done, want: true, turns: []turn{
			{"not yet", func(s *stage) { s.m.Generation++; s.sight(s.m, func(d *dbSight) { d.unappliedSince = s.Now }) }},
			{"it is sick", func(s *stage) { s.m.Status.Healthy = false }},
			{"its instance is sick", func(s *stage) { s.says(s.m).Healthy = false }},
			{"it says nothing", func(s *stage) { s.keeper(s.m, silent) }},
		}},
		{name: "the parameters of its data are taken over", ready: func(s *stage) {
			initializing(s)
			s.says(s.m).PGParameters = map[string]string{"work_mem": "9MB"}
		}, ask: func(s *stage) bool {
			s.initialize()
			return s.cd.Cluster.Spec.PGParameters["work_mem"] == "9MB"
		}, want: true, turns: []turn{{"unless that isn't wanted", func(s *stage) { s.settings.MergePgParameters = false }}}},
		{name: "an operator is told when nobody else can make it", ready: func(s *stage) {
			initializing(s)
			s.m.Spec.InitMode, s.cd.Keepers["km"].Status.Healthy, s.m.Status.Healthy = cluster.InitPITR, false, false
		}, ask: func(s *stage) bool { s.initialize(); return len(event.Problems(s.out.Waiting)) == 1 }, want: true, turns: []turn{
			{"not of a new database", func(s *stage) { s.m.Spec.InitMode = cluster.InitNew }},
			{"not while it is at work", func(s *stage) { s.cd.Keepers["km"].Status.Healthy = true }},
		}},
		{name: "another one is chosen", ready: func(s *stage) { initializing(s); late(s) }, ask: func(s *stage) bool { s.initialize(); return s.cd.Cluster.Status.Master == "" }, want: true, turns: []turn{
			{"not before it is late", func(s *stage) { s.Now-- }},
		}, same: []turn{{"when its db has gone", func(s *stage) { delete(s.cd.DBs, "m") }}}},
		{name: "clients are led nowhere then, whoever had led them", ready: func(s *stage) { initializing(s); late(s); s.cd.Proxy.Spec.MasterDBUID = "m" }, ask: func(s *stage) bool {
			s.initialize()
			return s.cd.Proxy.Spec.MasterDBUID == "" && s.cd.Proxy.Generation == 1
		}, want: true, turns: []turn{{"which is no change when they weren't", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }}}},
		{name: "a healthy keeper makes it", ready: none, ask: chosen, want: true, turns: []turn{
			{"none is healthy", func(s *stage) {
				for _, k := range s.cd.Keepers {
					k.Status.Healthy = false
				}
			}},
			{"none can be master", func(s *stage) {
				for _, k := range s.cd.Keepers {
					k.Status.CanBeMaster = new(bool)
				}
			}},
			{"there is none", func(s *stage) { s.cd.Keepers = map[string]*cluster.Keeper{} }},
			{"somebody has edited the cluster data", func(s *stage) { s.cd.DBs["a"] = s.a }},
			{"a keeper has another cluster's data", func(s *stage) {
				s.keeper(s.a, func(k *keeperSight) { k.info.Foreign = &cluster.ForeignData{ClusterUID: "other"} })
			}},
		}},
		{name: "the keeper that was named makes it", ready: existing, ask: chosen, want: true, turns: []turn{
			{"not when it is sick", func(s *stage) { s.cd.Keepers["ka"].Status.Healthy = false }},
			{"not when it is unknown", func(s *stage) { delete(s.cd.Keepers, "ka") }},
		}},
	})
}

func TestAMasterThatOnlyLetsItsKeeperInNoMoreStays(t *testing.T) {
	fail := newStage(false).settings.FailInterval.Duration
	better := func(since time.Duration) func(*stage) {
		return func(s *stage) {
			s.says(s.a).Healthy, s.says(s.a).LoginError = true, ""
			s.sight(s.a, func(d *dbSight) { d.wellSince = since })
			s.Now = cutAt + fail + 1
		}
	}
	ask(t, []question{{name: "all are locked out", ready: func(s *stage) {
		for _, db := range []*cluster.DB{s.m, s.a, s.b} {
			s.says(db).Healthy, s.says(db).LoginError = false, "no role"
		}
	}, ask: func(s *stage) bool { return s.onlyLockedOut(s.m, s.report(s.m)) }, want: true, turns: []turn{
		{"it says nothing", func(s *stage) { s.keeper(s.m, silent) }},
		{"it is down", func(s *stage) { s.says(s.m).LoginError = "" }},
		{"it was sick before", func(s *stage) { s.m.Status.Healthy = false }},
		{"it is not the master", func(s *stage) { s.cd.Cluster.Status.Master = "a" }},
		{"that is an old report", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.proven = false }) }},
		{"another one has been better off for long", better(cutAt)},
	}, same: []turn{
		{"another one has been better off for a while", better(cutAt + 1)},
		{"another one says nothing", func(s *stage) { s.keeper(s.a, silent) }},
		{"another one only has a connection from before", func(s *stage) { better(cutAt)(s); s.says(s.a).LoginError = "no role" }},
		{"whose keeper is silent", func(s *stage) { better(cutAt)(s); s.cd.Keepers["ka"].Status.Healthy = false }},
	}}})
}

func TestWhatIsToldOfProxies(t *testing.T) {
	interval := newStage(false).settings.ProxyCheckInterval.Duration
	told := func(tell func(*stage)) func(*stage) bool {
		return func(s *stage) bool { tell(s); return len(s.out.Waiting) > 0 }
	}
	at := func(after time.Duration) func(*stage) { return func(s *stage) { s.Now = cutAt + after } }
	old := func(s *stage) { s.proxy(func(p *proxySight) { p.info.Features = nil }) }
	ask(t, []question{
		{name: "that one is silent", ready: func(s *stage) { s.proxy(func(*proxySight) {}); at(2*interval + time.Second + 1)(s) }, ask: told(func(s *stage) { s.tellSilentProxies() }), want: true, turns: []turn{
			{"not at once", at(2*interval + time.Second)},
			{"not when nothing depends on it", at(15*time.Second + 750*time.Millisecond + 1)},
		}, same: []turn{
			{"as long as anything does", at(15*time.Second + 750*time.Millisecond)},
			{"longer of one of 0.17", func(s *stage) { old(s); at(50 * time.Second)(s) }},
			{"that was enabled and never seen", func(s *stage) { s.mem.proxies["p"] = proxySight{since: cutAt}; at(25 * time.Second)(s) }},
		}},
		{name: "that it gets no answer for its clients", ready: func(s *stage) { s.proxy(func(p *proxySight) { p.info.Unanswered = "m" }) }, ask: told(func(s *stage) { s.tellUnanswered(s.m) }), want: true, turns: []turn{
			{"from another master", func(s *stage) { s.proxy(func(p *proxySight) { p.info.Unanswered = "a" }) }},
			{"by what may be a corpse's", func(s *stage) { s.proxy(func(p *proxySight) { p.proven = false }) }},
			{"without a key", func(s *stage) { s.proxy(func(p *proxySight) { p.present = false }) }},
			{"long ago", at(2*interval + 1)},
		}, same: []turn{{"a moment ago", at(2 * interval)}}},
	})
}

func TestWritesThatWaitAreTold(t *testing.T) {
	missing := func(s *stage) { s.sight(s.a, func(d *dbSight) { d.missing = true }) }
	ask(t, []question{{name: "nothing to tell", sync: true, ask: func(s *stage) bool { s.tellWhoIsAwaited(s.m); return len(s.out.Waiting) > 0 }, want: false, turns: []turn{
		{"nothing is sent to a listed standby", missing},
		{"there are fewer standbys than are asked for", func(s *stage) {
			s.m.Spec.ExternalSynchronousStandbys, s.settings.MinSynchronousStandbys = []string{conf.FakeStandby}, 3
		}},
	}, same: []turn{
		{"nothing is sent to another one", func(s *stage) { missing(s); s.m.Spec.SynchronousStandbys = []string{"b"} }},
		{"nothing is sent to one that has gone", func(s *stage) { missing(s); delete(s.cd.DBs, "a") }},
		{"there are enough standbys, which are not in sync yet", func(s *stage) {
			s.m.Spec.ExternalSynchronousStandbys, s.settings.MinSynchronousStandbys = []string{conf.FakeStandby}, 2
		}},
		{"fewer are asked for than before", func(s *stage) { s.settings.MinSynchronousStandbys = 3 }},
	}}})
}

func TestWhatIsWrittenThoughNothingIsDecided(t *testing.T) {
	at := time.Unix(1e9, 0)
	ready := func(s *stage) {
		for _, k := range s.cd.Keepers {
			k.Status.LastHealthyTime = at
		}
		s.cd.ChangeTime, s.Wall = at, at.Add(time.Hour)
		s.old = s.cd.Clone()
	}
	moved := func(s *stage) { s.a.Status.XLogPos++ }
	healthy := func(after time.Duration) func(*stage) {
		return func(s *stage) { s.cd.Keepers["ka"].Status.LastHealthyTime = at.Add(after) }
	}
	refresh := newStage(false).refreshAfter()
	ask(t, []question{
		{name: "nothing new", ready: ready, ask: func(s *stage) bool { return s.isRecordStale() }, want: false, turns: []turn{
			{"a position that moved", moved},
			{"a segment that has gone", func(s *stage) { s.a.Status.OlderWalFile = "x" }},
			{"a time of health that got old", healthy(refresh + 1)},
			{"a position that moved when the wall clock went back", func(s *stage) { moved(s); s.Wall = at.Add(-1) }},
			{"a position that moved a sleepInterval ago", func(s *stage) { moved(s); s.Wall = at.Add(s.settings.SleepInterval.Duration) }},
		}, same: []turn{
			{"a position that moved just after the last write", func(s *stage) { moved(s); s.Wall = at.Add(s.settings.SleepInterval.Duration - 1) }},
			{"in the very moment of it", func(s *stage) { moved(s); s.Wall = at }},
			{"a time of health", healthy(refresh)},
			{"an old time of health of a keeper that is sick", func(s *stage) { healthy(refresh + 1)(s); s.cd.Keepers["ka"].Status.Healthy = false }},
			{"what is new anyhow", func(s *stage) { s.old.DBs["a"], s.old.Keepers["ka"] = nil, nil }},
		}},
	})
}

func TestWhereTheProxiesWereLedIsRemembered(t *testing.T) {
	was := func(uid string) func(*stage) { return func(s *stage) { s.old.Proxy.Spec.MasterDBUID = uid } }
	kept := func(s *stage) bool { s.keepLastRoute(); return len(s.out.Ext) == 1 && s.out.Ext[0].Value != nil }
	ask(t, []question{
		{name: "when they are cut off", ready: was("m"), ask: kept, want: true, turns: []turn{
			{"not when they were before", was("")},
			{"not when they were led elsewhere", was("a")},
			{"not without a proxy object", func(s *stage) { s.old.Proxy = nil }},
			{"not without a master", func(s *stage) { s.cd.Cluster.Status.Master = "" }},
			{"not while they are led there", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "m" }},
		}},
		{name: "until they are led somewhere", ready: func(s *stage) { s.cd.Proxy.Spec.MasterDBUID, s.LastRoute = "m", &LastRoute{} }, ask: func(s *stage) bool {
			s.keepLastRoute()
			return len(s.out.Ext) == 1 && s.out.Ext[0].Value == nil
		}, want: true, turns: []turn{
			{"not as long as they are cut off", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }},
			{"once", func(s *stage) { s.LastRoute = nil }},
		}},
	})
}

package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

func TestHowADBStandsBesideTheMaster(t *testing.T) {
	late := func(s *stage) { s.a.Generation, s.Now = s.a.Generation+1, 10*time.Hour }
	unbegun := func(s *stage) { s.a.Status.CurrentGeneration, s.a.Generation = 0, 1; s.Now = time.Second }
	for _, tt := range []struct {
		name string
		is   func(*stage)
		want standing
	}{
		{"as it must be", func(*stage) {}, good},
		{"sick", func(s *stage) { s.a.Status.Healthy = false }, failed},
		{"of a silent keeper", func(s *stage) { s.cd.Keepers["ka"].Status.Healthy = false }, failed},
		{"of a keeper that an operator failed", func(s *stage) { s.forced["ka"] = true }, failed},
		{"applying a change", func(s *stage) { s.a.Generation++; s.sight(s.a, func(d *dbSight) { d.unappliedSince = s.Now }) }, converging},
		{"late with a change", late, failed},
		{"not begun", unbegun, initialising},
		{"not begun, of a silent keeper", func(s *stage) { unbegun(s); s.cd.Keepers["ka"].Status.Healthy = false }, failed},
		{"not begun, of a keeper that an operator failed", func(s *stage) { unbegun(s); s.forced["ka"] = true }, failed},
		{"not begun in time", func(s *stage) { unbegun(s); s.Now = 10 * time.Hour }, failed},
		{"in need of a copy", func(s *stage) { s.says(s.a).Forked = true }, invalid},
		{"in need of a copy before it has begun", func(s *stage) { unbegun(s); s.says(s.a).Forked = true }, invalid},
		{"of another system", func(s *stage) { s.a.Status.SystemID = "2" }, invalid},
		{"of an unknown system", func(s *stage) { s.a.Status.SystemID = "" }, good},
		{"of a master of an unknown system", func(s *stage) { s.m.Status.SystemID = "" }, good},
		{"on a later timeline", func(s *stage) { s.a.Status.TimelineID = 2 }, invalid},
	} {
		s := newStage(false)
		tt.is(s)
		if got := s.standingOf(s.a, s.m); got != tt.want {
			t.Errorf("%s: %d, want %d", tt.name, got, tt.want)
		}
	}
	s := newStage(false)
	s.says(s.m).Forked, s.m.Status.SystemID = true, "2"
	if got := s.standingOf(s.m, s.m); got != good {
		t.Errorf("the master beside itself: %d, want %d", got, good)
	}
}

func TestWhatWasOnlyReceivedIsNoOtherHistory(t *testing.T) {
	// m left timeline 1 at 1000, and a has received more of it.
	ready := func(s *stage) {
		s.m.Status.TimelineID, s.m.Status.TimelinesHistory = 2, []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 1000}}
		s.a.Status.XLogPos = 1010
		s.sight(s.a, func(d *dbSight) { st := *d.last; st.ReplayPos = 1000; d.last = &st })
	}
	ask(t, []question{{name: "not replayed", ready: ready, ask: func(s *stage) bool { return s.divergedFrom(s.a, s.m) }, want: false, turns: []turn{
		{"replayed", func(s *stage) { s.mem.dbs["a"].last.ReplayPos = 1001 }},
		{"of a primary, which wrote it", func(s *stage) { s.mem.dbs["a"].last.Primary = true }},
		{"nobody knows what is replayed", func(s *stage) { s.mem.dbs["a"].last.ReplayPos = 0 }},
		{"never reported", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.last = nil }) }},
	}}})
}

func TestHowFarACandidateMayLag(t *testing.T) {
	behind := func(by wal.LSN) func(*stage) {
		return func(s *stage) { s.m.Status.XLogPos = s.a.Status.XLogPos + wal.LSN(s.settings.MaxStandbyLag) + by }
	}
	unheard := func(s *stage) { behind(1)(s); s.keeper(s.a, unheardSinceTheCut) }
	receiving := func(s *stage) { behind(1)(s); s.says(s.a).ReceiverUp = true }
	late := newStage(false).reportDeadline()
	ask(t, []question{
		{name: "as far as is allowed", ready: behind(0), ask: func(s *stage) bool { return s.lagAcceptable(s.a, s.m) }, want: true, turns: []turn{
			{"not a byte more", behind(1)},
			{"nor for what it may receive while clients are led to the master", func(s *stage) { receiving(s); s.cd.Proxy.Spec.MasterDBUID = "m" }},
			{"nor when it has had the time to report", func(s *stage) { unheard(s); s.Now = late + 1 }},
			{"nor when it has had the time to receive", func(s *stage) { receiving(s); s.Now = cutAt + finalWait + 1 }},
		}, same: []turn{
			{"more until it has reported since the cut", func(s *stage) { unheard(s); s.Now = late }},
			{"more while it receives", func(s *stage) { receiving(s); s.Now = cutAt + finalWait }},
		}},
	})
}

func TestWhichKeepersAndDBsAreRemoved(t *testing.T) {
	gone := func(uid string) func(*stage) bool { return func(s *stage) bool { return s.cd.DBs[uid] == nil } }
	after := func(do func(*stage), then func(*stage) bool) func(*stage) bool {
		return func(s *stage) bool { do(s); return then(s) }
	}
	forgotten := newStage(false).settings.DeadKeeperRemovalInterval.Duration
	at := time.Unix(1e9, 0)
	oldMaster := func(s *stage) {
		s.a.Spec.Role, s.a.Spec.FollowConfig = cluster.RoleMaster, nil
		s.cd.Proxy.Spec.MasterDBUID = "m"
		s.sight(s.m, func(d *dbSight) { d.unappliedSince = s.Now })
	}
	stuck := func(s *stage) {
		s.m.Status.OlderWalFile, s.m.Status.XLogPos = wal.SegmentName(1, 16<<20, 16<<20), 17<<20
		s.sight(s.a, func(d *dbSight) { d.position, d.positionSince = 1000, cutAt })
		s.Now = cutAt + stuckAfter*s.settings.SleepInterval.Duration + 1
	}
	ask(t, []question{
		{name: "a keeper that was dead for long", ready: func(s *stage) {
			s.cd.Keepers["new"] = &cluster.Keeper{UID: "new", Status: cluster.KeeperStatus{LastHealthyTime: at}}
			s.Wall = at.Add(forgotten + 1)
		}, ask: after(func(s *stage) { s.removeDeadKeepers() }, func(s *stage) bool { return s.cd.Keepers["new"] == nil }), want: true, turns: []turn{
			{"not before", func(s *stage) { s.Wall = at.Add(forgotten) }},
			{"not one that lives", func(s *stage) { s.cd.Keepers["new"].Status.Healthy = true }},
			{"not one that has a db", func(s *stage) { s.a.Spec.KeeperUID = "new" }},
		}},
		{name: "an old master", sync: true, ready: oldMaster, ask: after(func(s *stage) { s.removeOldMasters(s.m) }, gone("a")), want: true, turns: []turn{
			{"not before the new one's standbys are known in sync", func(s *stage) { s.elected(); s.m.Status.SynchronousStandbys = nil }},
			{"not before clients are forwarded to the new one", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }},
			{"not a standby", func(s *stage) { s.a.Spec.Role = cluster.RoleStandby }},
		}, same: []turn{
			{"when they don't come", func(s *stage) {
				s.elected()
				s.m.Status.SynchronousStandbys = nil
				s.Now += s.settings.FailInterval.Duration + 1
			}},
			{"where it waits for none", func(s *stage) { s.elected(); s.m.Status.SynchronousStandbys, s.m.Spec.SynchronousStandbys = nil, nil }},
			{"where none is known and it was elected long ago", func(s *stage) { s.m.Status.SynchronousStandbys = nil }},
			{"without synchronous replication", func(s *stage) {
				s.elected()
				s.m.Status.SynchronousStandbys, s.m.Spec.SynchronousReplication = nil, false
			}},
		}},
		{name: "a standby whose WAL its master no longer has", ready: stuck, ask: after(func(s *stage) { s.removeStuck(s.m) }, gone("a")), want: true, turns: []turn{
			{"not at once", func(s *stage) { s.Now-- }},
			{"not where it is still there", func(s *stage) { s.a.Status.XLogPos = 16 << 20 }},
			{"not a sick one", func(s *stage) { s.a.Status.Healthy = false }},
			{"not one that is still copied", func(s *stage) { s.a.Generation = 1 }},
			{"not one of which nobody has seen a position", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.position = 0 }) }},
			{"not an old master", oldMaster},
			{"not where nobody knows what is there", func(s *stage) { s.m.Status.OlderWalFile = "" }},
		}},
		{name: "standbys beyond what the spec asks for", ready: func(s *stage) { s.settings.MaxStandbysPerSender = 1 }, ask: after(func(s *stage) { s.countStandbys(s.m) }, gone("b")), want: true, turns: []turn{
			{"not as many as that", func(s *stage) { s.settings.MaxStandbysPerSender = 2 }},
			{"the one that is behind", func(s *stage) { s.a.Status.XLogPos = 999 }},
			{"not one that commits wait for", func(s *stage) { s.m.Spec.SynchronousStandbys = []string{"b"} }},
		}, same: []turn{{"a sick one", func(s *stage) { s.b.Status.Healthy = false }}}},
		{name: "a keeper without a db gets one", ready: func(s *stage) {
			s.cd.Keepers["new"] = &cluster.Keeper{UID: "new", Status: cluster.KeeperStatus{Healthy: true}}
		}, ask: after(func(s *stage) { s.countStandbys(s.m) }, func(s *stage) bool { return s.cd.DBs["new"] != nil }), want: true, turns: []turn{
			{"not a sick one", func(s *stage) { s.cd.Keepers["new"].Status.Healthy = false }},
			{"not one that an operator failed", func(s *stage) { s.forced["new"] = true }},
			{"not where there are enough", func(s *stage) { s.settings.MaxStandbysPerSender = 2 }},
			{"nor will be", func(s *stage) {
				s.settings.MaxStandbysPerSender = 2
				s.a.Generation++
				s.sight(s.a, func(d *dbSight) { d.unappliedSince = s.Now })
			}},
			{"nor once those are made that are under way", func(s *stage) {
				s.settings.MaxStandbysPerSender = 2
				s.a.Status.CurrentGeneration, s.a.Generation = 0, 1
				s.sight(s.a, func(d *dbSight) { d.unappliedSince = s.Now })
			}},
		}},
	})
}

func TestTheMasterKnowsWhoFollowsIt(t *testing.T) {
	ask(t, []question{{name: "its standbys", ask: func(s *stage) bool {
		s.setFollowers()
		return slices.Equal(s.m.Spec.Followers, []string{"a", "b"})
	}, want: true, turns: []turn{
		{"not one that follows another", func(s *stage) { s.a.Spec.FollowConfig.DBUID = "b" }},
		{"not one that follows nobody", func(s *stage) { s.a.Spec.FollowConfig = nil }},
		{"not one that follows a primary outside", func(s *stage) { s.a.Spec.FollowConfig.Type = cluster.FollowExternal }},
		{"none while the cluster is made", func(s *stage) { s.cd.Cluster.Status.Phase = cluster.Initializing }},
		{"none without a master", func(s *stage) { s.cd.Cluster.Status.Master = "" }},
	}}})
}

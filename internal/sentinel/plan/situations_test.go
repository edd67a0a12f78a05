package plan

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// TestSituations plays a few stories, stops at each step that the sentinel takes, and
// asks what it would do if one thing were different: a report, a record, a setting,
// the time. So a condition that is dropped or turned around shows somewhere. The
// outcome is testdata/situations; what isn't listed changes nothing. After a change of
// the decisions, write it anew by
//
//	go test ./internal/sentinel/plan -update
//
// and read the diff: each line is a sentence about what sentinels do now.
func TestSituations(t *testing.T) {
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			file := "testdata/situations/" + name + ".txt"
			told := tellStory(t, story)
			if *update {
				if err := os.WriteFile(file, []byte(told), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got, want := strings.Split(told, "\n"), strings.Split(string(b), "\n")
			for i := range min(len(got), len(want)) {
				if got[i] != want[i] {
					t.Fatalf("%s:%d: got\n%s\nwant\n%s\nIf that is meant, run this test with -update and read the diff", file, i+1, got[i], want[i])
				}
			}
			if len(got) != len(want) {
				t.Errorf("%s: %d lines, want %d", file, len(got), len(want))
			}
		})
	}
}

// stories are scripts; their first steps, up to "look", are not asked about.
var stories = map[string]string{
	"failover": `
keeper k1 k2 k3
proxy p1
tick 30s
look
write 500 k1 k2
silence k1
tick 23s`,
	"failover_sync": `
spec {"synchronousReplication":true}
keeper k1 k2 k3
proxy p1
tick 30s
look
silence k1
tick 23s`,
	"failover_old": `
spec {"synchronousReplication":true}
old-keeper k1 k2
keeper k3
old-proxy p1
tick 30s
look
silence k1
tick 30s`,
	"elected_dies": `
spec {"synchronousReplication":true}
keeper k1 k2 k3
proxy p1
tick 30s
hold k2
silence k1
tick 21s
look
silence k2
speak k1
tick 23s`,
	"death": `
spec {"synchronousReplication":true}
keeper k1 k2 k3
proxy p1
tick 30s
look
suspect p1 k3
dead k1
refuses k1
inch 2s`,
	"switchover": `
keeper k1 k2 k3
proxy p1
tick 30s
look
switchover
inch 2s`,
	"switchover_sync": `
spec {"synchronousReplication":true}
keeper k1 k2 k3
proxy p1
tick 30s
look
switchover k2
lags k2
write 100 k1 k2 k3
inch 1s
catches-up k2
inch 2s`,
	"failkeeper": `
keeper k1 k2 k3
proxy p1
tick 30s
look
fail k1
inch 2s`,
	"failkeeper_stuck": `
keeper k1 k2 k3
proxy p1
tick 30s
look
stuck k1
write 500 k1
fail k1
inch 8s`,
	"standby_dies": `
spec {"synchronousReplication":true,"maxSynchronousStandbys":2}
keeper k1 k2 k3 k4
proxy p1
tick 30s
look
dead k2
inch 2s
tick 25s`,
}

// tellStory tells what the sentinel does at each step, and would do otherwise.
func tellStory(t testing.TB, story string) string {
	var out strings.Builder
	w := newWorld(t)
	w.onStep = func(in Input, mem Memory) { tellMoment(&out, in, mem) }
	w.play(story)
	return out.String()
}

// tellMoment tells what the sentinel does now, and what it would do if one thing were
// different.
func tellMoment(out *strings.Builder, in Input, mem Memory) {
	normal := decided(Next(copied(in, mem)))
	fmt.Fprintf(out, "%s: %s\n", in.Now-time.Hour, strings.Join(normal, "; "))
	groups := map[string][]string{}
	var order []string
	for _, s := range differences(in, mem) {
		in, mem := copied(in, mem)
		s.is(&in, &mem)
		got := changed(normal, decided(Next(in, mem)))
		if got == "" {
			continue
		}
		if groups[got] == nil {
			order = append(order, got)
		}
		groups[got] = append(groups[got], s.name)
	}
	for _, got := range order {
		fmt.Fprintf(out, "\t%s: %s\n", strings.Join(groups[got], ", "), got)
	}
}

// changed tells what is decided that otherwise isn't, and what isn't that otherwise is.
func changed(normal, got []string) string {
	var out []string
	for _, s := range got {
		if !slices.Contains(normal, s) {
			out = append(out, s)
		}
	}
	for _, s := range normal {
		what, _, _ := strings.Cut(s, ":")
		if !slices.ContainsFunc(got, func(g string) bool { return strings.HasPrefix(g, what) }) {
			out = append(out, "not "+what)
		}
	}
	return strings.Join(out, "; ")
}

// copied returns what can be changed without changing the original.
func copied(in Input, mem Memory) (Input, Memory) {
	in.Data, in.Forked = in.Data.Clone(), slices.Clone(in.Forked)
	in.NewUID = func() string { return "new" }
	mem.keepers, mem.dbs, mem.proxies = maps.Clone(mem.keepers), maps.Clone(mem.dbs), maps.Clone(mem.proxies)
	return in, mem
}

// difference is one thing that is other than in the story.
type difference struct {
	name string
	is   func(*Input, *Memory)
}

// differences lists all that are asked about.
func differences(in Input, mem Memory) []difference {
	out := slices.Clone(general)
	for _, uid := range cluster.SortedKeys(in.Data.DBs) {
		for _, r := range reported {
			out = append(out, difference{uid + " " + r.name, func(in *Input, mem *Memory) {
				k := in.Data.DBs[uid].Spec.KeeperUID
				s, db := mem.keepers[k], mem.dbs[uid]
				if s.info.PostgresState == nil {
					return
				}
				st := *s.info.PostgresState
				s.info.PostgresState = &st
				r.is(&st)
				if db.last != nil && st.Healthy {
					db.last = &st
				}
				mem.keepers[k], mem.dbs[uid] = s, db
			}})
		}
		for _, s := range seen {
			out = append(out, difference{uid + " " + s.name, func(in *Input, mem *Memory) {
				db := in.Data.DBs[uid]
				keeper, sight := mem.keepers[db.Spec.KeeperUID], mem.dbs[uid]
				s.is(in, mem, db, &keeper, &sight)
				mem.keepers[db.Spec.KeeperUID], mem.dbs[uid] = keeper, sight
			}})
		}
	}
	for _, uid := range cluster.SortedKeys(mem.proxies) {
		for _, p := range promised {
			out = append(out, difference{uid + " " + p.name, func(in *Input, mem *Memory) {
				s := mem.proxies[uid]
				p.is(&s, in)
				mem.proxies[uid] = s
			}})
		}
	}
	return out
}

const soMuch = 20 << 20 // bytes that no candidate may lag

// move has the db stand elsewhere. A keeper of 0.17 tells no replay position.
func move(st *cluster.PostgresState, bytes int64) {
	st.XLogPos += wal.LSN(bytes)
	if st.ReplayPos != 0 {
		st.ReplayPos += wal.LSN(bytes)
	}
}

// reported are differences in what a keeper reports of its db.
var reported = []struct {
	name string
	is   func(*cluster.PostgresState)
}{
	{"of another db", func(st *cluster.PostgresState) { st.UID = "another" }},
	{"sick", func(st *cluster.PostgresState) { st.Healthy = false }},
	{"with failed starts", func(st *cluster.PostgresState) { st.Healthy, st.StartFailures = false, 2 }},
	{"primary or not", func(st *cluster.PostgresState) { st.Primary = !st.Primary }},
	{"of another system", func(st *cluster.PostgresState) { st.SystemID = "another" }},
	{"on the next timeline", func(st *cluster.PostgresState) {
		st.TimelinesHistory = append(slices.Clone(st.TimelinesHistory), cluster.TimelineHistory{TimelineID: st.TimelineID, SwitchPoint: st.XLogPos - 1})
		st.TimelineID++
	}},
	{"on the timeline before", func(st *cluster.PostgresState) { st.TimelineID, st.TimelinesHistory = st.TimelineID-1, nil }},
	{"a byte ahead", func(st *cluster.PostgresState) { move(st, 1) }},
	{"a byte behind", func(st *cluster.PostgresState) { move(st, -1) }},
	{"far ahead", func(st *cluster.PostgresState) { move(st, soMuch) }},
	{"recovering", func(st *cluster.PostgresState) { st.ReplayPos = 0 }},
	{"with WAL to replay", func(st *cluster.PostgresState) { st.ReplayPos -= 2 }},
	{"receiving or not", func(st *cluster.PostgresState) { st.ReceiverUp = !st.ReceiverUp }},
	{"of the generation before", func(st *cluster.PostgresState) { st.Generation-- }},
	{"of a later generation", func(st *cluster.PostgresState) { st.Generation++ }},
	{"with the list before", func(st *cluster.PostgresState) { st.SyncGeneration-- }},
	{"with nobody in sync", func(st *cluster.PostgresState) { st.SynchronousStandbys = nil }},
	{"in doubt of its list", func(st *cluster.PostgresState) { st.UnverifiedStandbys = st.SynchronousStandbys }},
	{"in need of a copy", func(st *cluster.PostgresState) { st.Forked = true }},
	{"without a login", func(st *cluster.PostgresState) { st.Healthy, st.LoginError = false, "no role" }},
}

// seen are differences in what is stored of a db and its keeper, and remembered.
var seen = []struct {
	name string
	is   func(in *Input, mem *Memory, db *cluster.DB, k *keeperSight, s *dbSight)
}{
	{"unreported", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.info.PostgresState = nil }},
	{"of 0.17", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, s *dbSight) {
		k.info.Features, s.replay.position = nil, 0 // it never told that
	}},
	{"silent", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.since = 0 }},
	{"unheard", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.proven = false }},
	{"unheard since the cut", func(_ *Input, mem *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.since = mem.route.since - 1 }},
	{"heard again", func(in *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) {
		k.since, k.proven, k.dead = in.Now, true, false
	}},
	{"dead", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.dead = true }},
	{"stopping", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.info.Stopping = true }},
	{"leaving", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.info.Draining = true }},
	{"to restart", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.info.Downtime = "restart" }},
	{"of another process", func(_ *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) { k.info.BootUUID = "another" }},
	{"suspecting", func(in *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) {
		k.info.Suspect = in.Data.Cluster.Status.Master
	}},
	{"no master", func(in *Input, _ *Memory, db *cluster.DB, k *keeperSight, _ *dbSight) {
		k.info.CanBeMaster, in.Data.Keepers[db.Spec.KeeperUID].Status.CanBeMaster = new(bool), new(bool)
	}},
	{"never synchronous", func(in *Input, _ *Memory, db *cluster.DB, k *keeperSight, _ *dbSight) {
		k.info.CanBeSynchronousReplica, in.Data.Keepers[db.Spec.KeeperUID].Status.CanBeSynchronousReplica = new(bool), new(bool)
	}},
	{"failed by an operator", func(in *Input, _ *Memory, db *cluster.DB, _ *keeperSight, _ *dbSight) {
		in.Data.Keepers[db.Spec.KeeperUID].Status.ForceFail = true
	}},
	{"handed over or not", func(in *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) {
		if h := k.info.Handover; h != nil {
			next := *h
			next.Stopped, next.Position = !h.Stopped, 1000
			k.info.Handover = &next
		}
	}},
	{"handed over elsewhere", func(in *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) {
		if h := k.info.Handover; h != nil {
			next := *h
			next.Position++
			k.info.Handover = &next
		}
	}},
	{"of an earlier attempt", func(in *Input, _ *Memory, _ *cluster.DB, k *keeperSight, _ *dbSight) {
		if h := k.info.Handover; h != nil {
			next := *h
			next.Attempt = "earlier"
			k.info.Handover = &next
		}
	}},
	{"failing for long", func(_ *Input, _ *Memory, _ *cluster.DB, _ *keeperSight, s *dbSight) {
		s.failing, s.failingSince = true, 0
	}},
	{"failing just now", func(in *Input, _ *Memory, _ *cluster.DB, _ *keeperSight, s *dbSight) {
		s.failing, s.failingSince = true, in.Now
	}},
	{"cut off", func(_ *Input, _ *Memory, _ *cluster.DB, _ *keeperSight, s *dbSight) {
		s.cutOff, s.cutOffSince = true, 0
	}},
	{"sent nothing", func(_ *Input, _ *Memory, _ *cluster.DB, _ *keeperSight, s *dbSight) {
		s.missing, s.missingSince = true, 0
	}},
	{"sent nothing just now", func(in *Input, _ *Memory, _ *cluster.DB, _ *keeperSight, s *dbSight) {
		s.missing, s.missingSince = true, in.Now
	}},
	{"late with its generation", func(_ *Input, _ *Memory, db *cluster.DB, _ *keeperSight, s *dbSight) {
		db.Generation++
		s.unappliedSince = 0
	}},
	{"with a new generation", func(in *Input, _ *Memory, db *cluster.DB, _ *keeperSight, s *dbSight) {
		db.Generation++
		s.unappliedSince = in.Now
	}},
	{"without a first generation", func(_ *Input, _ *Memory, db *cluster.DB, k *keeperSight, s *dbSight) {
		db.Status.CurrentGeneration, k.info.PostgresState, s.last = 0, nil, nil
	}},
	{"recorded as sick", func(_ *Input, _ *Memory, db *cluster.DB, _ *keeperSight, _ *dbSight) { db.Status.Healthy = false }},
	{"with lost WAL", func(in *Input, _ *Memory, db *cluster.DB, _ *keeperSight, _ *dbSight) {
		in.Replayed.DBs = maps.Clone(in.Replayed.DBs)
		if in.Replayed.DBs == nil {
			in.Replayed.DBs = map[string]cluster.Replayed{}
		}
		in.Replayed.DBs[db.UID] = cluster.Replayed{Position: 900, LostFrom: 1 << 40, Losses: 1}
	}},
	{"forked", func(in *Input, _ *Memory, db *cluster.DB, _ *keeperSight, _ *dbSight) {
		in.Forked = append(in.Forked, db.UID)
	}},
	{"gone", func(in *Input, _ *Memory, db *cluster.DB, _ *keeperSight, _ *dbSight) { delete(in.Data.DBs, db.UID) }},
}

// promised are differences in what is known of a proxy.
var promised = []struct {
	name string
	is   func(*proxySight, *Input)
}{
	{"behind", func(s *proxySight, _ *Input) { s.info.Generation = 1 }},
	{"up to date", func(s *proxySight, in *Input) { s.info.Generation = in.Data.Proxy.Generation }},
	{"gone", func(s *proxySight, _ *Input) { s.present = false }},
	{"gone for long", func(s *proxySight, _ *Input) { s.present, s.since = false, 0 }},
	{"of 0.17", func(s *proxySight, _ *Input) { s.info.Features = nil }},
	{"of 0.17, behind", func(s *proxySight, _ *Input) { s.info.Features, s.info.Generation = nil, 1 }},
	{"behind and exited", func(s *proxySight, _ *Input) { s.exited, s.info.Generation = true, 1 }},
	{"silent", func(s *proxySight, in *Input) { s.since = in.Now - 10*time.Second }},
	{"unheard", func(s *proxySight, _ *Input) { s.proven = false }},
	{"never seen", func(s *proxySight, in *Input) { *s = proxySight{since: in.Now} }},
	{"trusting", func(s *proxySight, _ *Input) { s.info.Suspect = "" }},
	{"suspecting", func(s *proxySight, in *Input) { s.info.Suspect = in.Data.Cluster.Status.Master }},
	{"hearing of the master", func(s *proxySight, in *Input) { s.since, s.info.MasterSeen = in.Now, time.Millisecond }},
	{"not hearing from it", func(s *proxySight, in *Input) { s.info.Unanswered = in.Data.Cluster.Status.Master }},
}

// record returns a difference in a record that may not be there.
func record[T any](name string, of func(*Input) **T, edit func(*T)) difference {
	return difference{name, func(in *Input, _ *Memory) {
		if at := of(in); *at != nil {
			next := **at
			edit(&next)
			*at = &next
		}
	}}
}

func election(name string, edit func(*ElectionRecord)) difference {
	return record("election "+name, func(in *Input) **ElectionRecord { return &in.Election }, edit)
}

func handover(name string, edit func(*cluster.Switchover)) difference {
	return record("switchover "+name, func(in *Input) **cluster.Switchover { return &in.Switchover }, edit)
}

func request(name string, edit func(*cluster.SwitchoverRequest)) difference {
	return record("request "+name, func(in *Input) **cluster.SwitchoverRequest { return &in.Request }, edit)
}

func setting(name string, edit func(*cluster.Spec)) difference {
	return difference{name, func(in *Input, _ *Memory) { edit(in.Data.Cluster.Spec) }}
}

// general are differences that are about no single process.
var general = []difference{
	{"300ms later", func(in *Input, _ *Memory) { in.Now += 300 * time.Millisecond }},
	{"5s later", func(in *Input, _ *Memory) { in.Now += 5 * time.Second }},
	{"a minute later", func(in *Input, _ *Memory) { in.Now += time.Minute }},
	{"route changed just now", func(in *Input, mem *Memory) { mem.route.since = in.Now }},
	{"route changed long ago", func(_ *Input, mem *Memory) { mem.route.since = 1 }},
	{"another route", func(in *Input, _ *Memory) { in.Data.Proxy.Generation++ }},
	{"led elsewhere", func(in *Input, _ *Memory) { in.Data.Proxy.Spec.MasterDBUID = "another" }},
	{"led nowhere", func(in *Input, _ *Memory) { in.Data.Proxy.Spec.MasterDBUID = "" }},
	{"no writes", func(_ *Input, mem *Memory) { mem.written, mem.lastWrite = true, 0 }},
	{"slow read", func(in *Input, _ *Memory) { in.ReadTook = slowStore }},
	{"new leader", func(in *Input, _ *Memory) { in.NewLeader = true }},
	{"no last route", func(in *Input, _ *Memory) { in.LastRoute = nil }},
	{"no inquiry", func(_ *Input, mem *Memory) { mem.deathProbe = deathProbe{} }},
	{"inquiry into another db", func(_ *Input, mem *Memory) { mem.deathProbe.db = "another" }},
	{"inquiry into another process", func(_ *Input, mem *Memory) { mem.deathProbe.boot = "another" }},
	{"inquiry of just now", func(in *Input, mem *Memory) { mem.deathProbe.began = in.Now }},
	{"no dial refused", func(_ *Input, mem *Memory) { mem.deathProbe.refused = nil }},
	{"inquiry after a doubt", func(in *Input, mem *Memory) { mem.nextDeathProbe = in.Now }},
	{"death confirmed", func(in *Input, mem *Memory) {
		mem.deathProbe = deathProbe{db: in.Data.Cluster.Status.Master, began: in.Now, dead: true}
	}},
	{"no election", func(in *Input, _ *Memory) { in.Election = nil }},
	election("of another cluster", func(r *ElectionRecord) { r.ClusterUID = "another" }),
	election("of another db", func(r *ElectionRecord) { r.DB = "another" }),
	election("of another generation", func(r *ElectionRecord) { r.Generation-- }),
	election("without standbys", func(r *ElectionRecord) { r.SynchronousStandbys = nil }),
	election("with another standby", func(r *ElectionRecord) { r.SynchronousStandbys = append([]string{"another"}, r.SynchronousStandbys...) }),
	election("from another timeline", func(r *ElectionRecord) { r.Timeline++ }),
	election("from the timeline before", func(r *ElectionRecord) { r.Timeline-- }),
	election("after another master", func(r *ElectionRecord) { r.Previous = "another" }),
	election("routed or not", func(r *ElectionRecord) { r.Routed = !r.Routed }),
	election("under another route", func(r *ElectionRecord) { r.Route++ }),
	election("with all cut or not", func(r *ElectionRecord) { r.AllCut = !r.AllCut }),
	election("with the old master down or not", func(r *ElectionRecord) { r.PreviousDown = !r.PreviousDown }),
	{"no switchover", func(in *Input, _ *Memory) { in.Switchover = nil }},
	handover("of another cluster", func(s *cluster.Switchover) { s.ClusterUID = "another" }),
	handover("from another master", func(s *cluster.Switchover) { s.Master = "another" }),
	handover("to nobody", func(s *cluster.Switchover) { s.Target = "another" }),
	handover("to the master", func(s *cluster.Switchover) { s.Target = s.Master }),
	handover("preparing", func(s *cluster.Switchover) { s.Phase = cluster.Preparing }),
	handover("cutting", func(s *cluster.Switchover) { s.Phase = cluster.Cutting }),
	handover("stopping", func(s *cluster.Switchover) { s.Phase = cluster.Stopping }),
	handover("shipping", func(s *cluster.Switchover) { s.Phase = cluster.Shipping }),
	handover("electing", func(s *cluster.Switchover) { s.Phase = cluster.Electing }),
	handover("rolling back", func(s *cluster.Switchover) { s.Phase = cluster.RollingBack }),
	handover("of a failed master or not", func(s *cluster.Switchover) { s.Failed = !s.Failed }),
	handover("at another position", func(s *cluster.Switchover) { s.Position++ }),
	handover("at a later position", func(s *cluster.Switchover) { s.Position += soMuch }),
	{"no request", func(in *Input, _ *Memory) { in.Request = nil }},
	request("of another cluster", func(r *cluster.SwitchoverRequest) { r.ClusterUID = "another" }),
	request("from another master", func(r *cluster.SwitchoverRequest) { r.Master = "another" }),
	request("of another time", func(r *cluster.SwitchoverRequest) { r.ID = "another" }),
	request("to nobody", func(r *cluster.SwitchoverRequest) { r.Target = "another" }),
	request("to k1", func(r *cluster.SwitchoverRequest) { r.Target = "k1" }),
	request("to k3", func(r *cluster.SwitchoverRequest) { r.Target = "k3" }),
	request("with force", func(r *cluster.SwitchoverRequest) { r.Force = true }),
	setting("synchronous or not", func(s *cluster.Spec) { on := !s.Settings().SynchronousReplication; s.SynchronousReplication = &on }),
	setting("no minimum", func(s *cluster.Spec) { s.MinSynchronousStandbys = new(uint16) }),
	setting("two at least", func(s *cluster.Spec) { n := uint16(2); s.MinSynchronousStandbys, s.MaxSynchronousStandbys = &n, &n }),
	setting("two at most", func(s *cluster.Spec) { n := uint16(2); s.MaxSynchronousStandbys = &n }),
	setting("one standby only", func(s *cluster.Spec) { n := uint16(1); s.MaxStandbysPerSender = &n }),
	setting("no lag", func(s *cluster.Spec) { s.MaxStandbyLag = new(uint32) }),
	setting("a standby cluster", func(s *cluster.Spec) {
		r := cluster.RoleStandby
		s.Role, s.StandbyConfig = &r, &cluster.StandbyConfig{}
	}),
	setting("delayed replay", func(s *cluster.Spec) { s.PGParameters = map[string]string{"recovery_min_apply_delay": "1h"} }),
	setting("no fast failover", func(s *cluster.Spec) { s.FastFailover = new(bool) }),
}

// decided is a decision in words.
func decided(d Decision) []string {
	var out []string
	tell := func(prefix string, e event.Event) {
		words := []string{prefix + string(e.Code)}
		for _, w := range []string{e.DB, e.Keeper, e.Proxy} {
			if w != "" {
				words = append(words, w)
			}
		}
		why := []rune(e.Why)
		if len(why) > 50 {
			why = append(why[:50], '…')
		}
		out = append(out, strings.Join(words, " ")+strings.TrimSuffix(": "+string(why), ": "))
	}
	for _, e := range d.Events {
		tell("", e)
	}
	for _, e := range d.Waiting {
		tell("(", e)
		out[len(out)-1] += ")"
	}
	switch {
	case d.Probe != nil && d.Probe.Ping != nil:
		out = append(out, "pings "+d.Probe.Keeper)
	case d.Probe != nil:
		out = append(out, "dials")
	}
	if d.Data != nil {
		for _, uid := range cluster.SortedKeys(d.Data.DBs) {
			db := d.Data.DBs[uid]
			if db.Spec.SynchronousReplication {
				out = append(out, fmt.Sprintf("%s waits for %v, in sync %v", uid, slices.Concat(db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys), db.Status.SynchronousStandbys))
			}
		}
		for _, x := range d.Ext {
			if x.Name != cluster.ExtReplayed {
				out = append(out, map[bool]string{true: "-", false: "+"}[x.Value == nil]+x.Name)
			}
		}
	}
	return out
}

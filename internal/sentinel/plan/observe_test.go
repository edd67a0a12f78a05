package plan

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// The store was out of reach, so no keeper can have reported: the first write that
// succeeds again shows that the store is there, and nothing of them (doc/protocol.md S7).
func TestAWriteAfterAGapStartsEachSilenceAnew(t *testing.T) {
	first := WriteSucceeded(Memory{keepers: map[string]keeperSight{"k": {since: 1, proven: true}}}, (&cluster.Spec{}).Settings(), time.Hour)
	if k := first.keepers["k"]; k.since != 1 {
		t.Errorf("before the first read there is no gap, and the keeper is silent since %s", k.since)
	}
	set := (&cluster.Spec{}).Settings()
	gap := readGap(set.SleepInterval.Duration)
	for _, tt := range []struct {
		after  time.Duration
		proven bool
	}{{gap, true}, {gap + 1, false}} {
		seen := time.Hour
		mem := Memory{read: true, lastRead: seen, keepers: map[string]keeperSight{"k": {since: seen, proven: true}}, dbs: map[string]dbSight{"db": {failingSince: seen}}}
		now := seen + tt.after
		since := seen
		if !tt.proven {
			since = now
		}
		got := WriteSucceeded(mem, set, now)
		if k := got.keepers["k"]; k.proven != tt.proven || k.since != since || got.dbs["db"].failingSince != since {
			t.Errorf("%s after the last read the keeper is %+v and the db %+v, want proven %t and since %s", tt.after, k, got.dbs["db"], tt.proven, since)
		}
	}
}

// A sentinel writes its first heartbeat before it looks. What is in the store by then may
// have been left by a process that has died.
func TestWhatIsThereAtTheFirstLookMayBeACorpses(t *testing.T) {
	v := onlyDB(nil, 0)
	v.Keepers["k"] = cluster.KeeperInfo{UID: "k", ClusterUID: "c", InfoUID: "1"}
	v.Proxies = map[string]cluster.ProxyInfo{"p": {UID: "p", InfoUID: "1"}}
	for _, linearizable := range []bool{false, true} {
		mem := WriteSucceeded(Memory{}, (&cluster.Spec{}).Settings(), time.Hour)
		mem = Observe(mem, v, time.Hour, linearizable)
		if mem.keepers["k"].proven || mem.proxies["p"].proven {
			t.Errorf("linearizable %t: what was there counts as alive: %+v, %+v", linearizable, mem.keepers["k"], mem.proxies["p"])
		}
	}
}

// Where a DB stood when it failed is what was seen of it last: by this sentinel, or by
// another one that led meanwhile, which the cluster data shows (doc/protocol.md S9).
func TestWhereAFailedDBStood(t *testing.T) {
	for _, tt := range []struct {
		name      string
		timeline  uint64 // recorded, with the position
		position  wal.LSN
		remembers bool
	}{
		{"recorded before", 2, 99, true},
		{"recorded just then", 2, 100, true},
		{"recorded later", 2, 101, false},
		{"recorded on the timeline before", 1, 200, true},
		{"recorded on a later timeline", 3, 50, false},
	} {
		v := onlyDB(&cluster.PostgresState{UID: "db", Healthy: true, TimelineID: 2, XLogPos: 100}, 0)
		mem := Observe(Memory{}, v, time.Second, true)
		v.Keepers["k"] = cluster.KeeperInfo{UID: "k", ClusterUID: "c", InfoUID: "2", PostgresState: &cluster.PostgresState{UID: "db"}}
		v.Data.DBs["db"].Status.TimelineID, v.Data.DBs["db"].Status.XLogPos = tt.timeline, tt.position
		if got := Observe(mem, v, 2*time.Second, true).dbs["db"].last != nil; got != tt.remembers {
			t.Errorf("%s: remembers its own last report: %t, want %t", tt.name, got, tt.remembers)
		}
	}
}

// The operator writes the new password into the keepers' files. The standbys' keepers may read it a
// moment before the master's, which is no reason to replace the master.
func TestADBIsWellOnlySinceItsKeeperCanLogIn(t *testing.T) {
	var mem Memory
	for i, noLogin := range []string{"", "refused", "refused", "", ""} {
		v := onlyDB(&cluster.PostgresState{UID: "db", Healthy: true, LoginError: noLogin}, 0)
		info := v.Keepers["k"]
		info.InfoUID = string(rune('a' + i))
		v.Keepers["k"] = info
		mem = Observe(mem, v, time.Duration(i+1)*time.Second, true)
	}
	if got := mem.dbs["db"].wellSince; got != 3*time.Second {
		t.Errorf("it counts as well since %s, want since the last refusal, at 3s", got)
	}
}

// How long clients had no master counts from when a process first said that it had lost it.
func TestSinceWhenAProcessSuspectsTheMaster(t *testing.T) {
	var mem Memory
	for i, tt := range []struct {
		suspect string
		since   time.Duration // in seconds
	}{{"", 1}, {"db", 2}, {"db", 2}, {"other", 4}, {"db", 5}} {
		v := onlyDB(nil, 0)
		uid := string(rune('a' + i))
		v.Keepers["k"] = cluster.KeeperInfo{UID: "k", ClusterUID: "c", InfoUID: uid, Suspect: tt.suspect}
		v.Proxies = map[string]cluster.ProxyInfo{"p": {UID: "p", InfoUID: uid, Suspect: tt.suspect}}
		mem = Observe(mem, v, time.Duration(i+1)*time.Second, true)
		if k, p := mem.keepers["k"].suspect, mem.proxies["p"].suspect; tt.suspect != "" && (k != tt.since*time.Second || p != k) {
			t.Errorf("after %d reports the keeper has suspected %q since %s, and the proxy since %s; want %ds", i+1, tt.suspect, k, p, tt.since)
		}
	}
}

// A keeper that was started again runs in another container than the one that has ended.
func TestTheEndOfAnEarlierContainerIsNoDeath(t *testing.T) {
	for boot, want := range map[string]ContainerState{"now": ContainerEnded, "before": ContainerRuns} {
		mem := Memory{keepers: map[string]keeperSight{"k": {info: cluster.KeeperInfo{BootUUID: "now"}}}}
		if got := ContainerIs(mem, "k", boot, ContainerEnded, time.Second).keepers["k"].container; got != want {
			t.Errorf("after the end of the container of process %q that of the present one is %q, want %q", boot, got, want)
		}
	}
}

func TestWhenTheStoreTakesNoWrites(t *testing.T) {
	set := (&cluster.Spec{}).Settings()
	gap := readGap(set.SleepInterval.Duration)
	mem := WriteSucceeded(Memory{}, set, time.Hour)
	if (Memory{}).writesFailed(set, time.Hour) || mem.writesFailed(set, time.Hour+gap) || !mem.writesFailed(set, time.Hour+gap+1) {
		t.Errorf("want that after a write and more than %s", gap)
	}
}

// The answer may be seen in the very moment in which the store says that the ping
// was written.
func TestAnAnswerAtOnceIsOne(t *testing.T) {
	v := onlyDB(nil, 0)
	v.Keepers["k"] = cluster.KeeperInfo{UID: "k", InfoUID: "1"}
	ask := Probe{Keeper: "k", Ping: &cluster.PingRequest{}, standby: true}
	for _, tt := range []struct {
		seen time.Duration
		want bool
	}{{time.Second - 1, true}, {time.Second, false}, {time.Second + 1, false}} {
		mem := PingWritten(Observe(Memory{}, v, tt.seen, true), ask, time.Second)
		p := &pass{Input: Input{View: v, Moment: Moment{Now: 2 * time.Second}}, mem: mem, cd: v.Data}
		if got := p.leftPingUnanswered(v.Data.DBs["db"]); got != tt.want {
			t.Errorf("asked at 1s, heard of at %s: unanswered = %t, want %t", tt.seen, got, tt.want)
		}
	}
}

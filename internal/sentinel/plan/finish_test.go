package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

func TestPositionsAreWrittenOncePerSleepInterval(t *testing.T) {
	w := newWorld(t)
	w.run("keeper k1 k2\nproxy p1\ntick 30s")
	idleSince := w.cd.ChangeTime
	if w.run("tick 60s"); !w.cd.ChangeTime.Equal(idleSince) {
		t.Errorf("an idle cluster was written %s after its last change", w.cd.ChangeTime.Sub(idleSince))
	}

	writes := 0
	for range 30 {
		before := w.cd.ChangeTime
		if w.run("write 100 k1 k2\ntick 1s"); !w.cd.ChangeTime.Equal(before) {
			writes++
		}
	}
	if writes != 6 {
		t.Errorf("positions that change every second were written %d times in 30 s, want 6", writes)
	}

	w.run("tick 5s")
	for uid, db := range w.cd.DBs {
		if got, want := db.Status.XLogPos, w.keeperOf(uid).position; got != want {
			t.Errorf("recorded position of %s is %d, want %d", uid, got, want)
		}
	}
}

// The keeper's info may expire before failInterval, and then nothing else shows that it was stopped.
func TestShutdownOfKeeperIsWrittenAtOnce(t *testing.T) {
	w := newWorld(t)
	w.run("keeper k1 k2\nproxy p1\ntick 30s\nstop k2\ntick 2s")
	if got := w.cd.Keepers["k2"].Status; got.Ended != cluster.Stopped || !got.Healthy {
		t.Errorf("the stored status is %+v, want a stopped keeper that has not failed yet", got)
	}
}

func TestNewLeaderWritesOnce(t *testing.T) {
	w := newWorld(t)
	w.run("keeper k1 k2\nproxy p1\ntick 30s")
	in := w.input()
	if d := Next(in, w.state); d.Data != nil {
		t.Fatalf("the leader of an idle cluster writes: %+v", d.Events)
	}

	in.NewLeader, in.Wall = true, in.Wall.Add(time.Minute)
	d := Next(in, w.state)
	if d.Data == nil {
		t.Fatal("a new leader writes nothing")
	}
	for uid, k := range d.Data.Keepers {
		if !k.Status.LastHealthyTime.Equal(in.Wall) {
			t.Errorf("keeper %s was last healthy at %s, want now", uid, k.Status.LastHealthyTime)
		}
	}

	empty := newWorld(t).input()
	if empty.NewLeader = true; Next(empty, detector.State{}).Data != nil {
		t.Error("the new leader of an empty cluster writes")
	}
}

func TestStaleRecordsAreRefreshed(t *testing.T) {
	written := time.Unix(1e9, 0)
	since := func(d time.Duration) fixture.Edit { return func(f *fixture.Cluster) { f.Wall = written.Add(d) } }
	moved := fixture.AtPosition(1001, "a")
	healthyAfter := func(d time.Duration) fixture.Edit {
		return func(f *fixture.Cluster) { f.A.Keeper.Status.LastHealthyTime = written.Add(d) }
	}
	stale := func(d *draft) bool { return healthyTimesStale(d) || positionsStale(d) }

	p := check(t, stale, since(time.Hour), healthyAfter(0), func(f *fixture.Cluster) {
		f.Data.ChangeTime = written
		f.Stored = f.Data.Clone()
	})
	p.False("unchanged")
	p.True("new position", moved, since(sleepInterval))
	p.False("new position soon after a write", moved, since(sleepInterval-1))
	p.False("new position at the time of a write", moved, since(0))
	p.True("new position, the wall clock went back", moved, since(-1))
	p.True("segment removed", func(f *fixture.Cluster) { f.A.Status.OlderWalFile = "x" })
	p.False("recent time of health", healthyAfter(maxHealthyTimeAge))
	p.True("old time of health", healthyAfter(maxHealthyTimeAge+1))
	p.False("old time of health, unhealthy", healthyAfter(maxHealthyTimeAge+1), fixture.KeeperUnhealthy("a"))
	p.False("new DB and keeper", moved, func(f *fixture.Cluster) { f.Stored.DBs["a"], f.Stored.Keepers["ka"] = nil, nil })
}

func TestGenerationIncreasesOnce(t *testing.T) {
	bumpedAfter := func(step func(*draft)) func(*draft) bool {
		return func(d *draft) bool {
			step(d)
			bumpGenerations(d)
			return d.data.DBs["a"].Generation == 3
		}
	}
	elects := func(uid string) func(*draft) { return func(d *draft) { d.elected = &cluster.ElectionRecord{DB: uid} } }
	changed := func(f *fixture.Cluster) { f.A.Spec.MaxStandbys++ }

	p := check(t, bumpedAfter(func(*draft) {}))
	p.False("unchanged")
	p.True("spec changed", changed)
	p.True("already increased", changed, fixture.Converging("a"))
	p.False("new DB", changed, func(f *fixture.Cluster) { delete(f.Stored.DBs, "a") })

	check(t, bumpedAfter(elects("a"))).True("elected")
	check(t, bumpedAfter(elects("b"))).False("another DB elected")

	p = check(t, bumpedAfter(func(d *draft) { d.wal.syncStandbyLost = true }))
	p.True("a master must prove its standbys in sync again", fixture.MasterIs("a"))
	p.False("a standby need not")
}

// protocol.md S11
func TestElectionRecordIsKeptWhileItIsTrue(t *testing.T) {
	record := func(eval func(*cluster.ElectionRecord) bool) fixture.Predicate {
		return check(t, func(d *draft) bool {
			updateElectionRecord(d)
			return eval(d.records.Election)
		}, fixture.Synchronous, fixture.Elected, func(f *fixture.Cluster) { f.Records.Election.AlwaysWaited = true })
	}

	p := record(func(r *cluster.ElectionRecord) bool { return r != nil })
	p.True("unchanged")
	p.False("other standbys", fixture.Listed("a"))
	p.False("an unverified standby", fixture.Unverified("a"), fixture.RoutedTo("m"))
	p.True("an unverified standby, but no clients", fixture.Unverified("a"))

	p = record(func(r *cluster.ElectionRecord) bool { return r.Routed })
	p.False("never routed")
	p.False("no proxy object", noStoredProxy)
	p.True("routed now", fixture.RoutedTo("m"))
	p.True("routed by 0.17, and just fenced", storedRoute("m"))
	p.True("routed earlier", func(f *fixture.Cluster) { f.Records.Election.Routed = true })

	p = record(func(r *cluster.ElectionRecord) bool { return r.AlwaysWaited })
	p.True("commits always waited")
	p.False("0.17 counts standbys of the previous timeline", fixture.Legacy("m"))
	p.True("version unknown to a new leader", fixture.Legacy("m"), fixture.NoHeartbeat("m"))
}

func TestForcedResyncIsDroppedWhenDone(t *testing.T) {
	dropped := func(d *draft) bool {
		dropObsoleteMarks(d)
		return len(d.records.ForceResync) == 0
	}

	p := check(t, dropped, func(f *fixture.Cluster) { f.Records.ForceResync["a"] = cluster.ForceResync{} })
	p.True("done")
	p.True("DB removed", fixture.Removed("a"))
	p.False("pending", func(f *fixture.Cluster) { f.A.Spec.InitMode = cluster.InitResync })
}

func TestMasterListsItsFollowers(t *testing.T) {
	p := fixture.Check(t, func(f *fixture.Cluster) bool {
		updateFollowers(f.Data)
		return slices.Equal(f.M.Spec.Followers, []string{"a", "b"})
	})
	p.True("both standbys")
	p.False("a follows another DB", func(f *fixture.Cluster) { f.A.Spec.FollowConfig.DBUID = "b" })
	p.False("a follows nothing", func(f *fixture.Cluster) { f.A.Spec.FollowConfig = nil })
	p.False("a follows externally", func(f *fixture.Cluster) { f.A.Spec.FollowConfig.Type = cluster.FollowExternal })
	p.False("initializing", initializing)
	p.False("no master", fixture.MasterIs(""))
}

func TestEqualJSONWithNil(t *testing.T) {
	one := new(1)
	if !equalJSON[int](nil, nil) || !equalJSON(one, one) {
		t.Error("a value differs from itself")
	}
	if equalJSON(nil, one) || equalJSON(one, nil) {
		t.Error("nil is equal to 1")
	}
}

package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/fixture"
)

// keeperA records the keepers, and evaluates the status of "ka". It is false if that is not registered.
func keeperA(eval func(cluster.KeeperStatus) bool) func(*draft) bool {
	return func(d *draft) bool {
		recordKeepers(d)
		return d.data.Keepers["ka"] != nil && eval(d.data.Keepers["ka"].Status)
	}
}

func keeperDead(f *fixture.Cluster) { f.A.Keeper.Status.DiedAfter = "i" }

func TestKeeperRegistration(t *testing.T) {
	const gap = sleepInterval * 3 / 2

	p := check(t, keeperA(func(s cluster.KeeperStatus) bool { return s.Healthy }), func(f *fixture.Cluster) {
		delete(f.Data.Keepers, "ka")
	})
	p.True("recent heartbeat", fixture.After(gap))
	p.False("missed a heartbeat", fixture.After(gap+1))
	p.False("info of unknown age", fixture.NoHeartbeat("a"))
	p.False("stopped", fixture.Stopping("a"))
}

func TestKeeperHealthIsRecorded(t *testing.T) {
	timeout, unhealthy := fixture.After(failInterval+1), fixture.KeeperUnhealthy("a")

	p := check(t, keeperA(func(s cluster.KeeperStatus) bool { return s.Healthy }))
	p.True("heartbeat")
	p.True("recovered", unhealthy)
	p.False("timeout", timeout)
	p.False("dead", keeperDead)
	p.True("no evidence", fixture.NoHeartbeat("a"))
	p.False("unhealthy, no evidence", unhealthy, fixture.NoHeartbeat("a"))
	p.True("store outage", timeout, fixture.StoreRejectsWrites)
	p.False("unhealthy, store outage", unhealthy, timeout, fixture.StoreRejectsWrites)
}

func TestKeeperInfoIsRecorded(t *testing.T) {
	copied := keeperA(func(s cluster.KeeperStatus) bool { return s.BootUUID == "new" && s.CanBeMaster != nil })
	p := check(t, copied, func(f *fixture.Cluster) {
		f.A.Heartbeat.Info.BootUUID, f.A.Heartbeat.Info.CanBeMaster = "new", new(false)
	})
	p.True("heartbeat")
	p.False("info of unknown age", fixture.NoHeartbeat("a"))

	recordedDead := func(f *fixture.Cluster) { f.A.Keeper.Status.Ended = cluster.Died }
	p = check(t, keeperA(func(s cluster.KeeperStatus) bool { return s.Ended == cluster.Died }))
	p.True("dead", keeperDead)
	p.False("alive again", recordedDead)
	p.True("no new evidence", recordedDead, fixture.NoHeartbeat("a"))

	p = check(t, keeperA(func(s cluster.KeeperStatus) bool { return s.Ended == cluster.Stopped }))
	p.True("stopped", fixture.Stopping("a"))

	now := time.Unix(1000, 0)
	refreshed := keeperA(func(s cluster.KeeperStatus) bool { return s.LastHealthyTime.Equal(now) })
	p = check(t, refreshed, func(f *fixture.Cluster) {
		f.Wall, f.A.Keeper.Status.LastHealthyTime = now, time.Unix(1, 0)
	})
	p.True("healthy now")
	p.False("info of unknown age", fixture.NoHeartbeat("a"))
	p.False("timeout", fixture.After(failInterval+1))
	p.True("never set", fixture.NoHeartbeat("a"), func(f *fixture.Cluster) {
		f.A.Keeper.Status.LastHealthyTime = time.Time{}
	})
}

// protocol.md S8
func TestReportInvalidatesStandbysInSync(t *testing.T) {
	restored := func(f *fixture.Cluster) { f.M.Report.Generation = 3 }
	record := func(d *draft) *cluster.DB {
		recordDB(d, d.data.Master())
		return d.data.Master()
	}

	p := check(t, func(d *draft) bool {
		master := record(d)
		return slices.Equal(master.Status.SynchronousStandbys, []string{"a", "b"}) && master.Generation == 2
	}, fixture.Synchronous)
	p.True("normal report")
	p.False("store restored", restored)
	p.False("a is unverified", fixture.Unverified("a"))
	p.True("another one is unverified", fixture.Unverified("other"))

	check(t, func(d *draft) bool {
		master := record(d)
		return master.Generation == 4 && master.Status.SynchronousStandbys == nil && d.records.Election == nil
	}, fixture.Elected).True("after a restore the generation is an unused one", restored)
}

func TestForceFailMarkLastsUntilTheElection(t *testing.T) {
	stays := func(keeper string, irreplaceable bool) func(*draft) bool {
		return func(d *draft) bool {
			d.irreplaceable = irreplaceable
			clearForceFailExceptOf(d, d.data.DBs["m"])
			return d.data.Keepers[keeper].Status.ForceFail
		}
	}
	marked := fixture.ForceFailed("m", "a")

	check(t, stays("km", false), marked).True("master being replaced")
	check(t, stays("km", false), marked).False("after the election", fixture.MasterIs("a"))
	check(t, stays("km", true), marked).False("no election possible")
	check(t, stays("ka", false), marked).False("standby")
}

func TestForceFailedKeeperCanBeRemovedInTheSamePass(t *testing.T) {
	f := fixture.New()
	f.Wall = time.Unix(1e9, 0)
	f.Data.Keepers["dead"] = &cluster.Keeper{
		UID:    "dead",
		Status: cluster.KeeperStatus{ForceFail: true, LastHealthyTime: time.Unix(1, 0)},
	}
	if k := next(f).Data.Keepers["dead"]; k != nil {
		t.Errorf("keeper %+v was not removed", k)
	}
}

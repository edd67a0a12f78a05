package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/fixture"
)

// removes reports whether the step removes the DB.
func removes(uid string, step func(*draft)) func(*draft) bool {
	return func(d *draft) bool {
		step(d)
		return d.data.DBs[uid] == nil
	}
}

func withMembers(step func(*draft, *election.Cluster)) func(*draft) {
	return func(d *draft) { step(d, d.members()) }
}

func formerMaster(f *fixture.Cluster) { f.A.Spec.Role, f.A.Spec.FollowConfig = cluster.RoleMaster, nil }

func spareKeeper(status cluster.KeeperStatus) fixture.Edit {
	return func(f *fixture.Cluster) { f.Data.Keepers["spare"] = &cluster.Keeper{UID: "spare", Status: status} }
}

func maxStandbys(n uint16) fixture.Edit {
	return func(f *fixture.Cluster) { f.Settings.MaxStandbysPerSender = n }
}

func TestDeadKeeperIsRemoved(t *testing.T) {
	lastHealthy := time.Unix(1e9, 0)
	removed := func(d *draft) bool {
		removeDeadKeepers(d)
		return d.data.Keepers["spare"] == nil
	}

	p := check(t, removed, spareKeeper(cluster.KeeperStatus{LastHealthyTime: lastHealthy}), func(f *fixture.Cluster) {
		f.Wall = lastHealthy.Add(f.Settings.DeadKeeperRemovalInterval.Duration + 1)
	})
	p.True("after the interval")
	p.False("at its end", func(f *fixture.Cluster) { f.Wall = f.Wall.Add(-1) })
	p.False("healthy", spareKeeper(cluster.KeeperStatus{Healthy: true, LastHealthyTime: lastHealthy}))
	p.False("has a DB", func(f *fixture.Cluster) { f.A.Spec.KeeperUID = "spare" })
}

func TestOldMasterIsRemoved(t *testing.T) {
	noneInSync := fixture.All(fixture.Elected, fixture.InSync())

	p := check(t, removes("a", withMembers(retireOldMasters)), fixture.Synchronous, formerMaster, fixture.RoutedTo("m"),
		func(f *fixture.Cluster) { f.M.Observed.Generation.Since = fixture.FencedAt })
	p.True("the new master is routed")
	p.False("not routed", fixture.RoutedTo(""))
	p.False("a standby", func(f *fixture.Cluster) { f.A.Spec.Role = cluster.RoleStandby })
	p.True("a standby is in sync", fixture.Elected)
	p.False("none is in sync yet", noneInSync, fixture.After(failInterval))
	p.True("none is in sync after failInterval", noneInSync, fixture.After(failInterval+1))
	p.True("none is listed", noneInSync, fixture.Listed())
	p.True("elected long ago", fixture.InSync())
	p.True("asynchronous", noneInSync, func(f *fixture.Cluster) { f.M.Spec.SynchronousReplication = false })
}

func TestStuckStandbyIsRemoved(t *testing.T) {
	const segment = 16 << 20
	const timeout = stuckIntervals * sleepInterval

	p := check(t, removes("a", removeStuckStandbys), fixture.After(timeout+1), func(f *fixture.Cluster) {
		f.M.Status.OlderWalFile, f.M.Status.XLogPos = wal.SegmentName(1, segment, segment), segment+1
		f.A.Observed.Position.Value, f.A.Observed.Advance.Since = 1000, fixture.FencedAt
	})
	p.True("its WAL is gone")
	p.False("not stuck for long", fixture.After(timeout))
	p.False("its WAL is there", fixture.AtPosition(segment, "a"))
	p.False("unhealthy", fixture.Unhealthy("a"))
	p.False("being provisioned", func(f *fixture.Cluster) { f.A.Generation = 1 })
	p.False("no position observed", func(f *fixture.Cluster) { f.A.Observed.Position.Value = 0 })
	p.False("former master", formerMaster)
	p.False("oldest segment unknown", func(f *fixture.Cluster) { f.M.Status.OlderWalFile = "" })
	p.False("segments are small, and the master's heartbeat has expired", func(f *fixture.Cluster) {
		f.M.Observed.LastHealthy.WALSegmentSize = 1 << 20
		f.M.Report = nil
		f.A.Status.XLogPos = 1 << 20
	})
}

func TestStandbyThatMissedTwoForksInOneSegmentIsRemoved(t *testing.T) {
	const segment = 16 << 20
	const timeout = partialSegmentIntervals * sleepInterval
	forks := func(first, second wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.M.Status.TimelinesHistory = []cluster.TimelineHistory{
				{TimelineID: 1, SwitchPoint: first}, {TimelineID: 2, SwitchPoint: second},
			}
		}
	}

	p := check(t, removes("a", removeStuckStandbys), fixture.After(timeout+1), forks(2*segment, 3*segment-1),
		func(f *fixture.Cluster) {
			f.M.Status.OlderWalFile, f.M.Status.XLogPos = wal.SegmentName(1, 0, segment), 4*segment
			f.M.Status.TimelineID, f.A.Status.TimelineID = 3, 1
			f.Settings.PGParameters = map[string]string{"archive_mode": "on"}
			f.A.Observed.NoReceiver.Active = true
			f.A.Observed.Position.Value, f.A.Observed.Advance.Since = 1000, fixture.FencedAt
		})
	p.True("in their segment", fixture.AtPosition(2*segment, "a"))
	p.True("at a record that ends in their segment", fixture.AtPosition(1000, "a"))
	p.False("not stuck for long", fixture.After(timeout))
	p.False("the forks are in two segments", forks(2*segment, 3*segment))
	p.True("the second timeline was never reached", forks(3*segment, 2*segment))
	p.False("no archiving", func(f *fixture.Cluster) { f.Settings.PGParameters = nil })
	p.False("it streams", func(f *fixture.Cluster) { f.A.Observed.NoReceiver.Active = false })
	p.False("it may be restoring the segment", func(f *fixture.Cluster) {
		f.M.Status.OlderWalFile = wal.SegmentName(3, 3*segment, segment)
	})
	p.False("past the first fork", func(f *fixture.Cluster) { f.A.Status.TimelineID = 2 })
}

func TestUnprovisionedStandbyOfAStoppedKeeperIsRemoved(t *testing.T) {
	p := check(t, removes("a", removeUnprovisionedStandbys), fixture.Initializing("a"), func(f *fixture.Cluster) {
		f.A.Spec.InitMode, f.A.Keeper.Status.Ended = cluster.InitResync, cluster.Stopped
	})
	p.True("stopped")
	p.False("running", func(f *fixture.Cluster) { f.A.Keeper.Status.Ended = "" })
	p.False("has data", func(f *fixture.Cluster) { f.A.Status.CurrentGeneration = 1 })
	p.False("needs no resync", func(f *fixture.Cluster) { f.A.Spec.InitMode = cluster.InitNone })
	p.False("commits wait for it", fixture.Listed("a"))
	p.False("forced resync", func(f *fixture.Cluster) { f.Records.ForceResync["a"] = cluster.ForceResync{} })
}

func TestSurplusStandbyIsRemoved(t *testing.T) {
	p := check(t, removes("b", withMembers(adjustStandbyCount)), maxStandbys(1))
	p.True("one too many")
	p.True("unhealthy", fixture.Unhealthy("b"))
	p.False("as many as wanted", maxStandbys(2))
	p.False("a is further behind", fixture.AtPosition(999, "a"))
	p.False("commits wait for it", fixture.Listed("b"))
}

func TestSpareKeeperGetsAStandby(t *testing.T) {
	added := func(d *draft) bool { return !removes("new", withMembers(adjustStandbyCount))(d) }

	p := check(t, added, spareKeeper(cluster.KeeperStatus{Healthy: true}))
	p.True("healthy")
	p.False("unhealthy", spareKeeper(cluster.KeeperStatus{}))
	p.False("failkeeper", spareKeeper(cluster.KeeperStatus{Healthy: true, ForceFail: true}))
	p.False("stopped", spareKeeper(cluster.KeeperStatus{Healthy: true, Ended: cluster.Stopped}))
	p.False("enough are ready", maxStandbys(2))
	p.False("enough with a converging one", maxStandbys(2), fixture.Converging("a"))
	p.False("enough with a new one", maxStandbys(2), fixture.Initializing("a"))

	p = check(t, func(d *draft) bool { return isAvailable(d, d.data.Keepers["ka"]) })
	p.True("available")
	p.False("draining", fixture.Draining("a"))
}

// A standby that is ahead of the master can't follow it to a new timeline (protocol.md S10).
func TestPromotionOfAStandbyCluster(t *testing.T) {
	standbyCluster := func(f *fixture.Cluster) {
		f.M.Spec.Role, f.M.Spec.FollowConfig = cluster.RoleStandby, &cluster.FollowConfig{Type: cluster.FollowExternal}
		f.M.Report.Primary = false
		f.Settings.MaxSynchronousStandbys = 2
	}
	listsBoth := func(d *draft) bool {
		return applyClusterRole(d, d.members()) && slices.Equal(d.data.Master().Spec.SynchronousStandbys, []string{"a", "b"})
	}

	p := check(t, listsBoth, fixture.Synchronous, standbyCluster)
	p.True("both follow")
	p.False("one is ahead", fixture.AtPosition(1001, "a"))
	p.False("one is unhealthy", fixture.Unhealthy("a"))

	changesRoute := func(d *draft) bool {
		maintain(d, d.members())
		return d.data.Proxy.Generation > d.in.Data.Proxy.Generation
	}
	p = check(t, changesRoute, fixture.Serving, fixture.WithProxy)
	p.True("a new proxy is enabled")
	p.False("but not together with the promotion", standbyCluster)
}

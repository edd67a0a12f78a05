package election

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/fixture"
)

// compares reports whether the election compares exactly these candidates now.
func compares(want ...string) func(*fixture.Cluster) bool {
	return func(f *fixture.Cluster) bool {
		c := build(f)
		var got []string
		for _, m := range comparableCandidates(c, c.Select(func(m *Member) bool { return m.IsStandby })) {
			got = append(got, m.UID)
		}
		return slices.Equal(got, want)
	}
}

// outlived has the keeper write a suspicion against the master.
func outlived(keeper string) fixture.Edit {
	return func(f *fixture.Cluster) {
		f.Records.Suspicions = map[string]cluster.Suspicion{keeper: {ClusterUID: "c", DB: "m", Generation: f.M.DB.Generation}}
	}
}

func TestElectionWaitsForFinalPositions(t *testing.T) {
	replayed := func(position wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) { f.B.Report.ReplayPos = position }
	}

	p := fixture.Check(t, compares("a", "b"))
	p.True("all final")
	p.False("one receives", fixture.Streaming("a"), fixture.After(receiverTimeout))
	p.True("one receives for too long", fixture.Streaming("a"), fixture.After(receiverTimeout+1))
	p.False("one replays", replayed(999))
	p.True("replayed exactly", replayed(1000))
	p.True("0.17 reports no replay position", replayed(0), fixture.Legacy("b"))
}

func TestElectionWaitsForSilentCandidates(t *testing.T) {
	receiversEnded := fixture.After(receiverTimeout + 1)

	p := fixture.Check(t, compares("a"), fixture.ReportBeforeFence("b"))
	p.False("the second best, briefly", fixture.After(receiverTimeout))
	p.True("the second best, no longer", receiversEnded)
	p.True("the second best, much later", fixture.After(time.Hour))

	p = fixture.Check(t, compares("b"), fixture.ReportBeforeFence("a"))
	p.False("the best", receiversEnded)
	p.False("the best, until the deadline", fixture.After(reportTimeout))
	p.True("the best, after the deadline", fixture.After(reportTimeout+1))
	presumedDead := fixture.All(fixture.Suspected("m"), fixture.After(silentStandbyTimeout+1))
	p.True("the best may have died with a suspected master", presumedDead)
	p.False("it may still report", presumedDead, fixture.After(silentStandbyTimeout))
	p.False("synchronous, briefly", fixture.Synchronous, fixture.After(receiverTimeout))
	p.True("synchronous, no longer", fixture.Synchronous, receiversEnded)

	p = fixture.Check(t, compares("c"), fixture.ReportBeforeFence("a", "b"), func(f *fixture.Cluster) { f.Add("c") })
	p.False("the best has outlived the master", presumedDead, outlived("ka"))
	p.False("the second has", presumedDead, outlived("kb"))
	p.True("neither has", presumedDead)

	fixture.Check(t, compares(), fixture.ReportBeforeFence("a", "b")).True("all silent", fixture.After(time.Hour))
}

func TestElectionWaitsForARecoveringCandidate(t *testing.T) {
	recovering := func(earlierPosition wal.LSN, after time.Duration) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.B.Report.ReplayPos, f.B.Observed.Replay.Position = 0, earlierPosition
			f.Now = fixture.FencedAt.Add(after)
		}
	}

	p := fixture.Check(t, compares())
	p.True("it was ahead", recovering(1002, receiverTimeout+1))
	p.True("it was ahead, until the deadline", recovering(1002, reportTimeout))
	p.True("it was level, briefly", recovering(1001, receiverTimeout))

	p = fixture.Check(t, compares("a"))
	p.True("it was level, no longer", recovering(1001, receiverTimeout+1))
	p.True("it is down at the deadline", recovering(1002, reportTimeout+1), fixture.ReportedUnhealthy("b"))
	p.True("synchronous, it is never compared", recovering(1002, reportTimeout+1), fixture.Synchronous)

	fixture.Check(t, compares("a", "b")).True("it is compared at the deadline", recovering(1002, reportTimeout+1))
}

func TestImpersonatedCandidateIsNotElected(t *testing.T) {
	confirmed := func(position wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Report.ReplayPositions = map[string]wal.LSN{"b": position} }
	}

	p := fixture.Check(t, compares("a"), fixture.Synchronous, confirmed(1002), fixture.After(receiverTimeout+1))
	p.True("more was confirmed than it has")
	p.True("the master's keeper reports that its instance is down", func(f *fixture.Cluster) {
		f.M.Report = &cluster.PostgresState{UID: f.M.UID}
	})
	p.True("the last healthy report is outdated", func(f *fixture.Cluster) { f.M.Observed.LastHealthy = nil })
	p.False("as much was confirmed", confirmed(1001))
	p.False("asynchronous", func(f *fixture.Cluster) { f.M.Spec.SynchronousReplication = false })
	p.False("no report of the master", func(f *fixture.Cluster) { f.M.Report, f.M.Observed.LastHealthy = nil, nil })
	p.False("0.17", fixture.Legacy("b"))

	reported := func(f *fixture.Cluster) bool {
		c := build(f)
		_, waiting := Choose(c, c.Candidates(), false)
		return len(waiting) > 0 && waiting[0].Code == event.SyncStandbyIneligible
	}
	p = fixture.Check(t, reported, fixture.Synchronous, confirmed(1002), fixture.After(reportTimeout+1))
	p.True("after the deadline")
	p.False("it may still be replaying", fixture.After(reportTimeout))
	p.False("its report is older than the master's", fixture.ReportBeforeFence("b"))
	p.False("it is recovering", func(f *fixture.Cluster) { f.B.Report.ReplayPos = 0 })
}

func TestElectionWaitsForLastWALOfARunningMaster(t *testing.T) {
	p := fixture.Check(t, about("a", func(c *Cluster, m *Member) bool { return awaitsLastWAL(c, m) }),
		fixture.ForceFailed("m"), fixture.Streaming("a"), fixture.AtPosition(1001, "m"))
	p.True("until the deadline", fixture.After(lastWALTimeout))
	p.False("after the deadline", fixture.After(lastWALTimeout+1))
	p.True("longer after a switchover", fixture.After(lastWALTimeout+1), func(f *fixture.Cluster) {
		f.State.Switchover.Since = fixture.FencedAt + 1
	})
	p.False("no failkeeper", func(f *fixture.Cluster) { f.M.Keeper.Status.ForceFail = false })
	p.False("synchronous", fixture.Synchronous)
	p.False("master silent since the fence", fixture.ReportBeforeFence("m"))
	p.False("not streaming", fixture.NotStreaming("a"))
	p.False("all WAL has arrived", fixture.AtPosition(1001, "a"))
	p.True("master's position unknown", fixture.AtPosition(1001, "a"), fixture.ReportedUnhealthy("m"))
}

func TestElectionWaitsForLeasesInPlaceOfAKeeperOf017(t *testing.T) {
	p := fixture.Check(t, about("a", awaitsLeases), func(f *fixture.Cluster) {
		f.A.Heartbeat.LegacySince = fixture.FencedAt
	})
	p.True("until the deadline", fixture.After(cluster.GrantWait))
	p.False("after the deadline", fixture.After(cluster.GrantWait+1))
	p.False("it waits by itself", func(f *fixture.Cluster) { f.A.Heartbeat.LegacySince = 0 })
}

func TestElectionWaitsForFollowers(t *testing.T) {
	third := func(f *fixture.Cluster) { f.Add("c") }

	p := fixture.Check(t, about("a", awaitsFollowers), fixture.Synchronous, fixture.ReportBeforeFence("b"))
	p.True("until the deadline", fixture.After(followerTimeout))
	p.False("after the deadline", fixture.After(followerTimeout+1))
	p.False("it has reported", func(f *fixture.Cluster) { f.B.Heartbeat.HeartbeatAt = fixture.FencedAt })
	p.False("it is unhealthy", fixture.Unhealthy("b"))
	p.False("it is never synchronous", fixture.NeverSynchronous("b"))
	p.False("asynchronous", func(f *fixture.Cluster) { f.Settings.SynchronousReplication = false })
	p.False("another one runs", third)
	p.True("another one is down", third, fixture.ReportedUnhealthy("c"))

	p = fixture.Check(t, about("b", awaitsFollowers), fixture.Synchronous, fixture.ReportBeforeFence("b"))
	p.False("it is the winner itself", fixture.Unhealthy("a"))
}

func TestAwaitsCatchUp(t *testing.T) {
	awaits := func(f *fixture.Cluster) bool { return AwaitsCatchUp(build(f)) }
	fixture.Check(t, awaits).False("no failkeeper")

	p := fixture.Check(t, awaits, fixture.ForceFailed("m"))
	p.True("for two sleepIntervals", fixture.After(10*time.Second))
	p.False("after that", fixture.After(10*time.Second+1))
	p.False("synchronous", fixture.Synchronous)
	p.False("no standby can be master", fixture.NeverMaster("a", "b"))
	p.False("no standby on its timeline", fixture.OnTimeline(2, "m"))
	p.False("all standbys forked", fixture.Forked("a", "b"))
}

package election

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/fixture"
)

// offers returns whether the last resort is to continue with the keeper's data.
func offers(t *testing.T, keeper string) func(*fixture.Cluster) bool {
	return func(f *fixture.Cluster) bool {
		_, remedy := LastResort(build(f))
		if err := event.CheckRemedy(remedy); err != nil {
			t.Error(err)
		}
		return slices.ContainsFunc(remedy, func(a event.Action) bool { return a.Command == event.AdoptCommand(keeper) })
	}
}

// returned makes kb a keeper without a DB, whose data ends there.
func returned(timeline uint64, position wal.LSN, primary bool) fixture.Edit {
	return fixture.All(fixture.Removed("b"), func(f *fixture.Cluster) {
		f.B.Heartbeat.Info.DataEnd = &cluster.DataEnd{
			SystemID: f.M.Status.SystemID, Timeline: timeline, Position: position, Primary: primary,
		}
	})
}

// masterOn puts the master on a timeline that has left timeline 1 at position 2000.
func masterOn(timeline uint64) fixture.Edit {
	return fixture.All(fixture.OnTimeline(timeline, "m"), fixture.AtPosition(3000, "m"), func(f *fixture.Cluster) {
		f.M.Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 2000}}
		f.M.Observed.LastHealthy = &cluster.PostgresState{Primary: true}
	})
}

func TestLastResortNamesAStandby(t *testing.T) {
	p := fixture.Check(t, offers(t, "ka"), fixture.Unhealthy("m"))
	p.True("master failed")
	p.False("master healthy", func(f *fixture.Cluster) { f.M.Status.Healthy = true })
	p.False("failkeeper", fixture.ForceFailed("m"))
	p.False("standby cluster", func(f *fixture.Cluster) { f.Settings.Role = cluster.RoleStandby })
	p.True("master lost unconfirmed WAL", fixture.LostWAL(1, "m"))
	p.False("its keeper is down", fixture.KeeperUnhealthy("a"))
	p.False("another system", fixture.OtherSystem("a", "b"))
	p.False("b has more", fixture.AtPosition(1001, "b"))
	p.False("b has as much, and only b can be master", fixture.NeverMaster("a"))
	p.True("it has more, but needs another flag", fixture.NeverMaster("a"), fixture.AtPosition(1001, "a"))
	p.False("b's end is unknown", fixture.ReportedUnhealthy("b"))
	p.True("b has no data", fixture.ReportedUnhealthy("b"), func(f *fixture.Cluster) {
		f.B.Heartbeat.Info.DataEnd = &cluster.DataEnd{}
	})
	p.True("an earlier master has less", masterOn(2), fixture.OnTimeline(2, "a"), returned(1, 5000, true))
	p.False("an earlier master has more", masterOn(2), returned(1, 2000, true))
	p.False("no comparison", masterOn(2), returned(2, 2500, true))
}

func TestLastResortNamesAKeeperWithoutADB(t *testing.T) {
	p := fixture.Check(t, offers(t, "kb"), fixture.Unhealthy("m"), masterOn(2))
	p.True("an earlier master", returned(1, 2000, true))
	p.True("an earlier master that has diverged", returned(1, 2500, true))
	p.False("an earlier master whose disk was restored", returned(1, 900, true))
	p.True("a former standby of the master", returned(2, 2500, false))
	p.False("a primary of another timeline with the same number", returned(2, 2500, true))
	p.False("an abandoned timeline", masterOn(3), returned(2, 2500, false))
	p.True("the only data", masterOn(3), returned(2, 2500, false), fixture.KeeperUnhealthy("a"))
}

func TestLastResortAfterTheMasterLostCommits(t *testing.T) {
	ranAfterReset := func(f *fixture.Cluster) { f.M.Report.WALReset = cluster.ResetAndRun }
	for _, loss := range []fixture.Edit{fixture.All(fixture.Synchronous, fixture.LostWAL(1, "m")), ranAfterReset} {
		p := fixture.Check(t, offers(t, "ka"), loss)
		p.True("a has the most")
		p.False("a has lost WAL too", fixture.LostWAL(1000, "a"), fixture.AtPosition(900, "a"))
		fixture.Check(t, offers(t, "km"), loss).True("the master's data")
	}
}

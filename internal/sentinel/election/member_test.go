package election

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

func TestState(t *testing.T) {
	late, initializing := fixture.After(10*time.Hour), fixture.Initializing("a")

	for _, tt := range []struct {
		name string
		edit fixture.Edit
		want State
	}{
		{"healthy", fixture.All(), Ready},
		{"unhealthy", fixture.Unhealthy("a"), Failed},
		{"keeper unhealthy", fixture.KeeperUnhealthy("a"), Failed},
		{"failkeeper", fixture.ForceFailed("a"), Failed},
		{"applying a change", fixture.Converging("a"), Converging},
		{"change timed out", fixture.All(fixture.Converging("a"), late), Failed},
		{"new", initializing, Initializing},
		{"new, keeper unhealthy", fixture.All(initializing, fixture.KeeperUnhealthy("a")), Failed},
		{"new, failkeeper", fixture.All(initializing, fixture.ForceFailed("a")), Failed},
		{"new, timed out", fixture.All(initializing, late), Failed},
		{"new, still with other data", fixture.All(initializing, fixture.OtherSystem("a")), Initializing},
		{"new, needs a resync", fixture.All(initializing, fixture.NeedsResync("a")), Invalid},
		{"needs a resync", fixture.NeedsResync("a"), Invalid},
		{"other system", fixture.OtherSystem("a"), Invalid},
		{"unknown system", func(f *fixture.Cluster) { f.A.Status.SystemID = "" }, Ready},
		{"master's system unknown", func(f *fixture.Cluster) { f.M.Status.SystemID = "" }, Ready},
		{"later timeline", fixture.OnTimeline(2, "a"), Invalid},
		{"the master is never invalid", fixture.All(fixture.MasterIs("a"), fixture.NeedsResync("a")), Ready},
	} {
		if got := build(fixture.New(tt.edit)).Member("a").State; got != tt.want {
			t.Errorf("%s: state is %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestOnlyReplayedWALDiverges(t *testing.T) {
	// The master left timeline 1 at 1000, and a has received more of it.
	received := func(f *fixture.Cluster) {
		f.M.Status.TimelineID = 2
		f.M.Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 1000}}
		f.A.Status.XLogPos, f.A.Report.ReplayPos = 1010, 1000
	}

	p := fixture.Check(t, func(f *fixture.Cluster) bool { return build(f).Member("a").Diverged }, received)
	p.False("received")
	p.True("replayed", func(f *fixture.Cluster) { f.A.Report.ReplayPos = 1001 })
	p.True("written as a primary", func(f *fixture.Cluster) { f.A.Report.Primary = true })
	p.True("replay position unknown", func(f *fixture.Cluster) { f.A.Report.ReplayPos = 0 })
	p.True("never reported", func(f *fixture.Cluster) { f.A.Observed.LastHealthy = nil })
}

func TestCanConfirmCommits(t *testing.T) {
	p := fixture.Check(t, func(f *fixture.Cluster) bool { return build(f).Member("a").CanConfirmCommits }, fixture.Serving)
	p.True("streaming")
	p.True("explicitly allowed", func(f *fixture.Cluster) { f.A.Keeper.Status.CanBeSynchronousReplica = new(true) })
	p.False("never synchronous", fixture.NeverSynchronous("a"))
	p.False("not streaming", fixture.NotStreaming("a"))
	p.True("0.17 doesn't report streaming", fixture.NotStreaming("a"), fixture.Legacy("a"))
	p.False("no report", fixture.NoReport("a"))
	p.False("no WAL sender", fixture.NoSender("a"))
	p.False("draining", fixture.Draining("a"))
	p.False("stopping", fixture.Stopping("a"))
	p.False("unverified", fixture.Unverified("a"))
	p.False("another timeline", fixture.OnTimeline(2, "m"))
}

// protocol.md S12
func TestMasterServing(t *testing.T) {
	notPrimary := func(f *fixture.Cluster) { f.M.Report.Primary = false }

	p := fixture.Check(t, func(f *fixture.Cluster) bool { return build(f).MasterServing() })
	p.True("healthy primary")
	p.False("reported unhealthy", fixture.ReportedUnhealthy("m"))
	p.False("unhealthy", fixture.Unhealthy("m"))
	p.False("no report", fixture.NoReport("m"))
	p.False("converging", fixture.Converging("m"))
	p.False("report older than the record", func(f *fixture.Cluster) { f.M.Report.Generation-- })
	p.False("report newer than the record", func(f *fixture.Cluster) { f.M.Status.CurrentGeneration-- })
	p.False("not a primary", notPrimary)
	p.True("0.17 doesn't report its role", notPrimary, fixture.Legacy("m"))
	p.True("standby cluster", notPrimary, func(f *fixture.Cluster) { f.M.Spec.Role = cluster.RoleStandby })
}

// A request outlives its leader, and the next one tries again.
func TestSwitchoverProgressOfAnotherAttemptIsIgnored(t *testing.T) {
	stopped := &cluster.SwitchoverProgress{Attempt: "first", Stopped: true, Position: 10}
	master := build(fixture.New(func(f *fixture.Cluster) { f.M.Heartbeat.Info.SwitchoverProgress = stopped })).Master
	for attempt, want := range map[string]*cluster.SwitchoverProgress{"first": stopped, "second": nil} {
		if got := master.SwitchoverProgress(&cluster.Switchover{ID: "request", Attempt: attempt}); got != want {
			t.Errorf("%s attempt: got %+v, want %+v", attempt, got, want)
		}
	}
}

func TestPriorityOnlyBreaksTies(t *testing.T) {
	received := func(position wal.LSN) fixture.Edit { return fixture.AtPosition(position, "a", "b") }
	bIsBest := func(f *fixture.Cluster) bool { return build(f).Candidates()[0].UID == "b" }

	p := fixture.Check(t, bIsBest, fixture.Preferred(1, "b"), func(f *fixture.Cluster) { f.A.Report.ReplayPos = 5000 })
	p.True("preferred")
	p.False("a has more WAL", fixture.AtPosition(1001, "a"))
	p.False("b runs 0.17", fixture.Legacy("b"))
	p.False("b has a full disk", fixture.Disk(cluster.DiskFull, "b"))
	p.True("b has little to replay", received(1001+detector.MaxCatchUpLag))
	p.False("b has much to replay", received(1001+detector.MaxCatchUpLag+1))
	p.True("both have much to replay", received(5000+detector.MaxCatchUpLag+1))
	p.False("none is preferred", fixture.Preferred(0, "b"))
	p.False("both are preferred", fixture.Preferred(1, "a"))
}

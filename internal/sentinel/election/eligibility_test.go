package election

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

const (
	// maxStandbyLag is the default of the cluster spec.
	maxStandbyLag = 1024 * 1204
	// reportTimeout is Detector.ReportTimeout under the defaults.
	reportTimeout = 10*time.Second + fixture.StoreTimeout
)

func build(f *fixture.Cluster) *Cluster {
	return New(Input{
		Detector: f.Detector(), Record: f.Records.Election, Progress: f.Progress,
		Reinit: f.Records.Operation(cluster.OpReinit),
	})
}

// about turns a question about a member into a predicate of the fixture.
func about(uid string, question func(*Cluster, *Member) bool) func(*fixture.Cluster) bool {
	return func(f *fixture.Cluster) bool {
		c := build(f)
		return question(c, c.Member(uid))
	}
}

func TestDisqualifiers(t *testing.T) {
	sync := fixture.Synchronous
	farBehind := fixture.AtPosition(1000+maxStandbyLag+1, "m")
	legacyRegressed := fixture.All(fixture.Legacy("a"), fixture.AtPosition(1000, "a"))

	for _, tt := range []struct {
		name string
		edit fixture.Edit
		want Reasons
	}{
		{"healthy", fixture.All(), nil},
		{"unhealthy", fixture.Unhealthy("a"), Reasons{Unhealthy}},
		{"keeper unhealthy", fixture.KeeperUnhealthy("a"), Reasons{Unhealthy}},
		{"converging", fixture.Converging("a"), Reasons{NotConverged}},
		{"never master", fixture.NeverMaster("a"), Reasons{CannotBeMaster}},
		{"several", fixture.All(fixture.Unhealthy("a"), fixture.Forked("a")), Reasons{Unhealthy, Forked}},
		{"forked", fixture.Forked("a"), Reasons{Forked}},
		{"other system", fixture.OtherSystem("a"), Reasons{Diverged}},
		{"the master", fixture.MasterIs("a"), Reasons{IsMaster}},

		{"lagging", farBehind, Reasons{Lagging}},
		{"lagging, stale lists", fixture.All(farBehind, fixture.Listed("a"), fixture.InSync("a")), Reasons{Lagging}},
		{"lagging before the fence", fixture.All(farBehind, fixture.ReportBeforeFence("a")), nil},
		{"lagging, still receiving", fixture.All(farBehind, fixture.Streaming("a")), nil},
		{"unverified", fixture.Unverified("a"), nil},
		{"previous timeline", fixture.OnTimeline(2, "m"), nil},
		{"previous timeline, lagging", fixture.All(fixture.OnTimeline(2, "m"), farBehind), Reasons{OtherTimeline}},
		{"previous timeline, b has followed", fixture.OnTimeline(2, "m", "b"), Reasons{Superseded}},
		{"two timelines behind", fixture.OnTimeline(3, "m"), Reasons{OtherTimeline}},

		{"sync", sync, nil},
		{"sync, draining for a restart", fixture.All(sync, fixture.Draining("a")), nil},
		{"sync, draining for a shutdown", fixture.All(sync, fixture.ShuttingDown("a")), Reasons{ShuttingDown}},
		{"sync, lagging", fixture.All(sync, farBehind), nil},
		{"sync, unhealthy", fixture.All(sync, fixture.Unhealthy("a")), Reasons{Unhealthy}},
		{"sync, forked", fixture.All(sync, fixture.Forked("a")), Reasons{Forked}},
		{"sync, other system", fixture.All(sync, fixture.OtherSystem("a")), Reasons{Diverged}},
		{"sync, previous timeline", fixture.All(sync, fixture.OnTimeline(2, "m")), Reasons{OtherTimeline}},
		{"sync, not listed", fixture.All(sync, fixture.Listed("b")), Reasons{NotInSync}},
		{"sync, not seen in sync", fixture.All(sync, fixture.InSync("b")), Reasons{NotInSync}},
		{"sync, unverified", fixture.All(sync, fixture.Unverified("a")), Reasons{NotInSync}},
		{"sync, lost WAL", fixture.All(sync, fixture.LostWAL(1, "a")), Reasons{NotInSync}},
		{"sync, 0.17 behind itself", fixture.All(sync, legacyRegressed), Reasons{NotInSync}},
		{"sync, 0.17 back again", fixture.All(sync, legacyRegressed, fixture.AtPosition(1001, "a", "m")), nil},
		{"sync, 0.17 without a report", fixture.All(sync, legacyRegressed, fixture.NoReport("a")), nil},
	} {
		if got := build(fixture.New(tt.edit)).Member("a").Disqualifiers; !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestTargetDisqualifiers(t *testing.T) {
	lag := func(bytes wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Report.XLogPos = 1001 + bytes }
	}
	reinit := func(uid string) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.Records.Operations = cluster.Operations{cluster.OpReinit: {Target: cluster.OperationTarget{DBUID: uid}}}
		}
	}

	for _, tt := range []struct {
		name string
		edit fixture.Edit
		want Reasons
	}{
		{"streaming", fixture.All(), nil},
		{"draining", fixture.Draining("a"), Reasons{Leaving}},
		{"stopping", fixture.Stopping("a"), Reasons{Leaving, NoSwitchoverSupport}},
		{"reinit", reinit("a"), Reasons{Leaving}},
		{"reinit of another standby", reinit("b"), nil},
		{"0.17", fixture.Legacy("a"), Reasons{NoSwitchoverSupport}},
		{"no heartbeat seen", fixture.NoHeartbeat("a"), Reasons{NoSwitchoverSupport}},
		{"no report", fixture.NoReport("a"), Reasons{NotStreaming}},
		{"reported unhealthy", fixture.ReportedUnhealthy("a"), Reasons{NotStreaming}},
		{"not streaming", fixture.NotStreaming("a"), Reasons{NotStreaming}},
		{"largest lag", lag(detector.MaxCatchUpLag), nil},
		{"too much lag", lag(detector.MaxCatchUpLag + 1), Reasons{ReplayLagging}},
		{"no report of the master", fixture.NoReport("m"), nil},
	} {
		if got := build(fixture.New(fixture.Serving, tt.edit)).Member("a").TargetDisqualifiers; !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestLagAcceptable(t *testing.T) {
	acceptable := func(c *Cluster, m *Member) bool { return c.checkLag(m) == "" }
	p := fixture.Check(t, about("a", acceptable), fixture.AtPosition(1000+maxStandbyLag+1, "m"))
	p.False("one byte too many")
	p.True("at the limit", fixture.AtPosition(1001, "a"))
	p.True("may still report", fixture.ReportBeforeFence("a"), fixture.After(reportTimeout))
	p.False("has not reported in time", fixture.ReportBeforeFence("a"), fixture.After(reportTimeout+1))
	p.True("may still receive", fixture.Streaming("a"), fixture.After(receiverTimeout))
	p.False("has not received in time", fixture.Streaming("a"), fixture.After(receiverTimeout+1))
	p.False("receives, but there is no fence", fixture.Streaming("a"), fixture.RoutedTo("m"))
}

func TestValidRecord(t *testing.T) {
	valid := func(f *fixture.Cluster) bool { return ValidRecord(f.Records.Election, f.Stored, f.Data) != nil }

	p := fixture.Check(t, valid, fixture.Elected)
	p.True("about the master")
	p.False("none", func(f *fixture.Cluster) { f.Records.Election = nil })
	p.False("another cluster", func(f *fixture.Cluster) { f.Records.Election.ClusterUID = "other" })
	p.False("another DB", func(f *fixture.Cluster) { f.Records.Election.DB = "a" })
	p.False("another generation", func(f *fixture.Cluster) { f.Records.Election.Generation++ })
	p.False("DB not stored", func(f *fixture.Cluster) { delete(f.Stored.DBs, "m") })
}

func noRecord(f *fixture.Cluster) { f.Records.Election = nil }

func listedAtElection(uids ...string) fixture.Edit {
	return func(f *fixture.Cluster) { f.Records.Election.SynchronousStandbys = uids }
}

func TestFollowedUnseenPromotion(t *testing.T) {
	followed := fixture.All(fixture.Synchronous, fixture.Elected, func(f *fixture.Cluster) {
		f.A.Report.TimelineID = 2
		f.A.Report.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 999}}
	})

	p := fixture.Check(t, about("a", (*Cluster).followedUnseenPromotion), followed)
	p.True("past the switch point")
	p.False("at the switch point", func(f *fixture.Cluster) { f.A.Report.XLogPos = 999 })
	p.False("no record", noRecord)
	p.False("no report", fixture.NoReport("a"))
	p.False("report from before the fence", fixture.ReportBeforeFence("a"))
	p.False("no heartbeat seen", fixture.NoHeartbeat("a"))
	p.False("master seen on its timeline", fixture.OnTimeline(2, "m"))
	p.False("no history", func(f *fixture.Cluster) { f.A.Report.TimelinesHistory = nil })
	p.False("from another timeline", func(f *fixture.Cluster) { f.A.Report.TimelinesHistory[0].TimelineID = 3 })

	p = fixture.Check(t, func(f *fixture.Cluster) bool { return build(f).Member("b").Eligible() }, followed)
	p.False("a supersedes b")
	p.True("unless a was not listed", listedAtElection("b"))
}

func TestFollowedBeforeSeenInSync(t *testing.T) {
	p := fixture.Check(t, about("a", (*Cluster).followedBeforeSeenInSync), fixture.Elected, fixture.OnTimeline(2, "a"))
	p.True("followed")
	p.False("no record", noRecord)
	p.False("report from before the fence", fixture.ReportBeforeFence("a"))
	p.False("not listed", listedAtElection("b"))
	p.False("not followed", fixture.OnTimeline(1, "a"))
}

func TestRestorablePreviousMaster(t *testing.T) {
	p := fixture.Check(t, about("b", (*Cluster).isRestorablePreviousMaster), fixture.Elected, func(f *fixture.Cluster) {
		r := f.Records.Election
		r.Previous, r.SynchronousStandbys = "b", []string{"a"}
		r.Route, r.AllFenced = 3, true
		f.Data.Proxy.Generation = 3
	})
	p.True("successor never routed")
	p.False("another DB", func(f *fixture.Cluster) { f.Records.Election.Previous = "other" })
	p.False("another timeline", fixture.OnTimeline(2, "b"))
	p.False("report from before the fence", fixture.ReportBeforeFence("b"))
	p.False("needs a resync", fixture.NeedsResync("b"))
	p.False("no record", noRecord)
	p.False("election without standbys", listedAtElection())
	p.False("a proxy was not fenced", func(f *fixture.Cluster) { f.Records.Election.AllFenced = false })
	p.False("successor routed", func(f *fixture.Cluster) { f.Records.Election.Routed = true })
	p.False("successor perhaps routed by 0.17", func(f *fixture.Cluster) { f.Data.Proxy.Generation = 4 })
}

func TestIsOnPreviousTimeline(t *testing.T) {
	p := fixture.Check(t, about("a", (*Cluster).isOnPreviousTimeline), fixture.OnTimeline(2, "m"))
	p.True("one timeline behind")
	p.False("former master", func(f *fixture.Cluster) { f.A.Spec.Role = cluster.RoleMaster })
	p.False("followed", fixture.OnTimeline(2, "a"))
	p.False("two timelines behind", fixture.OnTimeline(0, "a"))
	p.False("master never seen as a primary", func(f *fixture.Cluster) { f.M.Observed.LastHealthy = nil })
	p.False("master last seen as a standby", func(f *fixture.Cluster) { f.M.Report.Primary = false })
	p.True("master seen after its election", fixture.Elected)
	p.False("master not seen since", fixture.Elected, func(f *fixture.Cluster) { f.Records.Election.Timeline = 2 })
}

func TestHasAllCommitsSincePromotion(t *testing.T) {
	promoted := func(f *fixture.Cluster) { f.Records.Election.Previous, f.Records.Election.AlwaysWaited = "", true }

	p := fixture.Check(t, about("a", (*Cluster).hasAllCommitsSincePromotion), fixture.Elected, promoted)
	p.True("listed", listedAtElection("a"))
	p.True("only the placeholder was listed", listedAtElection())
	p.False("not listed", listedAtElection("b"))
	p.False("a commit has not waited", func(f *fixture.Cluster) { f.Records.Election.AlwaysWaited = false })
	p.False("after a failover", func(f *fixture.Cluster) { f.Records.Election.Previous = "before" })
}

// protocol.md K7
func TestMayHaveForked(t *testing.T) {
	routed := func(f *fixture.Cluster) { f.Records.Election.Routed = true }

	p := fixture.Check(t, about("a", (*Cluster).MayHaveForked), fixture.Elected)
	p.True("never routed")
	p.True("never routed, the successor's timeline may be another one", fixture.OnTimeline(2, "a"))
	p.True("routed, the successor has not followed", routed)
	p.False("routed, the successor has followed", routed, fixture.OnTimeline(2, "a"))
	p.False("standby cluster", func(f *fixture.Cluster) { f.M.Spec.Role = cluster.RoleStandby })
	p.False("elected long ago", noRecord)
}

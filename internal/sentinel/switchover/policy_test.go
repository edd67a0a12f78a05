package switchover

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

func scheduledIn(d time.Duration, keeper string) fixture.Edit {
	return func(f *fixture.Cluster) {
		f.Records.Scheduled = &cluster.ScheduledSwitchover{ClusterUID: "c", Master: "m", Target: keeper, At: f.Wall.Add(d)}
	}
}

func TestFailkeeperPolicy(t *testing.T) {
	observed := func(stage detector.SwitchoverStage) fixture.Edit {
		return func(f *fixture.Cluster) { f.State.Switchover.Value = stage }
	}
	fixture.Check(t, enters(cluster.Stopping), fixture.Serving).False("no failkeeper")

	p := fixture.Check(t, enters(cluster.Stopping), fixture.Serving, fixture.ForceFailed("m"))
	p.True("its keeper answers")
	p.False("no candidate", fixture.Forked("a", "b"))
	p.False("not routed", fixture.RoutedTo(""))
	p.False("no report", fixture.NoReport("m"))
	p.False("reported unhealthy", fixture.ReportedUnhealthy("m"))
	p.False("master runs 0.17", fixture.Legacy("m"))
	p.False("candidates run 0.17", fixture.Legacy("a", "b"))
	p.False("standby cluster", func(f *fixture.Cluster) { f.Settings.Role = cluster.RoleStandby })
	p.False("already attempted", observed(detector.SwitchoverStage{ID: "t", Phase: cluster.Stopping}))
	p.True("only requested", observed(detector.SwitchoverStage{ID: "r"}))
}

func TestSchedulePolicy(t *testing.T) {
	starts := func(f *fixture.Cluster) bool {
		step := advance(f)
		return step.Action == Hold && step.Records.Switchover.Scheduled
	}
	serving := fixture.All(fixture.Serving, fixture.After(time.Hour), func(f *fixture.Cluster) {
		f.A.Heartbeat.HeartbeatAt = f.Now
	})

	p := fixture.Check(t, starts, serving)
	p.True("due", scheduledIn(0, ""))
	p.False("not due", scheduledIn(1, ""))
	p.True("at its deadline", scheduledIn(-cluster.MaxScheduleDelay, ""))

	dropped := func(why string) func(*fixture.Cluster) bool {
		return func(f *fixture.Cluster) bool {
			step := advance(f)
			e := step.Events[0]
			return step.Records.Scheduled == nil && e.Code == event.ScheduledSwitchoverDropped && strings.Contains(e.Why, why)
		}
	}
	fixture.Check(t, dropped("within 10m"), serving).True("too late", scheduledIn(-cluster.MaxScheduleDelay-1, ""))
	fixture.Check(t, dropped("the master has changed"), serving, scheduledIn(0, "")).True("another master",
		func(f *fixture.Cluster) { f.Records.Scheduled.Master = "a" })

	wanted := func(f *fixture.Cluster) bool {
		return isWanted(&cluster.Switchover{Scheduled: true}, build(f), f.Records)
	}
	p = fixture.Check(t, wanted)
	p.True("still scheduled", scheduledIn(0, ""))
	p.False("postponed", scheduledIn(time.Hour, ""))
	p.False("canceled")
	p.False("overridden by a request", scheduledIn(0, ""), requested(""))
}

// With synchronous replication only a listed standby can be elected (protocol.md W4).
func TestNextMaster(t *testing.T) {
	named := fixture.All(fixture.Serving, requested("kb"))
	inProgress := func(f *fixture.Cluster) { f.Records.Switchover = &cluster.Switchover{Target: "b"} }

	for _, tt := range []struct {
		name string
		edit fixture.Edit
		want string
	}{
		{"named", named, "b"},
		{"named, never synchronous", fixture.All(named, fixture.NeverSynchronous("b")), ""},
		{"named, never master", fixture.All(named, fixture.NeverMaster("b")), ""},
		{"named, 0.17", fixture.All(named, fixture.Legacy("b")), ""},
		{"scheduled", fixture.All(named, requestWithdrawn, scheduledIn(0, "kb")), "b"},
		{"scheduled for later", fixture.All(named, requestWithdrawn, scheduledIn(1, "kb")), ""},
		{"in progress", fixture.All(named, requestWithdrawn, inProgress), "b"},
	} {
		f := fixture.New(fixture.Synchronous, tt.edit)
		var got string
		if m := NextMaster(build(f), f.Records); m != nil {
			got = m.UID
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

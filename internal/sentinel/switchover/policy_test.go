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

// starts reports whether the step starts a switchover for that cause, and holds the pass.
func starts(cause cluster.SwitchoverCause) func(*fixture.Cluster) bool {
	return func(f *fixture.Cluster) bool {
		step := advance(f)
		return step.Action == Hold && step.Records.Switchover.Cause == cause
	}
}

// planned adds the record of a planned switchover that ended that long ago.
func planned(record cluster.PlannedSwitchover, ago time.Duration) fixture.Edit {
	return func(f *fixture.Cluster) {
		r := record
		r.ClusterUID = "c"
		f.Records.Planned, f.State.Planned.Since = &r, f.Now.Add(-ago)
	}
}

// failbackDue prefers b, and then a, to the master, within the failback window.
func failbackDue(f *fixture.Cluster) {
	fixture.All(fixture.Serving, fixture.After(12*time.Hour), fixture.Preferred(1, "a"), fixture.Preferred(2, "b"))(f)
	f.Wall = time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	f.Settings.FailbackWindow = "02:00-04:00"
}

func scheduledIn(d time.Duration, keeper string) fixture.Edit {
	return func(f *fixture.Cluster) {
		f.Records.Scheduled = &cluster.ScheduledSwitchover{ClusterUID: "c", Master: "m", Target: keeper, At: f.Wall.Add(d)}
	}
}

// doc/protocol.md W5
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

func TestDiskPolicy(t *testing.T) {
	leftDisk := cluster.PlannedSwitchover{Cause: cluster.CauseDegradedDisk, Disconnected: true}
	behind := fixture.AtPosition(999, "a", "b")
	enabled := fixture.All(fixture.Serving, leaveDegradedDisks, fixture.After(48*time.Hour))

	p := fixture.Check(t, starts(cluster.CauseDegradedDisk), enabled, fixture.Disk(cluster.DiskSlow, "m"))
	p.True("slow disk")
	p.False("not enabled", func(f *fixture.Cluster) { f.Settings.SwitchoverOnDegraded = false })
	p.False("slow for failInterval", func(f *fixture.Cluster) {
		f.M.Heartbeat.DiskDegraded.Since = f.Now.Add(-f.Settings.FailInterval.Duration)
	})
	p.False("all disks are slow", fixture.Disk(cluster.DiskSlow, "a", "b"))
	p.False("during the cooldown", planned(leftDisk, cooldownInterval))
	p.True("after the cooldown", planned(leftDisk, cooldownInterval+1))
	p.True("after an operator's switchover", planned(cluster.PlannedSwitchover{Disconnected: true}, time.Minute))
	p.True("cooldown of another cluster", planned(leftDisk, 0), func(f *fixture.Cluster) {
		f.Records.Planned.ClusterUID = "old"
	})
	p.True("standbys lag slightly", behind)
	p.True("the first standby is not streaming", fixture.NotStreaming("a"))

	failed := func(f *fixture.Cluster) bool { return advance(f).Action == ForceFail }
	p = fixture.Check(t, failed, enabled, fixture.Disk(cluster.DiskStalled, "m"))
	p.True("stalled disk")
	p.True("failing disk", fixture.Disk(cluster.DiskFailing, "m"))
	p.False("standbys lack the last commits", behind)
	p.True("synchronous standbys have every commit", behind, fixture.Synchronous)
	p.False("just left another disk", planned(leftDisk, retryInterval))
	p.True("no full cooldown, because no client can write", planned(leftDisk, retryInterval+1))
}

func TestFailedForDisk(t *testing.T) {
	marked := planned(cluster.PlannedSwitchover{Cause: cluster.CauseDegradedDisk, Keeper: "km", Failed: true}, markTimeout)

	p := fixture.Check(t, func(f *fixture.Cluster) bool { return FailedForDisk(f.Detector(), "km") }, marked)
	p.True("just marked")
	p.False("moved without a mark", func(f *fixture.Cluster) { f.Records.Planned.Failed = false })
	p.False("another keeper", func(f *fixture.Cluster) { f.Records.Planned.Keeper = "ka" })
	p.False("marked earlier", func(f *fixture.Cluster) { f.Now++ })
}

func TestExplainNoDiskSuccessor(t *testing.T) {
	alone := fixture.All(fixture.Removed("a", "b"), func(f *fixture.Cluster) {
		delete(f.Data.Keepers, "ka")
		delete(f.Data.Keepers, "kb")
	})

	for _, tt := range []struct {
		edit fixture.Edit
		want string
	}{
		{alone, "there is no other keeper"},
		{fixture.RoutedTo(""), "the master is not ready; see stolonctl status"},
		{
			fixture.Disk(cluster.DiskSlow, "a"),
			"a disk of keeper ka is degraded too, or was within the last hour; keeper kb may lack the last commits",
		},
	} {
		if got := explainNoDiskSuccessor(build(fixture.New(fixture.Serving, tt.edit))); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

func TestFailbackPolicy(t *testing.T) {
	p := fixture.Check(t, starts(cluster.CauseFailback), failbackDue)
	p.True("due")
	p.False("during the cooldown", planned(cluster.PlannedSwitchover{Disconnected: true}, 0))

	prefersB := func(f *fixture.Cluster) bool {
		m := preferredStandby(build(f))
		return m != nil && m.UID == "b"
	}
	p = fixture.Check(t, prefersB, failbackDue)
	p.True("highest priority")
	p.False("no window", func(f *fixture.Cluster) { f.Settings.FailbackWindow = "" })
	p.False("outside the window", func(f *fixture.Cluster) { f.Wall = f.Wall.Add(time.Hour) })
	p.False("never master", fixture.NeverMaster("b"))
	p.False("not caught up", func(f *fixture.Cluster) { f.B.Observed.CaughtUp.Active = false })
	p.False("caught up recently", func(f *fixture.Cluster) { f.B.Observed.CaughtUp.Since = f.Now.Add(-failbackDelay) })
	p.False("disk recovered recently", func(f *fixture.Cluster) {
		f.B.Heartbeat.DiskDegraded.Since = f.Now.Add(-detector.DiskRecoveryInterval)
	})
}

func TestSchedulePolicy(t *testing.T) {
	p := fixture.Check(t, starts(cluster.CauseScheduled), failbackDue)
	p.True("it precedes the failback", scheduledIn(0, ""))
	p.False("not due", scheduledIn(1, ""))
	p.True("at its deadline", scheduledIn(-cluster.MaxScheduleDelay, ""))

	dropped := func(why string) func(*fixture.Cluster) bool {
		return func(f *fixture.Cluster) bool {
			step := advance(f)
			e := step.Events[0]
			return step.Records.Scheduled == nil && e.Code == event.ScheduledSwitchoverDropped && strings.Contains(e.Why, why)
		}
	}
	fixture.Check(t, dropped("within 10m"), failbackDue).True("too late", scheduledIn(-cluster.MaxScheduleDelay-1, ""))
	fixture.Check(t, dropped("the master has changed"), failbackDue, scheduledIn(0, "")).True("another master",
		func(f *fixture.Cluster) { f.Records.Scheduled.Master = "a" })

	wanted := func(f *fixture.Cluster) bool {
		return isWanted(&cluster.Switchover{Cause: cluster.CauseScheduled}, f.Records, f.Wall)
	}
	p = fixture.Check(t, wanted)
	p.True("still scheduled", scheduledIn(0, ""))
	p.False("postponed", scheduledIn(time.Hour, ""))
	p.False("canceled")
	p.False("overridden by a request", scheduledIn(0, ""), requested(""))
}

// With synchronous replication only a listed standby can be elected (doc/protocol.md S20, W4).
func TestNextMaster(t *testing.T) {
	named := fixture.All(failbackDue, fixture.Preferred(0, "b"), requested("kb"))
	inProgress := func(f *fixture.Cluster) { f.Records.Switchover = &cluster.Switchover{Target: "b"} }
	slowDisk := fixture.All(fixture.Serving, leaveDegradedDisks, fixture.Disk(cluster.DiskSlow, "m"),
		fixture.Listed("a"), fixture.InSync("a"), fixture.Preferred(2, "b"))
	twoSlowDisks := fixture.All(slowDisk, fixture.Disk(cluster.DiskSlow, "a"))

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
		{"in progress", fixture.All(named, requestWithdrawn, inProgress), "b"},
		{"failback", failbackDue, "b"},
		{"failback during the cooldown", fixture.All(failbackDue, planned(cluster.PlannedSwitchover{}, 0)), ""},
		{"failback before a schedule", fixture.All(failbackDue, scheduledIn(1, "ka")), "b"},
		{"slow disk, the one in sync before the preferred one", slowDisk, "a"},
		{"stalled disk, no other list can be applied", fixture.All(slowDisk, fixture.Disk(cluster.DiskStalled, "m")), ""},
		{"two slow disks", twoSlowDisks, "b"},
		{"three slow disks", fixture.All(twoSlowDisks, fixture.Disk(cluster.DiskSlow, "b")), ""},
		{"two slow disks, never synchronous", fixture.All(twoSlowDisks, fixture.NeverSynchronous("b")), ""},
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

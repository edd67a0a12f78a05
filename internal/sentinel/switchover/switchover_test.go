package switchover

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/fixture"
	"stolon/internal/sentinel/judge"
)

func build(f *fixture.Cluster) *election.Cluster {
	return election.New(election.Input{Detector: f.Detector(), Record: f.Records.Election, Progress: f.Progress})
}

func advance(f *fixture.Cluster) Step {
	newUID := func() string { return "new" }
	return Advance(Input{Judge: judge.New(build(f)), Records: f.Records, NewUID: newUID})
}

// enters reports whether the switchover is in that phase after the step. "" means that there is none.
func enters(phase cluster.SwitchoverPhase) func(*fixture.Cluster) bool {
	return func(f *fixture.Cluster) bool {
		if sw := advance(f).Records.Switchover; sw != nil {
			return sw.Phase == phase
		}
		return phase == ""
	}
}

func emits(code event.Code) func(*fixture.Cluster) bool {
	return func(f *fixture.Cluster) bool {
		return slices.ContainsFunc(advance(f).Events, func(e event.Event) bool { return e.Code == code })
	}
}

// inPhase has a requested switchover from m to a enter the phase at the fence. The master's keeper reports h.
func inPhase(phase cluster.SwitchoverPhase, h cluster.SwitchoverProgress) fixture.Edit {
	return func(f *fixture.Cluster) {
		fixture.Streaming("a", "b")(f)
		submitRequest(f, "")
		f.Records.Switchover = &cluster.Switchover{
			ID: "r", Attempt: "t", Purpose: cluster.ForSwitchover, ClusterUID: "c", Master: "m", Target: "a",
			Phase: phase, Timeout: time.Minute, Position: h.Position,
		}
		f.State.Switchover.Since = fixture.FencedAt

		reported := h
		reported.Attempt = "t"
		f.M.Heartbeat.Info.SwitchoverProgress = &reported
	}
}

func prepared(f *fixture.Cluster) {
	fixture.All(inPhase(cluster.Preparing, cluster.SwitchoverProgress{Prepared: true, Position: 1000}), fixture.Serving)(f)
}

func shutDown(phase cluster.SwitchoverPhase) fixture.Edit {
	return fixture.All(inPhase(phase, cluster.SwitchoverProgress{Stopped: true, Position: 1000}),
		fixture.ReportedUnhealthy("m"))
}

func progress(edit func(*cluster.SwitchoverProgress)) fixture.Edit {
	return func(f *fixture.Cluster) { edit(f.M.Heartbeat.Info.SwitchoverProgress) }
}

// scheduled replaces the request of the switchover in progress by a schedule.
func scheduled(f *fixture.Cluster) {
	scheduledIn(0, "")(f)
	f.Records.Switchover.Scheduled = true
	f.Records.Operations = nil
}

func noHandover(f *fixture.Cluster)        { f.M.Heartbeat.Info.SwitchoverProgress = nil }
func shutdownFailed(f *fixture.Cluster)    { f.M.Heartbeat.Info.SwitchoverProgress.Failed = "it hangs" }
func lastRecordMissing(f *fixture.Cluster) { f.A.Report.ReplayPos = 1000 }
func requestWithdrawn(f *fixture.Cluster)  { f.Records.Operations = nil }

func TestPreparingEndsWithTheFence(t *testing.T) {
	lag := func(bytes wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Report.XLogPos = 1001 + bytes }
	}

	p := fixture.Check(t, enters(cluster.Stopping), prepared)
	p.True("prepared")
	p.False("no checkpoint", progress(func(h *cluster.SwitchoverProgress) { h.Prepared = false }))
	p.False("checkpoint of another attempt", progress(func(h *cluster.SwitchoverProgress) { h.Attempt = "other" }))
	p.True("checkpoint just replayed", progress(func(h *cluster.SwitchoverProgress) { h.Position = 1001 }))
	p.False("checkpoint not replayed", progress(func(h *cluster.SwitchoverProgress) { h.Position = 1002 }))
	p.False("no report of the target", fixture.NoReport("a"),
		progress(func(h *cluster.SwitchoverProgress) { h.Position = 0 }))
	p.False("no report of the master", fixture.NoReport("m"))
	p.True("largest lag", lag(maxCutoverLag))
	p.False("too much lag", lag(maxCutoverLag+1))
	p.False("target not eligible", fixture.Forked("a"))
	p.False("master not routed", fixture.RoutedTo(""))
	p.True("at the deadline", fixture.After(time.Minute))
}

func TestFenceAwaitsProxies(t *testing.T) {
	proxy := func(edit func(*cluster.ProxyInfo)) fixture.Edit {
		return func(f *fixture.Cluster) { edit(&f.Proxy().Info) }
	}
	drains := proxy(func(i *cluster.ProxyInfo) { i.Drains = true })
	hooked := proxy(func(i *cluster.ProxyInfo) { i.HookTimeout = time.Second })
	done := func(attempt string, phase cluster.SwitchoverPhase) fixture.Edit {
		return proxy(func(i *cluster.ProxyInfo) {
			i.SwitchoverProgress = cluster.ProxyProgress{Attempt: attempt, Phase: phase}
		})
	}
	resumed := func(attempt string) fixture.Edit {
		return proxy(func(i *cluster.ProxyInfo) {
			i.SwitchoverProgress = cluster.ProxyProgress{Attempt: attempt, Phase: cluster.Draining, Resumed: true}
		})
	}
	in := func(phase cluster.SwitchoverPhase) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.Records.Switchover.Phase, f.Records.Switchover.Timeout = phase, time.Second
		}
	}

	p := fixture.Check(t, enters(cluster.Pausing), prepared)
	p.True("a proxy has a hook", drains, hooked)
	p.False("no hook", drains)

	p = fixture.Check(t, enters(cluster.Draining), prepared)
	p.True("no hook", drains)
	p.False("the proxy can't drain", fixture.WithProxy)
	p.False("the hook runs", drains, hooked, in(cluster.Pausing))
	p.True("the hook has ended", drains, hooked, in(cluster.Pausing), done("t", cluster.Pausing))
	p.True("the hook hangs", drains, hooked, in(cluster.Pausing), fixture.After(time.Second+1))

	p = fixture.Check(t, enters(cluster.Stopping), fixture.All(prepared, drains, in(cluster.Draining)))
	p.False("the proxy drains")
	p.True("it has drained", done("t", cluster.Draining))
	p.False("for another attempt", done("other", cluster.Draining))
	p.True("it is silent", fixture.After(time.Second+1))

	for _, phase := range []cluster.SwitchoverPhase{cluster.Pausing, cluster.Draining} {
		p = fixture.Check(t, enters(""), fixture.All(prepared, drains, hooked, in(phase)))
		p.False("it waits")
		p.True("the master has failed", fixture.KeeperUnhealthy("m"))
		p.True("request withdrawn", requestWithdrawn)
		p.True("the proxy has resumed", resumed("t"), fixture.After(2*time.Second))
		p.False("in another attempt", resumed("other"))
	}

	p = fixture.Check(t, emits(event.SwitchoverFailed), fixture.All(prepared, drains, in(cluster.Draining), resumed("t")))
	p.False("a request is repeated")
	p.True("scheduled", scheduled)
}

func TestPreparingIsCanceled(t *testing.T) {
	p := fixture.Check(t, enters(""), prepared)
	p.False("prepared")
	p.True("another cluster", func(f *fixture.Cluster) { f.Records.Switchover.ClusterUID = "other" })
	p.True("another master", func(f *fixture.Cluster) { f.Records.Switchover.Master = "other" })
	p.True("target unhealthy", fixture.Unhealthy("a"))
	p.True("request withdrawn", requestWithdrawn)
	p.True("another request", editRequest(func(op *cluster.Operation) { op.ID = "other" }))
	p.True("timeout", fixture.After(time.Minute+1))
	p.True("master's keeper unhealthy", fixture.KeeperUnhealthy("m"))
	p.True("failkeeper", fixture.ForceFailed("m"))

	p = fixture.Check(t, emits(event.SwitchoverFailed), prepared)
	p.False("requested")
	p.True("request withdrawn", requestWithdrawn)
	p.False("requested, another target is chosen", fixture.Unhealthy("a"))
	p.True("requested for this target", fixture.Unhealthy("a"),
		editRequest(func(op *cluster.Operation) { op.Args.To = "ka" }))
	p.False("scheduled", scheduled)
	p.True("scheduled, target unhealthy", scheduled, fixture.Unhealthy("a"))
}

func TestFenceRemovesTheSchedule(t *testing.T) {
	removed := func(f *fixture.Cluster) bool { return advance(f).Records.Scheduled == nil }
	p := fixture.Check(t, removed, prepared, scheduled)
	p.True("fenced")
	p.False("not prepared", noHandover)
}

func TestTargetIsElectedWithTheLastRecord(t *testing.T) {
	notStopped := progress(func(h *cluster.SwitchoverProgress) { h.Stopped = false })

	p := fixture.Check(t, enters(cluster.Electing), shutDown(cluster.Stopping))
	p.True("stopped and replayed")
	p.False("not stopped", notStopped)
	p.False("not replayed", lastRecordMissing)
	p.False("master runs again", func(f *fixture.Cluster) { f.M.Report.Healthy = true })
	p.True("no report of the master", fixture.NoReport("m"))
	p.False("no report of the target", fixture.NoReport("a"))
	p.False("target not eligible", fixture.Forked("a"))
	p.False("target removed", fixture.Removed("a"))
	p.False("shutdown failed", shutdownFailed)
	p.False("synchronous replication turned on", func(f *fixture.Cluster) { f.Settings.SynchronousReplication = true })

	fixture.Check(t, enters(cluster.Replaying), shutDown(cluster.Stopping)).True("not replayed", lastRecordMissing)

	p = fixture.Check(t, enters(cluster.Electing), shutDown(cluster.Replaying))
	p.True("replayed")
	p.True("replayed late", fixture.After(replayTimeout+1))
	p.False("stopped at another position", progress(func(h *cluster.SwitchoverProgress) { h.Position = 999 }))
	p.False("no handover", noHandover)
	p.False("no longer stopped", notStopped)
}

func TestRollback(t *testing.T) {
	p := fixture.Check(t, enters(cluster.RollingBack), inPhase(cluster.Stopping, cluster.SwitchoverProgress{}))
	p.False("stopping, until the deadline", fixture.After(cluster.SwitchoverShutdownTimeout))
	p.True("stopping, after the deadline", fixture.After(cluster.SwitchoverShutdownTimeout+1))
	shuttingDown := func(f *fixture.Cluster) { f.M.Heartbeat.Info.Downtime = "switchover" }
	reporting := func(f *fixture.Cluster) { f.Settings.SleepInterval.Duration = time.Minute }
	p.False("the keeper reports a long shutdown", shuttingDown, reporting, fixture.After(30*time.Second))
	p.True("the keeper has fallen silent", shuttingDown, fixture.After(10*time.Second))
	p.True("shutdown failed", shutdownFailed)
	p.True("target removed", fixture.Removed("a"))
	p.False("keeper responds slowly", noHandover, fixture.After(responseTimeout+1))

	p = fixture.Check(t, enters(cluster.RollingBack), shutDown(cluster.Replaying), lastRecordMissing)
	p.False("shipping, until the deadline", fixture.After(replayTimeout))
	p.True("shipping, after the deadline", fixture.After(replayTimeout+1))

	p = fixture.Check(t, enters(""), inPhase(cluster.RollingBack, cluster.SwitchoverProgress{}), fixture.Serving)
	p.True("the old master serves again")
	p.False("not routed", fixture.RoutedTo(""))
	p.False("not serving", fixture.ReportedUnhealthy("m"))
}

func TestFailoverTakesOver(t *testing.T) {
	stopping := inPhase(cluster.Stopping, cluster.SwitchoverProgress{})

	p := fixture.Check(t, enters(""), stopping, fixture.ForceFailed("m"), func(f *fixture.Cluster) {
		f.Records.Switchover.Purpose = cluster.ForFailover
	})
	p.True("failed master doesn't respond", noHandover, fixture.After(responseTimeout+1))
	p.False("it may still respond", noHandover, fixture.After(responseTimeout))
	p.False("it has responded", fixture.After(responseTimeout+1))

	p = fixture.Check(t, enters(""), stopping, fixture.Suspected("m"))
	p.True("master died", fixture.After(responseTimeout+1))
	p.False("not suspected during a normal shutdown", fixture.After(responseTimeout))
}

func TestUnreplicatedDataIsReported(t *testing.T) {
	inventory := func(i *cluster.Inventory) fixture.Edit {
		return progress(func(h *cluster.SwitchoverProgress) { h.Inventory = i })
	}

	p := fixture.Check(t, emits(event.UnreplicatedDataLost),
		shutDown(cluster.Replaying), inventory(&cluster.Inventory{Slots: []string{"app"}}))
	p.True("a replication slot")
	p.False("no inventory", inventory(nil))
	p.False("synchronized to the target", func(f *fixture.Cluster) { f.A.Heartbeat.Info.SyncedSlots = []string{"app"} })
	p.True("synchronized to another one", func(f *fixture.Cluster) { f.B.Heartbeat.Info.SyncedSlots = []string{"app"} })
}

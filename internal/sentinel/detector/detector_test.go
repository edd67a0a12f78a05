package detector_test

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

// The defaults of the cluster spec.
const (
	sleepInterval = 5 * time.Second
	failInterval  = 20 * time.Second
)

func TestNextExpiryFollowsTheEarliestPendingDeadline(t *testing.T) {
	timer := detector.Timer{Now: 100}
	if got := timer.NextExpiry([]mono.Time{0, 99}); !got.IsZero() {
		t.Errorf("the next expiry of past deadlines is %d, want none", got)
	}
	if got, want := timer.NextExpiry([]mono.Time{300, 99, 100, 200}), timer.Now.Add(time.Millisecond); got != want {
		t.Errorf("the next expiry is %d, want %d", got, want)
	}
	if (detector.Condition{Since: 1}).HeldFor(0, timer) {
		t.Error("an inactive condition has held")
	}
}

func TestKeeperVerdict(t *testing.T) {
	dead := func(f *fixture.Cluster) { f.A.Keeper.Status.DiedAfter = "i" }
	shortFailInterval := func(f *fixture.Cluster) { f.Settings.FailInterval.Duration = time.Second }
	latency := func(d time.Duration) fixture.Edit {
		return func(f *fixture.Cluster) { f.State.Store.MaxLatency.Value = d }
	}
	slowStore := latency(1200 * time.Millisecond)
	unseen, stopping := fixture.NoHeartbeat("a"), fixture.Stopping("a")
	const reportTimeout, maxGap = 2*sleepInterval + fixture.StoreTimeout, sleepInterval * 3 / 2

	for _, tt := range []struct {
		name  string
		edit  fixture.Edit
		after time.Duration
		want  detector.Liveness
	}{
		{"heartbeat", fixture.All(), maxGap, detector.Alive},
		{"heartbeat just overdue", fixture.All(), maxGap + 1, detector.Suspect},
		{"no heartbeat was due yet", unseen, maxGap, detector.Presumed},
		{"no heartbeat was seen in time", unseen, maxGap + 1, detector.Unknown},
		{"last heartbeat of unknown age", fixture.All(unseen, stopping), 0, detector.Unknown},
		{"failed under another leader", fixture.All(unseen, fixture.KeeperUnhealthy("a")), 0, detector.FailedEarlier},
		{"returned", fixture.KeeperUnhealthy("a"), 0, detector.Alive},
		{"heartbeat overdue", fixture.All(), failInterval, detector.Suspect},
		{"timeout", fixture.All(), failInterval + 1, detector.Failed},
		{"confirmed death", dead, 0, detector.Dead},
		{"info of unknown age", fixture.NoHeartbeat("a"), failInterval, detector.Unknown},
		{"info of unknown age times out", fixture.NoHeartbeat("a"), failInterval + 1, detector.Failed},
		{"heartbeat before a store outage", fixture.StoreRejectsWrites, failInterval, detector.Suspect},
		{"timeout in a store outage", fixture.StoreRejectsWrites, failInterval + 1, detector.Unknown},
		{"0.17 gets another sleepInterval", fixture.Legacy("a"), failInterval + sleepInterval, detector.Suspect},
		{"0.17 times out", fixture.Legacy("a"), failInterval + sleepInterval + 1, detector.Failed},
		{"slow store", slowStore, failInterval + 4*time.Second, detector.Suspect},
		{"slow store times out", slowStore, failInterval + 4*time.Second + 1, detector.Failed},
		{"slow store, stopped", fixture.All(slowStore, stopping), failInterval + 4*time.Second, detector.Stopped},
		{"slow store after failure", fixture.All(slowStore, fixture.KeeperUnhealthy("a")), failInterval + 1, detector.Failed},
		{"very slow store", latency(time.Minute), 3 * time.Minute, detector.Alive},
		{"ordinary store", latency(200 * time.Millisecond), failInterval + 1, detector.Failed},
		{"short failInterval", shortFailInterval, reportTimeout, detector.Suspect},
		{"short failInterval times out", shortFailInterval, reportTimeout + 1, detector.Failed},
		{"stopped", fixture.All(shortFailInterval, stopping), time.Second, detector.Stopped},
		{"stopped gets no margin", fixture.All(shortFailInterval, stopping), time.Second + 1, detector.Failed},
	} {
		if got := fixture.New(tt.edit, fixture.After(tt.after)).Detector().Keeper("ka"); got != tt.want {
			t.Errorf("%s: liveness is %d, want %d", tt.name, got, tt.want)
		}
	}
}

// failing makes a DB fail from the fence until the given time after it.
func failing(uid string, after time.Duration) fixture.Edit {
	return fixture.All(fixture.ReportedUnhealthy(uid), fixture.After(after), func(f *fixture.Cluster) {
		node := map[string]*fixture.Node{"m": f.M, "a": f.A}[uid]
		node.Observed.Failing = detector.Condition{Active: true, Since: fixture.FencedAt}
	})
}

func isHealthy(uid string) func(*fixture.Cluster) bool {
	return func(f *fixture.Cluster) bool {
		db := f.Data.DBs[uid]
		return f.Detector().DB(db).Healthy(db.Status.Healthy)
	}
}

func TestDBVerdict(t *testing.T) {
	p := fixture.Check(t, isHealthy("a"))
	p.True("reported healthy")
	p.True("recovered", fixture.Unhealthy("a"))
	p.False("recovered according to an info of unknown age", fixture.Unhealthy("a"), fixture.NoHeartbeat("a"))
	p.False("keeper unhealthy", fixture.KeeperUnhealthy("a"))
	p.False("failkeeper", fixture.ForceFailed("a"))
	p.True("failing for failInterval", failing("a", failInterval))
	p.False("failing for longer", failing("a", failInterval+1))
	p.True("its stopped keeper has time left", failing("a", failInterval+1), fixture.Stopping("a"),
		func(f *fixture.Cluster) { f.State.Store.MaxLatency.Value = time.Second })
	p.True("failing during a store outage", failing("a", failInterval+1), fixture.StoreRejectsWrites)

	p = fixture.Check(t, isHealthy("a"), fixture.Unhealthy("a"), failing("a", 1))
	p.False("recorded unhealthy and failing")
	p.True("never started", fixture.Initializing("a"))
}

func TestAdvancingRecoveryIsAwaitedUnlessAStandbyIsInSync(t *testing.T) {
	advanced := func(f *fixture.Cluster) {
		f.M.Observed.Progress.Since = fixture.FencedAt.Add(failInterval)
		f.A.Observed.Progress = f.M.Observed.Progress
	}

	p := fixture.Check(t, isHealthy("m"), failing("m", 2*failInterval), advanced, fixture.InSync())
	p.True("advanced within failInterval")
	p.False("advanced earlier", fixture.After(2*failInterval+1))
	p.False("a failover loses nothing", fixture.InSync("a"))
	p.False("failkeeper", fixture.ForceFailed("m"))

	fixture.Check(t, isHealthy("a"), failing("a", 2*failInterval), advanced).False("a standby")
}

func TestMasterThatDoesNotStartFailsAtOnce(t *testing.T) {
	failures := func(n int) fixture.Edit { return func(f *fixture.Cluster) { f.M.Report.StartFailures = n } }

	p := fixture.Check(t, isHealthy("m"), failing("m", 1), failures(cluster.MaxStartFailures))
	p.False("too many failed starts")
	p.True("one fewer", failures(cluster.MaxStartFailures-1))
	p.True("info of unknown age", fixture.NoHeartbeat("m"))
	p.True("report about another DB", func(f *fixture.Cluster) { f.M.Report.UID = "other" })
	p.True("no longer the master", fixture.MasterIs("a"))
}

func TestMasterGetsTimeToRollBackASwitchover(t *testing.T) {
	p := fixture.Check(t, isHealthy("m"), failing("m", 10*time.Second), func(f *fixture.Cluster) {
		f.Settings.FailInterval.Duration = time.Second
		f.Records.Switchover = &cluster.Switchover{Master: "m", Phase: cluster.RollingBack}
	})
	p.True("within the timeout")
	p.False("after it", fixture.After(10*time.Second+1))
	p.False("no switchover", func(f *fixture.Cluster) { f.Records.Switchover = nil })
	p.False("switchover from another master", func(f *fixture.Cluster) { f.Records.Switchover.Master = "a" })
	p.False("no rollback", func(f *fixture.Cluster) { f.Records.Switchover.Phase = cluster.Preparing })
}

func TestMasterThatOnlyRefusesLoginsStaysHealthy(t *testing.T) {
	fails := func(failure cluster.Cause) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Report.Healthy, f.M.Report.Login.Failure = false, failure }
	}

	p := fixture.Check(t, isHealthy("m"), failing("m", failInterval+1), fails(cluster.LoginRejected))
	p.True("it rejects the keeper")
	p.True("it is full", fails(cluster.LoginFull))
	p.False("logins are broken", fails(cluster.LoginBroken))
	p.False("it doesn't answer", fails(cluster.LoginUnanswered))
	p.False("it is down", fails(""))
	p.False("no report", fixture.NoReport("m"))
	p.False("already unhealthy", fixture.Unhealthy("m"))
	p.False("not the master", fixture.MasterIs("a"))
	p.False("info of unknown age", fixture.NoHeartbeat("m"))
}

func TestConvergenceTimeout(t *testing.T) {
	settings := fixture.New().Settings
	const syncTimeout, forever = time.Hour, 1000 * time.Hour

	for _, tt := range []struct {
		name       string
		mode       cluster.InitMode
		generation int64
		timeout    time.Duration
	}{
		{"change", cluster.InitNone, 2, settings.ConvergenceTimeout.Duration},
		{"change after initdb", cluster.InitNew, 2, settings.ConvergenceTimeout.Duration},
		{"change after a resync", cluster.InitResync, 2, settings.ConvergenceTimeout.Duration},
		{"initdb", cluster.InitNew, 1, settings.InitTimeout.Duration},
		{"resync", cluster.InitResync, 1, syncTimeout},
		{"restore", cluster.InitPITR, 1, forever},
		{"adoption", cluster.InitExisting, 1, forever},
	} {
		timedOut := func(f *fixture.Cluster) bool { return f.Detector().ConvergenceTimedOut(f.A.DB) }
		p := fixture.Check(t, timedOut, fixture.After(tt.timeout+1), func(f *fixture.Cluster) {
			f.Settings.SyncTimeout.Duration = syncTimeout
			f.A.Spec.InitMode = tt.mode
			f.A.Generation, f.A.Status.CurrentGeneration = tt.generation, tt.generation-1
			f.A.Observed.Generation.Since = fixture.FencedAt
		})
		p.False(tt.name+" at the deadline", fixture.After(tt.timeout))
		p.False(tt.name+" applied", func(f *fixture.Cluster) { f.A.Status.CurrentGeneration = f.A.Generation })
		p.False(tt.name+" has advanced", func(f *fixture.Cluster) { f.A.Observed.Progress.Since = fixture.FencedAt + 1 })
		if tt.timeout == forever {
			p.False(tt.name + " has no timeout")
		} else {
			p.True(tt.name + " after the deadline")
		}
		if tt.timeout == syncTimeout {
			p.False("resync without syncTimeout", func(f *fixture.Cluster) { f.Settings.SyncTimeout.Duration = 0 })
		}
	}
}

func TestDisksCountAsDegradedForAnHourAfterRecovery(t *testing.T) {
	recovered := func(f *fixture.Cluster) { f.A.Heartbeat.DiskDegraded.Since = fixture.FencedAt }

	p := fixture.Check(t, func(f *fixture.Cluster) bool { return f.Detector().DisksHealthy("ka") })
	p.True("never degraded")
	p.False("full", fixture.Disk(cluster.DiskFull, "a"), fixture.After(2*detector.DiskRecoveryInterval))
	p.False("recovered an hour ago", recovered, fixture.After(detector.DiskRecoveryInterval))
	p.True("recovered before that", recovered, fixture.After(detector.DiskRecoveryInterval+1))
}

func TestStoreRejectsWritesAfterAGap(t *testing.T) {
	const gap = sleepInterval * 3 / 2

	p := fixture.Check(t, func(f *fixture.Cluster) bool { return f.Detector().StoreRejectsWrites() })
	p.False("no write observed yet", fixture.After(time.Hour))
	p.False("within the gap", fixture.StoreRejectsWrites, fixture.After(gap))
	p.True("after the gap", fixture.StoreRejectsWrites, fixture.After(gap+1))
}

// protocol.md S3
func TestSuspected(t *testing.T) {
	downtime := func(f *fixture.Cluster) { f.M.Heartbeat.Info.Downtime = "restart" }
	suspected := func(f *fixture.Cluster) bool { return f.Detector().Suspected(f.M.DB) }

	p := fixture.Check(t, suspected, fixture.Suspected("m"), fixture.RoutedTo("m"))
	p.True("confirmed")
	p.False("against another DB", fixture.Suspected("a"))
	p.False("fastFailover is off", func(f *fixture.Cluster) { f.Settings.FastFailover = false })
	p.False("paused", func(f *fixture.Cluster) { f.State.Paused = true })
	p.False("its keeper has announced its shutdown", fixture.Stopping("m"))
	p.False("it did so to another leader", func(f *fixture.Cluster) { f.M.Keeper.Status.Ended = cluster.Stopped })
	p.False("announced restart", downtime)
	p.True("shut down for a switchover", downtime, fixture.RoutedTo(""))
}

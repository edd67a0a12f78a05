package plan

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/fixture"
)

func TestMasterFailure(t *testing.T) {
	notApplied := fixture.All(fixture.Converging("m"), fixture.After(10*time.Hour), fixture.RoutedTo("m"))

	p := check(t, func(d *draft) bool { return masterFailure(d.members()) != "" })
	p.False("healthy")
	p.True("unhealthy", fixture.Unhealthy("m"))
	p.True("lost commits", fixture.Synchronous, fixture.LostWAL(1, "m"))
	p.False("lost unconfirmed WAL", fixture.LostWAL(1, "m"))
	p.False("serves, but doesn't apply a change", notApplied)
	p.True("has never served", notApplied, func(f *fixture.Cluster) { f.M.Status.CurrentGeneration = 0 })
	p.True("doesn't become a primary", notApplied, fixture.RoutedTo(""))
}

func TestMasterFailureNamesTheCause(t *testing.T) {
	stopped := func(f *fixture.Cluster) { f.M.Keeper.Status.Ended = cluster.Stopped }
	startFailed := func(f *fixture.Cluster) { f.M.Report.StartFailures = cluster.MaxStartFailures }
	killed := func(f *fixture.Cluster) { f.M.Report.Killed = true }

	for _, tt := range []struct {
		edit fixture.Edit
		want string
	}{
		{fixture.ForceFailed("m"), "the master was failed by an operator"},
		{fixture.ConfirmedDead("m"), "the master is dead"},
		{fixture.KeeperUnhealthy("m"), "the master's keeper is silent"},
		{fixture.All(fixture.KeeperUnhealthy("m"), stopped), "the master's keeper was stopped"},
		{startFailed, "the master's PostgreSQL does not start"},
		{fixture.All(startFailed, killed), "the master's PostgreSQL was killed for a drill"},
		{func(f *fixture.Cluster) { f.M.Report.LoginError = "no role" }, "the master's keeper can't log in to PostgreSQL"},
		{func(f *fixture.Cluster) { f.M.Report.Hung = true }, "the master's PostgreSQL answers no new connections"},
		{stopped, "the master's PostgreSQL does not answer"},
		{fixture.NoReport("m"), "the master's PostgreSQL does not answer"},
	} {
		if got := masterFailure(draftOf(fixture.New(fixture.Unhealthy("m"), tt.edit)).members()); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

func TestMasterIsProbedOnlyIfItCanBeReplaced(t *testing.T) {
	probes := func(d *draft) bool {
		probeMaster(d, d.members())
		return d.out.Probe != nil
	}

	p := check(t, probes, func(f *fixture.Cluster) { f.B.Heartbeat.Info.Suspect = "m" })
	p.True("there are candidates")
	p.False("there is none", fixture.Unhealthy("a", "b"))
}

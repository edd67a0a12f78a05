package plan

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/fixture"
	"stolon/internal/sentinel/judge"
)

func verdictOf(d *draft) judge.Verdict { return judge.New(d.members()).Verdict() }

func TestMasterFailure(t *testing.T) {
	notApplied := fixture.All(fixture.Converging("m"), fixture.After(10*time.Hour), fixture.RoutedTo("m"))

	p := check(t, func(d *draft) bool { return verdictOf(d).Failure != "" })
	p.False("healthy")
	p.True("unhealthy", fixture.Unhealthy("m"))
	p.True("suspected", fixture.Suspected("m"))
	p.False("suspected, without a candidate", fixture.Suspected("m"), fixture.Unhealthy("a", "b"))
	p.False("suspected, with silent candidates", fixture.Suspected("m"), fixture.After(8*time.Second))
	p.True("lost commits", fixture.Synchronous, fixture.LostWAL(1, "m"))
	p.False("lost unconfirmed WAL", fixture.LostWAL(1, "m"))
	p.False("serves, but doesn't apply a change", notApplied)
	p.True("has never served", notApplied, func(f *fixture.Cluster) { f.M.Status.CurrentGeneration = 0 })
	p.True("doesn't become a primary", notApplied, fixture.RoutedTo(""))
}

func TestMasterFailureNamesTheCause(t *testing.T) {
	stopped := func(f *fixture.Cluster) { f.M.Keeper.Status.Ended = cluster.Stopped }
	startFailed := func(f *fixture.Cluster) { f.M.Report.StartFailures = cluster.MaxStartFailures }

	for _, tt := range []struct {
		edit fixture.Edit
		want judge.Cause
	}{
		{fixture.ForceFailed("m"), "the master's keeper was failed by an operator"},
		{fixture.KeeperUnhealthy("m"), "the master's keeper is silent"},
		{fixture.All(fixture.KeeperUnhealthy("m"), stopped), "the master's keeper was stopped"},
		{startFailed, "the master's PostgreSQL does not start"},
		{func(f *fixture.Cluster) { f.M.Report.Login.Failure = "rejected" },
			"the master's keeper can't log in to PostgreSQL"},
		{func(f *fixture.Cluster) { f.M.Report.Login.Failure = "unanswered" },
			"the master's PostgreSQL answers no new connections"},
		{stopped, "the master's PostgreSQL does not answer"},
		{fixture.NoReport("m"), "the master's PostgreSQL does not answer"},
	} {
		if got := verdictOf(draftOf(fixture.New(fixture.Unhealthy("m"), tt.edit))).Failure; got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

// All keepers were suspended, and the master's first report precedes its first new sample (protocol.md F2).
// Its last report before that was a bad one too, so failInterval has passed.
func TestStaleReportOfResumedMasterCausesNoFence(t *testing.T) {
	w := newWorld(t)
	w.run("keeper k1 k2\nproxy p1\ntick 30s\nunhealthy k1\ntick 1s\nsilence k1 k2\ntick 60s")
	route := w.cd.Proxy.Generation
	if w.run("unsilence k1 k2\ntick 2s"); w.cd.Proxy.Generation != route {
		t.Fatalf("the route has generation %d, want %d", w.cd.Proxy.Generation, route)
	}

	if w.run("tick 10s"); w.cd.Master().Spec.KeeperUID != "k2" {
		t.Error("a master that stays unhealthy was not replaced")
	}
}

package plan

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/fixture"
)

// request edits the pending reinit.
func request(edit func(*cluster.Operation)) fixture.Edit {
	return func(f *fixture.Cluster) {
		op := f.Records.Operations[cluster.OpReinit]
		edit(&op)
		f.Records.Operations = cluster.Operations{cluster.OpReinit: op}
	}
}

func reinitRequested(f *fixture.Cluster) {
	fixture.Serving(f)
	target := cluster.OperationTarget{ClusterUID: "c", KeeperUID: "ka", DBUID: "a", Generation: 2}
	request(func(op *cluster.Operation) { *op = cluster.Operation{ID: "r", Kind: cluster.OpReinit, Target: target} })(f)
}

func lastStandbyAllowed(f *fixture.Cluster) {
	request(func(op *cluster.Operation) { op.Args.LastStandby = true })(f)
}

// aboutA turns a question about the standby "a" into a predicate of a draft.
func aboutA(question func(*election.Cluster, *election.Member) bool) func(*draft) bool {
	return func(d *draft) bool {
		c := d.members()
		return question(c, c.Member("a"))
	}
}

func TestReinitIsRefused(t *testing.T) {
	refused := func(d *draft) bool {
		c, op := d.members(), pendingReinit(d)
		return reinitRefusal(c, c.MemberOf(op.Target.KeeperUID), op) != ""
	}
	alone := fixture.Unhealthy("b")
	firstGeneration := request(func(op *cluster.Operation) { op.Target.Generation = 1 })

	p := check(t, refused, reinitRequested)
	p.False("healthy standby")
	p.True("no DB", fixture.Removed("a"))
	p.True("another DB", request(func(op *cluster.Operation) { op.Target.DBUID = "before" }))
	p.True("another generation", firstGeneration)
	p.True("the master", request(func(op *cluster.Operation) { op.Target.KeeperUID, op.Target.DBUID = "km", "m" }))
	p.True("a former master", formerMaster)
	p.True("keeper unhealthy", fixture.KeeperUnhealthy("a"))
	p.True("keeper stopping", fixture.Stopping("a"))
	p.True("0.17", fixture.Legacy("a"))
	p.False("version unknown", fixture.Legacy("a"), fixture.NoHeartbeat("a"))
	p.True("being provisioned", fixture.Initializing("a"), firstGeneration)
	p.True("last standby", alone)
	p.False("last standby, allowed", alone, lastStandbyAllowed)
	p.False("last standby, unusable", alone, fixture.NeedsResync("a"))
}

// protocol.md S19
func TestReinitWaitsForAReplacement(t *testing.T) {
	replaced := removes("a", withMembers(reinit))

	p := check(t, replaced, fixture.Synchronous, reinitRequested, fixture.Listed("b"), fixture.InSync("b"))
	p.True("commits wait for b")
	p.False("commits wait for it", fixture.Listed("a", "b"))
	p.False("it is still recorded as in sync", fixture.InSync("a", "b"))
	p.False("b is not in sync yet", fixture.InSync())
	p.False("no heartbeat seen", fixture.NoHeartbeat("a"))
	p.True("listed, but unusable", fixture.Listed("a"), fixture.InSync("a"), fixture.NeedsResync("a"))

	p = check(t, replaced, fixture.Synchronous, reinitRequested, lastStandbyAllowed)
	p.True("last standby, allowed", fixture.Unhealthy("b"))
	p.False("allowed, but b can replace it first")

	p = check(t, replaced, reinitRequested, fixture.NeedsResync("a"), fixture.Unhealthy("b"))
	p.True("last standby, unusable")
	p.False("last standby, unusable, no heartbeat seen", fixture.NoHeartbeat("a"))
}

func TestIsReplaceable(t *testing.T) {
	p := check(t, aboutA(isReplaceable), fixture.Synchronous, fixture.Serving)
	p.True("by b")
	p.False("b is never master", fixture.NeverMaster("b"))
	p.False("b is not streaming", fixture.NotStreaming("b"))
	p.False("only the disconnected c can be master", fixture.NeverMaster("b"), func(f *fixture.Cluster) { f.Add("c") })
	p.False("two are required", func(f *fixture.Cluster) { f.Settings.MinSynchronousStandbys = 2 })

	p = check(t, aboutA(isReplaceable), fixture.RoutedTo("m"))
	p.True("asynchronous, b is eligible")
	p.False("asynchronous, b is not", fixture.NeverMaster("b"))
}

func TestIsUsable(t *testing.T) {
	p := check(t, aboutA(isUsable), fixture.Serving)
	p.True("ready")
	p.True("converging", fixture.Converging("a"))
	p.False("needs a resync", fixture.NeedsResync("a"))
	p.True("no WAL sender for failInterval", fixture.NoSender("a"), fixture.After(failInterval))
	p.False("no WAL sender for longer", fixture.NoSender("a"), fixture.After(failInterval+1))
}

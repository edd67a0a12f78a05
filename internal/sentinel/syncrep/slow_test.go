package syncrep

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/fixture"
)

// latencies sets the latencies of a, b and c, as far as they are given.
func latencies(milliseconds ...int) fixture.Edit {
	return func(f *fixture.Cluster) {
		f.M.Report.Latencies = map[string]cluster.Latency{}
		for i, n := range milliseconds {
			d := time.Duration(n) * time.Millisecond
			f.M.Report.Latencies[list("a", "b", "c")[i]] = cluster.Latency{Mean: d, Lasting: d}
		}
	}
}

// protocol.md S8
func TestSlowStandbyIsReplacedOnlyAtNoOtherCost(t *testing.T) {
	aIsApart := func(f *fixture.Cluster) { f.A.Heartbeat.Info.Zone = "south" }

	p := check(t, becomes(list("a"), list("a", "b")), latencies(100, 1))
	p.True("b is much faster")
	p.False("both are slow", latencies(100, 26))
	p.False("both are fast", latencies(9, 1))
	p.False("b was not measured", latencies(100))
	p.False("b has stalled lately", fixture.Flushing(cluster.Stage{State: cluster.Resumed}, "b"))
	p.False("b is far behind", func(f *fixture.Cluster) { f.M.Report.XLogPos += 1 << 30 })
	p.False("b is stopping", fixture.Stopping("b"))
	p.False("only a can be master", fixture.NeverMaster("b"))
	p.False("only a is in another zone", aIsApart)
	p.True("both are in other zones", aIsApart, func(f *fixture.Cluster) { f.B.Heartbeat.Info.Zone = "east" })

	p = check(t, becomes(list("a", "b"), list("b")), latencies(100, 1))
	p.True("the change is completed")
	p.True("also if the difference has shrunk", latencies(9, 1))
	p.False("the list doesn't shrink below the maximum", maxTwo)

	three := fixture.All(maxTwo, func(f *fixture.Cluster) { f.Add("c") }, fixture.Streaming("c"), latencies(100, 50, 1))
	check(t, becomes(list("a", "b"), list("a", "b", "c")), three).True("one of two is replaced")
	check(t, becomes(list("a", "b", "c"), list("b", "c")), three).True("the slowest leaves")
	check(t, becomes(list("a", "b", "c"), list("a", "c")), three, aIsApart).True("unless its zone is needed")

	p = check(t, func(c *election.Cluster) bool {
		return cluster.SameSet(Desired(c, list("a", "b"), c.Member("a")), list("a", "b"))
	})
	p.True("the list stays for a switchover", three)
}

func TestSlowSpareIsNotListedForItsFailoverSlots(t *testing.T) {
	p := check(t, becomes(list("a"), list("a", "b")), func(f *fixture.Cluster) {
		f.M.Heartbeat.Info.FailoverSlots = list("events")
		f.B.Heartbeat.Info.SyncedSlots = list("events")
	})
	p.True("b is as fast as a", latencies(1, 1))
	p.False("b is much slower", latencies(1, 100))
}

func TestStandbyThatKeepsFailingMustFirstBeSteady(t *testing.T) {
	failed := func(times int, ago time.Duration) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.B.Observed.SilentDrops.Value = times
			f.B.Observed.Silent.Since = f.Now.Add(-ago)
		}
	}
	minZero := func(f *fixture.Cluster) { f.Settings.MinSynchronousStandbys = 0 }

	p := check(t, becomes(nil, list("b")), minZero, fixture.NotStreaming("a"))
	p.True("once", failed(1, time.Second))
	p.False("twice", failed(2, 29*time.Second))
	p.True("twice, and steady since", failed(2, 31*time.Second))
	p.False("three times", failed(3, 59*time.Second))
	p.True("many times, and steady for a minute", failed(9, 61*time.Second))

	check(t, becomes(nil, list("b")), fixture.NotStreaming("a")).True("commits wait for it", failed(3, time.Second))
	stalled := fixture.Flushing(cluster.Stage{State: cluster.Stalled, Backlog: 1}, "a")
	p = check(t, becomes(list("a"), list("a", "b")), minZero, failed(3, time.Second))
	p.True("it replaces a standby that has stalled", stalled)
	p.False("it would be a further one", maxTwo)
}

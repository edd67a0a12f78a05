package syncrep

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/fixture"
)

// The defaults of the cluster spec.
const (
	sleepInterval = 5 * time.Second
	failInterval  = 20 * time.Second
)

func build(f *fixture.Cluster) *election.Cluster {
	return election.New(election.Input{Detector: f.Detector(), Progress: f.Progress})
}

func check(t *testing.T, eval func(*election.Cluster) bool, setup ...fixture.Edit) fixture.Predicate {
	predicate := func(f *fixture.Cluster) bool { return eval(build(f)) }
	return fixture.Check(t, predicate, fixture.Synchronous, fixture.Streaming("a", "b"), fixture.All(setup...))
}

func list(uids ...string) []string { return uids }

func minTwo(f *fixture.Cluster) { f.Settings.MinSynchronousStandbys = 2 }
func maxTwo(f *fixture.Cluster) { f.Settings.MaxSynchronousStandbys = 2 }

// becomes reports whether one step takes the list from current to want.
func becomes(current, want []string) func(*election.Cluster) bool {
	return func(c *election.Cluster) bool {
		return slices.Equal(Transition(c, current, Desired(c, current, nil)), want)
	}
}

// protocol.md S8
func TestTransition(t *testing.T) {
	for _, tt := range []struct {
		name                   string
		edit                   fixture.Edit
		current, desired, want []string
	}{
		{"unchanged", fixture.All(), list("a"), list("a"), list("a")},
		{"add", fixture.All(), list("b"), list("b", "a"), list("a", "b")},
		{"remove", fixture.All(), list("a", "b"), list("b"), list("b")},
		{"replace by way of both", fixture.All(), list("a"), list("b"), list("a", "b")},
		{"replace a removed DB", fixture.Removed("a"), list("a"), list("b"), list("b")},
		{"no removal before the master's heartbeat", fixture.NoHeartbeat("m"), list("a", "b"), list("b"), list("a", "b")},
	} {
		if got := Transition(build(fixture.New(tt.edit)), tt.current, tt.desired); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestConfirmNeedsProof(t *testing.T) {
	reported := func(uids ...string) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Report.SynchronousStandbys = uids }
	}
	proven := func(lossPending bool) func(*election.Cluster) bool {
		return func(c *election.Cluster) bool { return slices.Contains(Confirm(c, lossPending).InSync, "a") }
	}
	pending := fixture.All(fixture.InSync(), reported("a", "b"))

	p := check(t, proven(false), pending)
	p.True("reported in sync")
	p.False("no report of the master", fixture.NoReport("m"))
	p.False("master unhealthy", fixture.ReportedUnhealthy("m"))
	p.False("earlier generation", func(f *fixture.Cluster) { f.M.Report.Generation-- })
	p.False("sampled under an earlier list", func(f *fixture.Cluster) { f.M.Report.SyncGeneration-- })
	p.False("only others are reported", reported("b"))
	p.False("not listed", fixture.Listed("b"))
	p.False("not streaming", fixture.NotStreaming("a"))
	p.True("0.17 doesn't report streaming", fixture.NotStreaming("a"), fixture.Legacy("a"))
	p.False("no report, so another client has its name", fixture.NoReport("a"))
	p.True("has regained its WAL", fixture.LostWAL(1001, "a"))
	p.False("has not regained its WAL", fixture.LostWAL(1002, "a"))
	p.False("lost WAL, no report", fixture.LostWAL(1001, "a"), fixture.Legacy("a"), fixture.NoReport("a"))

	p = check(t, proven(true), pending)
	p.True("another standby has just lost WAL")
	p.False("it has just lost WAL", fixture.LostWAL(1001, "a"))

	generationStart := func(position wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Observed.GenerationStart = position }
	}
	p = check(t, proven(false), pending, fixture.Legacy("m"), generationStart(1000))
	p.True("0.17: reached the start of the generation")
	p.False("0.17: start unknown", generationStart(0))
	p.False("0.17: start not reached", generationStart(1001))
	p.False("0.17: standby unhealthy", fixture.ReportedUnhealthy("a"))
	p.False("0.17: standby removed", fixture.Removed("a"))
	p.False("0.17: standby without a report", fixture.Legacy("a"), fixture.NoReport("a"))
}

func TestShouldEvict(t *testing.T) {
	disconnected := fixture.All(fixture.NotStreaming("a"), func(f *fixture.Cluster) {
		f.A.Observed.NoReceiver = detector.Condition{Active: true, Since: fixture.FencedAt}
	})
	alone := fixture.NotStreaming("b")

	p := check(t, func(c *election.Cluster) bool { return shouldEvict(c, "a") }, fixture.After(failInterval+1))
	p.False("streaming")
	p.True("removed", fixture.Removed("a"))
	p.True("unhealthy", fixture.Unhealthy("a"))
	p.True("keeper unhealthy", fixture.KeeperUnhealthy("a"))
	p.True("failkeeper", fixture.ForceFailed("a"))
	p.True("other system", fixture.OtherSystem("a"))
	p.True("needs a resync", fixture.NeedsResync("a"))
	p.False("converging", fixture.Converging("a"))
	p.True("converging and unhealthy", fixture.Converging("a"), fixture.Unhealthy("a"))

	p.True("disconnected for long", disconnected)
	p.False("disconnected for failInterval", disconnected, fixture.After(failInterval))
	p.False("disconnected like the other one", disconnected, alone)
	p.False("0.17 doesn't report its WAL receiver", disconnected, fixture.Legacy("a"))

	p.True("no WAL sender", fixture.NoSender("a"), fixture.After(reconnectTimeout+1))
	p.False("no WAL sender, briefly", fixture.NoSender("a"), fixture.After(reconnectTimeout))
	p.False("no WAL sender, never in sync", fixture.NoSender("a"), fixture.InSync(), fixture.After(sleepInterval))
	p.True("no WAL sender for long, never in sync", fixture.NoSender("a"), fixture.InSync())
	p.False("no WAL sender, no alternative", fixture.NoSender("a"), alone)

	p.True("draining", fixture.Draining("a"))
	p.True("stopping", fixture.Stopping("a"))
	p.False("draining, two are required", fixture.Draining("a"), minTwo)
	p.True("unverified", fixture.Unverified("a"))
	p.False("unverified, no alternative", fixture.Unverified("a"), alone)
}

func TestPartitionByConnection(t *testing.T) {
	isMissing := func(c *election.Cluster) bool {
		_, missing := partitionByConnection(c, list("a"))
		return len(missing) == 1
	}

	check(t, isMissing).False("connected")
	p := check(t, isMissing, fixture.NoSender("a"))
	p.True("no WAL sender")
	p.False("no alternative", fixture.NotStreaming("b"))
	p.False("removed", fixture.Removed("a"))
}

func TestReplacementUnnecessary(t *testing.T) {
	unnecessary := func(listed, inSync []string) func(*election.Cluster) bool {
		return func(c *election.Cluster) bool { return replacementUnnecessary(c, listed, inSync) }
	}

	p := check(t, unnecessary(list("a", "b"), list("a")))
	p.True("a is back")
	p.False("two are wanted", maxTwo)
	p.False("a is unhealthy", fixture.Unhealthy("a"))
	p.False("a has no WAL sender", fixture.NoSender("a"))
	p.False("only b can be master", fixture.NeverMaster("a"))
	p.True("the same, but b lags", fixture.NeverMaster("a"), fixture.AtPosition(1000+detector.MaxCatchUpLag, "m"))

	p = check(t, unnecessary(list("a", "b", "c"), list("a", "b")))
	p.True("two are in sync")
	p.True("one of two is enough", fixture.Unhealthy("a"))

	check(t, unnecessary(list("a", "b"), nil)).False("none is in sync")
}

// Without a listed standby that can be master, no DB could be elected.
func TestDesiredIncludesASuccessor(t *testing.T) {
	lag := func(bytes wal.LSN) fixture.Edit { return fixture.AtPosition(1000+bytes, "m") }
	onlyB := fixture.NeverMaster("a")

	p := check(t, becomes(list("a"), list("a", "b")), onlyB)
	p.True("added when it is close", lag(cluster.MaxJoinLag-1))
	p.False("not added while it would delay commits", lag(cluster.MaxJoinLag))

	p = check(t, becomes(nil, list("b")), lag(cluster.MaxJoinLag))
	p.True("first in an empty list", onlyB)
	p.False("both can be master")

	// Under load each standby seems to lag until it has reported after the master.
	p = check(t, becomes(list("a", "b"), list("b")), lag(2*cluster.MaxJoinLag))
	p.True("stays when the list shrinks", onlyB)
	p.False("two are wanted", onlyB, maxTwo)
	p.False("it is unhealthy", onlyB, fixture.Unhealthy("b"))
	p.False("both can be master")
}

func TestCommitsDoNotWaitForALaggingStandby(t *testing.T) {
	const far = 1000 + detector.MaxCatchUpLag + 1
	flushed := func(a, b wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.M.Report.XLogPos, f.M.Report.FlushPositions = far, map[string]wal.LSN{"a": a, "b": b}
		}
	}
	overtaken := func(listed, inSync []string) func(*election.Cluster) bool {
		return func(c *election.Cluster) bool { return isOvertaken(c, c.Member("a"), listed, inSync) }
	}

	p := check(t, overtaken(list("a"), nil), flushed(1000, far))
	p.True("b has caught up")
	p.True("b has nearly caught up", flushed(1000, far-cluster.MaxJoinLag))
	p.False("b lags too", flushed(1000, far-cluster.MaxJoinLag-1))
	p.False("a is close", flushed(1001, far))
	p.False("b is not streaming", fixture.NotStreaming("b"))
	p.False("no report of the master", fixture.NoReport("m"))
	p.False("0.17 reports no positions of standbys", fixture.Legacy("m"))

	p = check(t, overtaken(list("a", "b"), list("b")), flushed(1000, far))
	p.True("b is in sync")
	p.False("two are required", minTwo)
	p.False("b has no WAL sender", fixture.NoSender("b"))
	p.False("b is unhealthy", fixture.Unhealthy("b"))

	check(t, overtaken(list("a", "b"), nil), flushed(1000, far)).False("the first list stays until one is in sync")

	p = check(t, becomes(list("b"), list("b")), flushed(1000, far), maxTwo)
	p.True("a is not added")
	p.False("a is close", flushed(1001, far))
	p.False("two are required", minTwo)
}

func TestDesiredSpreadsOverZones(t *testing.T) {
	zones := func(m, a, b string) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.M.Heartbeat.Info.Zone = m
			f.A.Heartbeat.Info.Zone = a
			f.B.Heartbeat.Info.Zone = b
		}
	}
	desires := func(current, want []string) func(*election.Cluster) bool {
		return func(c *election.Cluster) bool { return slices.Equal(Desired(c, current, nil), want) }
	}

	p := check(t, desires(list("a"), list("b")), zones("north", "north", "south"),
		fixture.AtPosition(999+cluster.MaxJoinLag, "m"))
	p.True("b replaces a")
	p.False("b is in the master's zone", zones("north", "north", "north"))
	p.False("b has no zone", zones("north", "north", ""))
	p.True("a has no zone", zones("north", "", "south"))
	p.False("a is in another zone too", zones("north", "east", "south"))
	p.False("b lags", fixture.AtPosition(999, "b"))
	p.False("b is not streaming", fixture.NotStreaming("b"))
	p.False("only a can be master", fixture.NeverMaster("b"))
	p.True("only b can be master", fixture.NeverMaster("a"))
	p.True("neither can be master", fixture.NeverMaster("a", "b"))

	third := func(f *fixture.Cluster) { f.Add("c").Heartbeat.Info.Zone = "east" }
	p = check(t, desires(list("a", "b"), list("c", "b")), maxTwo, third, fixture.Streaming("c"))
	p.True("two listed standbys share a zone", zones("north", "south", "south"))
	p.False("three zones already", zones("north", "south", "west"))

	p = check(t, desires(list("a", "b"), list("a", "b")), maxTwo, zones("north", "north", "south"))
	p.True("b is not listed twice")
}

// protocol.md W4
func TestDesiredIncludesTheNextMaster(t *testing.T) {
	p := check(t, func(c *election.Cluster) bool { return slices.Equal(Desired(c, list("a"), c.Member("b")), list("b")) })
	p.True("it replaces a")
	p.False("no report of the master", fixture.NoReport("m"))
	p.False("it is unhealthy", fixture.Unhealthy("b"))
	p.False("it can't be master", fixture.NeverMaster("b"))
	p.False("it is not streaming", fixture.NotStreaming("b"))

	p = check(t, func(c *election.Cluster) bool { return len(includeNextMaster(c, nil, c.Member("b"))) == 0 })
	p.True("an empty list has no place for it")
}

func TestStalledStandbyIsReplacedOnlyByABetterOne(t *testing.T) {
	stalled := cluster.Stage{State: cluster.Stalled, Backlog: 100, Idle: 2 * time.Second}
	stuck := cluster.Stage{State: cluster.Stalled, Backlog: 100, Idle: time.Minute}
	resumed := cluster.Stage{State: cluster.Resumed}
	onlyA := fixture.All(fixture.Listed("a"), fixture.InSync("a"))
	desires := func(want ...string) func(*election.Cluster) bool {
		return func(c *election.Cluster) bool {
			return cluster.SameSet(Desired(c, c.Master.DB.Spec.SynchronousStandbys, nil), want)
		}
	}
	limits := func(minimum, maximum uint16) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.Settings.MinSynchronousStandbys, f.Settings.MaxSynchronousStandbys = minimum, maximum
		}
	}

	p := check(t, desires("b"), onlyA, limits(1, 1), fixture.Flushing(stalled, "a"))
	p.True("the other one keeps up")
	p.False("it has resumed", fixture.Flushing(resumed, "a"))
	p.False("both have stalled", fixture.Flushing(stalled, "b"))
	p.False("the other one has stalled lately", fixture.Flushing(resumed, "b"))
	p.False("the other one has no more WAL", fixture.Flushing(cluster.Stage{Backlog: 100}, "b"))
	p.False("the other one is disconnected", fixture.NoSender("b"))
	p.True("after failInterval a slow one is better", fixture.Flushing(stuck, "a"), fixture.Flushing(resumed, "b"))
	p.False("but not one that is stuck too", fixture.Flushing(stuck, "a", "b"))

	both := fixture.All(fixture.Listed("a", "b"), fixture.InSync("a", "b"), fixture.Flushing(stuck, "a"))
	check(t, desires("b"), both, limits(1, 2)).True("the list shrinks to the minimum")
	check(t, desires("a", "b"), both, limits(2, 2)).True("but not below it")

	p = check(t, desires("a", "b"), onlyA, limits(1, 2))
	p.True("a steady standby is added")
	p.False("a stalled one isn't", fixture.Flushing(stalled, "b"))
	p.False("nor one that has stalled lately", fixture.Flushing(resumed, "b"))
	p.True("unless the minimum needs it", fixture.Flushing(resumed, "b"), limits(2, 2))
	p.False("a stalled one isn't even then", fixture.Flushing(stalled, "b"), limits(2, 2))
}

package election

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/fixture"
)

func TestExplainNoCandidatesNamesKeepersThatMustReturn(t *testing.T) {
	for _, tt := range []struct {
		edit fixture.Edit
		want string
	}{
		{fixture.All(), "ka, kb, km"},
		{func(f *fixture.Cluster) { f.A.Keeper.Status.CanBeMaster = new(true) }, "ka, kb, km"},
		{fixture.NeverMaster("a"), "ka (once it may be the master), kb, km"},
		{fixture.InSync("b"), "kb, km"},
		{fixture.All(fixture.InSync(), fixture.Elected, listedAtElection("a")), "km"}, // it runs, and has not followed
		{fixture.All(fixture.InSync(), fixture.Elected, listedAtElection("a"), fixture.ReportedUnhealthy("a")), "ka, km"},
		{fixture.LostWAL(1, "a"), "kb, km"},
		{fixture.Removed("a"), "kb, km"},
	} {
		got := ExplainNoCandidates(build(fixture.New(fixture.Synchronous, fixture.Unhealthy("m"), tt.edit)))
		if !strings.HasSuffix(got, "must return: "+tt.want) {
			t.Errorf("got %q, want the keepers %q", got, tt.want)
		}
	}
}

func TestRunningMasterIsNotAskedToReturn(t *testing.T) {
	for _, tt := range []struct {
		edit fixture.Edit
		want string
	}{
		{fixture.InSync(), "there is none yet"},
		{fixture.All(fixture.InSync("a"), fixture.Unhealthy("a")), "ka can't be elected: " + string(Unhealthy)},
	} {
		got := ExplainNoCandidates(build(fixture.New(fixture.Synchronous, tt.edit)))
		if !strings.HasSuffix(got, tt.want) || strings.Contains(got, "km") {
			t.Errorf("got %q, want it to end with %q", got, tt.want)
		}
	}
}

func TestEvidenceDescribesTheOtherMembers(t *testing.T) {
	for _, tt := range []struct {
		edit fixture.Edit
		want string
	}{
		{fixture.All(), "could have been elected too"},
		{fixture.Unhealthy("b"), "could not be elected: " + string(Unhealthy)},
		{fixture.AtPosition(10e6, "m", "a"), "could not be elected: " + string(Lagging)},
		{fixture.OnTimeline(2, "m", "a"), "could not be elected: " + string(Superseded)},
		{fixture.All(fixture.Synchronous, fixture.InSync("a")), "could not be elected: " + string(NotInSync)},
	} {
		c := build(fixture.New(tt.edit))
		got := Summarize(c, c.Member("a"))
		want := []string{
			"ka had WAL up to " + c.Member("a").Position.String() + " and was elected",
			"kb had WAL up to 0/3E8 and " + tt.want,
		}
		if !slices.Equal(got.Facts, want) || got.Synchronous != c.Synchronous() {
			t.Errorf("got %+v, want the facts %q", got, want)
		}
	}
}

func TestEvidenceHasTheLag(t *testing.T) {
	for master, want := range map[wal.LSN]uint64{1500: 500, 1000: 0, 900: 0} {
		c := build(fixture.New(fixture.AtPosition(master, "m")))
		if got := Summarize(c, c.Member("a")).Behind; got != want {
			t.Errorf("winner at 1000, master at %d: behind by %d, want %d", master, got, want)
		}
	}
}

func TestEvidenceIsCompleteAfterACleanShutdown(t *testing.T) {
	complete := about("a", func(c *Cluster, winner *Member) bool { return Summarize(c, winner).Complete })
	shutDownAt := func(position wal.LSN) fixture.Edit {
		return func(f *fixture.Cluster) { f.M.Heartbeat.Info.ShutDownAt = position }
	}

	p := fixture.Check(t, complete)
	p.False("no shutdown")
	p.True("keeper stopped", shutDownAt(1000))
	p.False("keeper stopped, last record missing", shutDownAt(1001))

	p = fixture.Check(t, complete, func(f *fixture.Cluster) {
		f.Records.Switchover = &cluster.Switchover{Attempt: "1", Master: "m"}
		f.M.Heartbeat.Info.SwitchoverProgress = &cluster.SwitchoverProgress{Attempt: "1", Stopped: true, Position: 1000}
	})
	p.True("switchover")
	p.False("no switchover", func(f *fixture.Cluster) { f.Records.Switchover = nil })
	p.False("switchover from another master", func(f *fixture.Cluster) { f.Records.Switchover.Master = "b" })
	p.False("only a checkpoint", func(f *fixture.Cluster) { f.M.Heartbeat.Info.SwitchoverProgress.Stopped = false })
	p.False("earlier attempt", func(f *fixture.Cluster) { f.M.Heartbeat.Info.SwitchoverProgress.Attempt = "0" })
	p.False("last record missing", func(f *fixture.Cluster) { f.M.Heartbeat.Info.SwitchoverProgress.Position = 1001 })
}

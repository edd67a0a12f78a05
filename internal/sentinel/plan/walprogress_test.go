package plan

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

// wentBack has the detector observe that a is at the position after it had reached 1001.
func wentBack(position wal.LSN) fixture.Edit {
	return func(f *fixture.Cluster) {
		f.A.Observed.Replay = detector.ReplayObservation{Position: position, LostFrom: 1001}
	}
}

func flushed(position wal.LSN) fixture.Edit {
	return func(f *fixture.Cluster) { f.M.Report.FlushPositions = map[string]wal.LSN{"a": position} }
}

func afterWALProgress(eval func(*draft) bool) func(*draft) bool {
	return func(d *draft) bool {
		recordWALProgress(d)
		return eval(d)
	}
}

// protocol.md S9
func TestStandbyThatLostWALIsNoLongerInSync(t *testing.T) {
	inSync := func(want ...string) func(*draft) bool {
		return afterWALProgress(func(d *draft) bool {
			return slices.Equal(d.data.Master().Status.SynchronousStandbys, want)
		})
	}
	check(t, inSync("a", "b"), fixture.Synchronous).True("no loss")
	check(t, inSync("b"), fixture.Synchronous).True("loss", wentBack(900))

	p := check(t, afterWALProgress(func(d *draft) bool { return d.wal.syncStandbyLost }), fixture.Synchronous)
	p.False("no loss")
	p.True("loss of a listed standby", wentBack(900))
	p.False("loss of another standby", wentBack(900), fixture.Listed("b"))
}

func TestLossIsRecorded(t *testing.T) {
	asynchronous := func(f *fixture.Cluster) { f.M.Spec.SynchronousReplication = false }

	for _, tt := range []struct {
		name   string
		edit   fixture.Edit
		want   cluster.Replayed
		urgent bool
	}{
		{"new loss", wentBack(900), cluster.Replayed{Position: 900, LostFrom: 1001, Losses: 1}, true},
		{"asynchronous", fixture.All(wentBack(900), asynchronous), cluster.Replayed{Position: 900, Losses: 1}, true},
		{
			"after a greater loss",
			fixture.All(wentBack(900), fixture.LostWAL(2000, "a")),
			cluster.Replayed{Position: 900, LostFrom: 2000, Losses: 1}, true,
		},
		{"earlier loss", fixture.LostWAL(1001, "a"), cluster.Replayed{LostFrom: 1001}, false},
		{"earlier loss, asynchronous", fixture.All(fixture.LostWAL(1001, "a"), asynchronous), cluster.Replayed{}, false},
	} {
		d := draftOf(fixture.New(fixture.Synchronous, tt.edit))
		if recordWALProgress(d); d.wal.dbs["a"] != tt.want || d.wal.urgent != tt.urgent {
			t.Errorf("%s: got %+v, urgent %t; want %+v, %t", tt.name, d.wal.dbs["a"], d.wal.urgent, tt.want, tt.urgent)
		}
	}

	for position, want := range map[wal.LSN]string{900: "it is at 0/384", 0: "it is replaying"} {
		d := draftOf(fixture.New(wentBack(position)))
		if recordWALProgress(d); !strings.HasPrefix(d.out.Events[0].Why, want) {
			t.Errorf("got %q, want %q", d.out.Events[0].Why, want)
		}
	}
}

// If the store kept the lost position and the DB were elected, its keeper would refuse its next start.
func TestLossIsRecordedBeforeTheRestIsReplayed(t *testing.T) {
	f := fixture.New()
	f.Records.Replayed.DBs = map[string]cluster.Replayed{"a": {Position: 1001}}
	state := f.Detector().State

	info := state.Keepers["ka"].Info
	info.InfoUID = "restarted"
	info.PostgresState = &cluster.PostgresState{UID: "a", Generation: 2, Healthy: true, XLogPos: 5, LostWAL: 1001}
	in := inputOf(f)
	in.Keepers = map[string]cluster.KeeperInfo{"ka": info}
	state.Observe(in.View, in.Now, true)

	if got, want := Next(in, state).Records.Replayed.DBs["a"], (cluster.Replayed{Losses: 1}); got != want {
		t.Errorf("recorded %+v, want %+v", got, want)
	}
}

// A keeper whose disk was restored learns from these positions what it has lost.
func TestPositionsAreAttestedByOthers(t *testing.T) {
	attested := func(uid string, want wal.LSN) func(*draft) bool {
		return afterWALProgress(func(d *draft) bool { return d.wal.dbs[uid].Attested == want })
	}
	check(t, attested("a", 25)).True("the master attests a standby", flushed(25))

	p := check(t, attested("m", 1001), flushed(1))
	p.True("a standby attests the master")
	p.True("also after the master has stopped", func(f *fixture.Cluster) { f.M.Report = &cluster.PostgresState{UID: "m"} })
	p.False("it has never streamed from it", func(f *fixture.Cluster) { f.M.Report.FlushPositions = nil })
	p.False("it follows another DB", func(f *fixture.Cluster) { f.A.Spec.FollowConfig.DBUID = "b" })
	p.False("it follows nothing", func(f *fixture.Cluster) { f.A.Spec.FollowConfig = nil })
	p.False("it is a primary", func(f *fixture.Cluster) { f.A.Report.Primary = true })
	p.False("the master is no primary", func(f *fixture.Cluster) { f.M.Report.Primary = false })
	p.False("it is on the previous timeline", func(f *fixture.Cluster) { f.M.Report.TimelineID = 2 })
	p.False("it has diverged", fixture.OtherSystem("a"))
	p.False("it has no report", fixture.NoReport("a"))

	p = check(t, afterWALProgress(func(d *draft) bool { return d.wal.urgent }), flushed(25))
	p.False("written with the next change")
	p.True("written at once if the standby is down", fixture.NoSender("a"))
	p.False("but only once", fixture.NoSender("a"), func(f *fixture.Cluster) {
		f.Progress["a"] = cluster.Replayed{Attested: 25}
	})
}

// A sentinel of 0.17 elects without updating the record.
func TestAttestationsOfAnotherMasterAreDropped(t *testing.T) {
	for attestedBy, want := range map[string]wal.LSN{"m": 30, "": 30, "previous": 0} {
		f := fixture.New()
		f.Records.Replayed = cluster.ReplayedRecord{Master: attestedBy, DBs: map[string]cluster.Replayed{"a": {Attested: 30}}}

		got := next(f).Records.Replayed
		if got.Master != "m" || got.DBs["a"] != (cluster.Replayed{Position: 1001, Attested: want}) {
			t.Errorf("attested by %q: recorded %+v, want %d under the current master", attestedBy, got, want)
		}
	}
}

func TestReplayedRecordIsUpdatedOnlyIfItChanges(t *testing.T) {
	stored := func(master string) fixture.Edit {
		return func(f *fixture.Cluster) {
			f.Records.Replayed = cluster.ReplayedRecord{Master: master, DBs: map[string]cluster.Replayed{"a": {Position: 1001}}}
		}
	}
	updated := func(d *draft) bool {
		updateReplayedRecord(d)
		return !d.records.Equal(d.in.Records)
	}

	p := check(t, updated, fixture.Removed("m", "b"))
	p.True("new position")
	p.False("same position", stored("m"))
	p.True("same position under another master", stored("b"))
	p.False("no position", func(f *fixture.Cluster) { f.A.Observed.Replay.Position = 0 })
}

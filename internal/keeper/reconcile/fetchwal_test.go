package reconcile

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// protocol.md K33.
func TestWALIsRestoredOnlyIfItCannotBeStreamed(t *testing.T) {
	const size = 16 << 20
	const oldest = wal.LSN(5 * size)
	starve := func(in Input) Input {
		in.Now = in.Now.Add(time.Hour)
		in.Observed.ReceiverUp, in.Observed.AwaitsWAL = false, true
		in.Observed.Position, in.Observed.SegmentSize = oldest-1, size
		in.Data.DBs["db1"].Status.OlderWalFile = wal.SegmentName(1, oldest, size)
		in.Data.DBs["db1"].Status.Healthy = true
		in.Data.DBs["db1"].Status.TimelineID = 2
		in.DB().Spec.PGParameters = map[string]string{conf.RestoreCommand: "fetch"}
		setApplied(&in, conf.Standby, false)
		return in
	}

	step, _ := Next(starve(standbyInput())).(FetchArchivedWAL)
	if got := step.Missing; got.Command != "fetch" || got.Until != oldest || got.TargetTimeline != 2 {
		t.Errorf("a member restores %+v, want the master's history up to its oldest segment", got)
	}
	streaming := &cluster.StandbySettings{PrimaryConninfo: "host=outside"}
	step, _ = Next(starve(standbyClusterInput(streaming, "external"))).(FetchArchivedWAL)
	if got := step.Missing; got.Command != "external" || got.Until != 0 || got.TargetTimeline != 0 {
		t.Errorf("a standby cluster restores %+v, want all of its archive", got)
	}

	in := starve(standbyClusterInput(streaming, "external"))
	in.Observed.AwaitsWAL, in.Observed.Connecting, in.Observed.Replayed = false, true, oldest-2<<20
	if step, _ = Next(in).(FetchArchivedWAL); step.Missing.Position != in.Observed.Replayed {
		t.Errorf("a standby that connects with 2 MiB of a record restores %+v, want that record", step.Missing)
	}

	in = starve(standbyInput())
	in.Observed.MajorVersion = 13
	in.Observed.FileParameters = map[string]string{"port": "5432"}
	in.State.Applied.Recovery.InstallsFetchedWAL = false
	if got, stops := Next(in).(Stop); !stops {
		t.Errorf("got %+v for PostgreSQL 13 without the restore_command, want a restart", got)
	}

	for name, edit := range map[string]func(*Input){
		"it streams":                func(in *Input) { in.Observed.ReceiverUp = true },
		"it has WAL to replay":      func(in *Input) { in.Observed.AwaitsWAL = false },
		"the master has its WAL":    func(in *Input) { in.Observed.Position = oldest },
		"the master has failed":     func(in *Input) { in.Data.DBs["db1"].Status.Healthy = false },
		"it is elected":             elect,
		"there is no command":       func(in *Input) { in.DB().Spec.PGParameters = nil },
		"the archive was just read": func(in *Input) { in.State = Apply(in.State, ArchiveRead(in.Now)) },
	} {
		in := starve(standbyInput())
		edit(&in)
		if _, restores := Next(in).(FetchArchivedWAL); restores {
			t.Errorf("WAL is restored although %s", name)
		}
	}
}

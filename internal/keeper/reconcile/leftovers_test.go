package reconcile

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// The successor left timeline 1 at 100. See protocol.md K47 and K48.
func TestRewindLeavesNoWrongRows(t *testing.T) {
	diverged := func(edit func(*Input)) Input {
		return master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 110)
			in.Stored.PrimaryTimeline = 1
			edit(in)
		})
	}
	promotedAt := func(position wal.LSN) Input {
		return diverged(func(in *Input) {
			in.Observed.WALEnd.Timeline, in.Stored.PrimaryTimeline = 2, 2
			in.Observed.WALEnd.History = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: position}}
			in.Data.DBs["db2"].Status.TimelineID = 3
		})
	}
	rewinds := func(hints Hints) func(Resync) bool {
		return func(s Resync) bool { return s.Method == Rewind && s.Found.Hints == hints }
	}
	replaces := func(discards bool) func(Resync) bool {
		return func(s Resync) bool { return s.Method == BaseBackup && s.DiscardsDiverged == discards }
	}

	checkNext(t, []nextCase{
		{"a former primary has logged its hints", diverged(func(*Input) {}), is(rewinds(HintsLogged))},
		{
			"data that is not known to be a primary's is checked for transactions",
			diverged(func(in *Input) { in.Stored.PrimaryTimeline = 0 }),
			is(rewinds(HintsUnlogged)),
		},
		{"a standby that was promoted after the fork is replaced", promotedAt(105), is(replaces(true))},
		{"a standby that was promoted before the successor is replaced", promotedAt(95), is(replaces(true))},
		{
			"leftover numbers were reserved before the fork",
			diverged(func(in *Input) { in.Stored.Leftovers.SkippedAt = 100 }),
			is(rewinds(HintsLogged)),
		},
		{
			"leftover numbers were reserved after the fork",
			diverged(func(in *Input) { in.Stored.Leftovers.SkippedAt = 101 }),
			is(replaces(false)),
		},
	})
}

// protocol.md K48.
func TestMasterCountsAsCrashedUntilItsFilesAreChecked(t *testing.T) {
	for name, tt := range map[string]struct {
		edit func(*Input)
		due  bool
	}{
		"promoted standby": {func(*Input) {}, false},
		"elected again after a crash": {
			func(in *Input) { in.Stored.Crash = state.Crash{Phase: state.Crashed, Timeline: 1, End: 10} }, true,
		},
		"started by an operator": {func(in *Input) { in.Observed.PID++ }, true},
	} {
		in := master(func(in *Input) {
			in.Data.Proxy.Spec.MasterDBUID = "db1"
			in.Observed.PID, in.Observed.SharedMemory = 7, "1"
			state.LeftoversChecked(postgresql.Incarnation{PID: 7, SharedMemory: "1"}, 0)(&in.Stored)
			tt.edit(in)
		})
		RecordConverged(&in.Stored, in)
		if step, _ := Next(in).(Maintain); (step.Task == SkipLeftoverOIDs) != tt.due {
			t.Errorf("%s: next step %+v, want the check to be due: %t", name, Next(in), tt.due)
		}
	}
}

package reconcile

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/wal"
)

// The successor left timeline 1 at 100. See protocol.md K9 and K34.
func TestCrashedPrimaryThatEndsBeforeTheForkIsKept(t *testing.T) {
	crashedAfterPromotion := func(end wal.LSN) Input {
		return master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, end)
			in.Stored.Followed.DB = "db0"
			in.Stored.Crash = state.Crash{Phase: state.Crashed, Timeline: 1, End: end}
		})
	}
	recoveredInPlace := func(timeline uint64, end wal.LSN) Input {
		return master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, end)
			in.Stored.Crash = state.Crash{Phase: state.RecoveredInPlace, Timeline: timeline, End: end}
		})
	}
	forkNotReported := crashedAfterPromotion(100)
	source := &forkNotReported.Data.DBs["db2"].Status
	source.TimelineID, source.TimelinesHistory = 3, []cluster.TimelineHistory{{TimelineID: 2, SwitchPoint: 100}}

	forkReportedLate := crashedAfterPromotion(99)
	forkReportedLate.Stored.DB = state.DB{UID: "db4", Initializing: true}
	forkReportedLate.Stored.Rejoin.IntactFor = "db4"

	records := func(end wal.LSN) func(RecordCrash) bool {
		return func(s RecordCrash) bool { return s.Timeline == 1 && s.End == end && s.Phase == state.Crashed }
	}

	checkNext(t, []nextCase{
		{
			"data that ends before the fork is kept, although the state names a followed db",
			crashedAfterPromotion(99),
			is(func(s Resync) bool { return s.Found.Role.MustBeKept() && tries(s, BaseBackup) }),
		},
		{
			"data that ends at the fork is rewound",
			crashedAfterPromotion(100),
			is(func(s Resync) bool { return !s.Found.Role.MustBeKept() && tries(s, Rewind) }),
		},
		{
			"data is not rewound if the fork precedes the reported history",
			forkNotReported,
			is(func(s Resync) bool { return !s.Found.Role.MustBeKept() && tries(s, BaseBackup) }),
		},
		{
			"data is kept if a rollback shows only after the resync has begun",
			forkReportedLate,
			is(func(s Resync) bool { return s.Found.Role.MustBeKept() && tries(s, BaseBackup) }),
		},
		{"after a recovery in place, an end before the fork stays", recoveredInPlace(1, 99), is(records(99))},
		{"the fork replaces a later end", recoveredInPlace(1, 101), is(records(100))},
		{"the fork replaces an unknown end", recoveredInPlace(0, 0), is(records(100))},
		{"the fork replaces an end on another timeline", recoveredInPlace(3, 99), is(records(100))},
	})
}

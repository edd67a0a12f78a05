package reconcile

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// db2 left timeline 1 at 100, and is on timeline 2 at 100 itself.
func TestWhatIsABeginningOfAnothersDataFollowsIt(t *testing.T) {
	const segment = wal.LSN(16 << 20)
	end := func(timeline uint64, position wal.LSN) func(*Input) {
		return func(in *Input) { in.Observed.End = &WALEnd{Timeline: timeline, Position: position} }
	}
	gone := func(uid string, healthy bool) func(*Input) {
		return func(in *Input) {
			in.Records.Followed = followed(uid, healthy)
			in.Records.Followed.OlderWalFile = wal.SegmentName(1, segment, uint64(segment))
		}
	}
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"it ends where the other left the timeline", end(1, 100), true},
		{"it ends later", end(1, 101), false},
		{"it is on the same timeline", end(2, 100), true},
		{"and has more", end(2, 101), false},
		{"which a later report shows to be less", func(in *Input) { end(2, 101)(in); in.Records.Followed = followed("db2", true) }, true},
		{"but not a report of another db", func(in *Input) { end(2, 101)(in); in.Records.Followed = followed("db3", true) }, false},
		{"nor one in bad health", func(in *Input) { end(2, 101)(in); in.Records.Followed = followed("db2", false) }, false},
		{"nobody knows where it ends", func(in *Input) { forgetWALEnd(in) }, false},
		{"it was tried in vain", func(in *Input) { failRejoin(in, RejoinFollowFailed) }, false},
		{"the WAL behind its end is gone", func(in *Input) { in.Data.DBs["db2"].Status.OlderWalFile = wal.SegmentName(1, segment, uint64(segment)) }, false},
		{"by a later report", gone("db2", true), false},
		{"but not by one of another db", gone("db3", true), true},
		{"nor by one in bad health", gone("db2", false), true},
		{"the WAL begins at its end", func(in *Input) {
			end(1, segment)(in)
			in.Data.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: wal.LSN(segment)}}
			in.Data.DBs["db2"].Status.OlderWalFile = wal.SegmentName(1, segment, uint64(segment))
		}, true},
	} {
		in := world()
		assignResync(&in)
		ends(&in, 100)
		tt.edit(&in)
		if got := canFollow(in, in.DB(), in.FollowedReport(in.Data.DBs["db2"])); got != tt.want {
			t.Errorf("%s: follows %t, want %t", tt.name, got, tt.want)
		}
	}
}

package reconcile

import (
	"maps"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// The data is on timeline 3, and the DB to follow, db2, on timeline 2 (protocol.md K7, K9).
func TestDataIsNotAheadOfATimelineThatWasCreatedTwice(t *testing.T) {
	once, twice := cluster.TimelineCreators{"db2": ""}, cluster.TimelineCreators{"db0": "", "db2": ""}
	for _, tt := range []struct {
		name, origin string
		creators     cluster.TimelineCreators // of timeline 2
		ambiguous    bool
	}{
		{"one creator", "db1", once, false},
		{"two creators", "db1", twice, true},
		{"the data came from the DB to follow", "db2", twice, false},
	} {
		in := master(func(in *Input) {
			assignResync(in)
			in.Stored.Followed.DB = tt.origin
			in.Observed.WALEnd = postgresql.WALEnd{Timeline: 3, Position: 100, Exact: true}
		})
		lists := map[uint64]cluster.TimelineCreators{2: tt.creators, 3: {"db1": ""}}
		creators := Creators{Registered: func(n uint64) cluster.TimelineCreators { return maps.Clone(lists[n]) }}
		if got, _ := in.CompareTimelines(creators); got != tt.ambiguous {
			t.Errorf("%s: ambiguous = %t, want %t", tt.name, got, tt.ambiguous)
		}
	}
}

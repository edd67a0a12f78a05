package reconcile

import (
	"maps"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// The data has skipped timeline 2 and created 3. The followed DB is on timeline 2 (protocol.md K7).
func TestDataIsNotAheadOfATimelineThatWasCreatedTwice(t *testing.T) {
	for want, second := range map[bool]cluster.TimelineCreators{true: {"db0": "", "db2": ""}, false: {"db2": ""}} {
		in := master(func(in *Input) {
			assignResync(in)
			in.Observed.WALEnd = postgresql.WALEnd{Timeline: 3, Position: 100, Exact: true}
		})
		lists := map[uint64]cluster.TimelineCreators{2: second, 3: {"db1": ""}}
		creators := Creators{Registered: func(n uint64) cluster.TimelineCreators { return maps.Clone(lists[n]) }}
		if got, _ := in.CompareTimelines(creators); got != want {
			t.Errorf("with the creators %v of timeline 2, ambiguous = %t, want %t", second, got, want)
		}
	}
}

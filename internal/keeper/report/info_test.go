package report

import (
	"testing"

	"stolon/internal/cluster"
)

// Otherwise nothing shows that a standby that missed several failovers has diverged.
func TestPublishedHistoryCoversEveryDB(t *testing.T) {
	history := []cluster.TimelineHistory{
		{TimelineID: 1}, {TimelineID: 2}, {TimelineID: 4}, {TimelineID: 5}, {TimelineID: 6},
	}
	tests := []struct {
		name  string
		on    []uint64 // timelines of the cluster's DBs
		first uint64
	}{
		{"as in 0.17", []uint64{7, 7}, 5},
		{"a db whose timeline isn't known", []uint64{7, 0}, 5},
		{"a db on an earlier timeline", []uint64{7, 2}, 2},
		{"a db on a skipped timeline", []uint64{7, 3}, 2},
		{"a db on the first timeline", []uint64{7, 4, 1}, 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			cd := &cluster.ClusterData{DBs: map[string]*cluster.DB{}}
			for n, timeline := range tt.on {
				cd.DBs[string(rune('a'+n))] = &cluster.DB{Status: cluster.DBStatus{TimelineID: timeline}}
			}
			if got := relevantHistory(history, cd); got[0].TimelineID != tt.first || got[len(got)-1].TimelineID != 6 {
				t.Errorf("relevantHistory = %v, want it to begin with timeline %d", got, tt.first)
			}
		})
	}
	if got := relevantHistory(nil, nil); got != nil {
		t.Errorf("relevantHistory of an empty history = %v", got)
	}
}

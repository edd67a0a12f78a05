package state

import (
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// pg_control has the timeline of the last checkpoint, which a standby may have left since.
func TestAsideNoteUsesKnownWALEnd(t *testing.T) {
	checkpoint := AsideNote{Timeline: 3, Position: 50}
	exact := func(timeline uint64, position wal.LSN) postgresql.WALEnd {
		return postgresql.WALEnd{Timeline: timeline, Position: position, Exact: true}
	}
	for _, tt := range []struct {
		name string
		end  postgresql.WALEnd
		want AsideNote
	}{
		{"unknown", postgresql.WALEnd{}, checkpoint},
		{"on an earlier timeline", exact(2, 90), checkpoint},
		{"before the checkpoint", exact(3, 40), checkpoint},
		{"after the checkpoint", exact(3, 60), AsideNote{Timeline: 3, Position: 60, Exact: true}},
		{"of other data, on a later timeline", exact(5, 40), checkpoint},
		{"on a later timeline", exact(5, 60), AsideNote{Timeline: 5, Position: 60, Exact: true}},
	} {
		if got := checkpoint.WithEnd(tt.end); got != tt.want {
			t.Errorf("end %s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

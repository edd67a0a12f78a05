package provision

import (
	"testing"

	"stolon/internal/keeper/monitor"
)

// pg_control names the timeline of the last checkpoint, which a standby may have left since.
func TestOldDataReachesToItsKnownEnd(t *testing.T) {
	control := aside{Timeline: 3, Position: 50}
	for _, tt := range []struct {
		name string
		end  monitor.WALEnd
		want aside
	}{
		{"not known", monitor.WALEnd{}, control},
		{"of an earlier timeline", monitor.WALEnd{Timeline: 2, Position: 90, Exact: true}, control},
		{"before the checkpoint", monitor.WALEnd{Timeline: 3, Position: 40, Exact: true}, control},
		{"behind the checkpoint", monitor.WALEnd{Timeline: 3, Position: 60, Exact: true}, aside{Timeline: 3, Position: 60, Exact: true}},
		{"of other data, on a later timeline", monitor.WALEnd{Timeline: 5, Position: 40, Exact: true}, control},
		{"on a later timeline", monitor.WALEnd{Timeline: 5, Position: 60, Exact: true}, aside{Timeline: 5, Position: 60, Exact: true}},
	} {
		if got := control.upTo(tt.end); got != tt.want {
			t.Errorf("an end that is %s: the note is %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

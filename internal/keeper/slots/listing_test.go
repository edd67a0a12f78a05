package slots

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

func TestSlotIsReportedInRelationToFreeSpace(t *testing.T) {
	const gb = 1 << 30
	for _, tt := range []struct {
		name                string
		slot                postgresql.Slot
		free                uint64
		reported, fillsDisk bool
	}{
		{"retains nothing on a full disk", postgresql.Slot{}, 0, false, false},
		{"inactive on a large disk", postgresql.Slot{Retained: gb}, 50 * gb, true, false},
		{"active on a large disk", postgresql.Slot{Active: true, Retained: gb}, 50 * gb, false, false},
		{"small on a small disk", postgresql.Slot{Retained: gb / 8}, gb / 4, true, true},
		{"active and far behind", postgresql.Slot{Active: true, Retained: 13 * gb}, 50 * gb, true, true},
		{"limit that fits", postgresql.Slot{Retained: 13 * gb, Limited: true, SafeSize: gb}, 50 * gb, true, false},
		{"limit beyond the disk", postgresql.Slot{Retained: gb, Limited: true, SafeSize: 9 * gb}, 3 * gb, true, true},
	} {
		got := Listing{Slots: []postgresql.Slot{tt.slot}}.Retaining(cluster.Volume{Free: tt.free, Total: 100 * gb})
		if reported := len(got) == 1; reported != tt.reported || (reported && got[0].FillsDisk != tt.fillsDisk) {
			t.Errorf("%s: got %+v, want reported %t, fills the disk %t", tt.name, got, tt.reported, tt.fillsDisk)
		}
	}
}

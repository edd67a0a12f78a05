package datadir

import (
	"encoding/binary"
	"testing"
)

func TestKindOfSlot(t *testing.T) {
	state := func(version, database uint32, synced byte) []byte {
		b := make([]byte, 200)
		binary.NativeEndian.PutUint32(b[slotVersionOffset:], version)
		binary.NativeEndian.PutUint32(b[slotDatabaseOffset:], database)
		b[slotSyncedOffset] = synced
		return b
	}
	for _, tt := range []struct {
		what, name string
		state      []byte
		want       slotKind
	}{
		{"physical", "backup", state(5, 0, 0), userSlot},
		{"stolon's", "stolon_db1", state(5, 0, 0), otherSlot},
		{"logical, named like stolon's", "stolon_app", state(5, 7, 0), userSlot},
		{"logical, before PostgreSQL 17", "app", state(2, 7, 1), userSlot},
		{"synchronized", "app", state(5, 7, 1), syncedSlot},
		{"logical, unknown format", "app", state(6, 7, 0), otherSlot},
		{"truncated", "app", nil, otherSlot},
	} {
		if got := kindOfSlot(tt.name, tt.state); got != tt.want {
			t.Errorf("%s: kindOfSlot() = %d, want %d", tt.what, got, tt.want)
		}
	}
}

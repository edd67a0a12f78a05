package datadir

import (
	"encoding/binary"
	"testing"
)

func TestOnlyUserSlotsAreRemoved(t *testing.T) {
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
		want       bool
	}{
		{"physical", "backup", state(5, 0, 0), true},
		{"stolon's", "stolon_db1", state(5, 0, 0), false},
		{"logical, named like stolon's", "stolon_app", state(5, 7, 0), true},
		{"logical, before PostgreSQL 17", "app", state(2, 7, 1), true},
		{"synchronized", "app", state(5, 7, 1), false},
		{"logical, unknown format", "app", state(6, 7, 0), false},
		{"truncated", "app", nil, false},
	} {
		if got := isUserSlot(tt.name, tt.state); got != tt.want {
			t.Errorf("%s: isUserSlot() = %t, want %t", tt.what, got, tt.want)
		}
	}
}

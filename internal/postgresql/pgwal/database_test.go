package pgwal

import (
	"encoding/binary"
	"testing"
)

func TestDatabaseFollowsTheHeadersOfTheFirstBlock(t *testing.T) {
	const tablespace, database = 1663, 16384
	for _, tt := range []struct {
		name    string
		version int
		headers []byte
		want    uint32
	}{
		{"no block", 18, []byte{255, 28, 0, 0}, 0},
		{"no image", 18, []byte{0, 0x20, 2, 0}, database},
		{"an image with a hole", 18, []byte{0, 0x10, 0, 0, 1, 1, 1, 1, 0x03}, database},
		{"a compressed image with a hole", 18, []byte{0, 0x10, 0, 0, 1, 1, 1, 1, 0x0B, 1, 1}, database},
		{"a compressed image without a hole", 18, []byte{0, 0x10, 0, 0, 1, 1, 0, 0, 0x0A}, database},
		{"an image with a hole", 14, []byte{0, 0x10, 0, 0, 1, 1, 1, 1, 0x05}, database},
		{"a compressed image with a hole", 14, []byte{0, 0x10, 0, 0, 1, 1, 1, 1, 0x07, 1, 1}, database},
	} {
		var head [blockReferenceSize]byte
		copy(head[:], binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(tt.headers, tablespace), database))
		if got := databaseOf(head, tt.version); got != tt.want {
			t.Errorf("%s in PostgreSQL %d: got database %d, want %d", tt.name, tt.version, got, tt.want)
		}
	}
}

package pgcontrol

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
)

func TestSetMinRecoveryPoint(t *testing.T) {
	const position, end, timeline = 0x16B374D000, 0x1700000028, 3
	// The redo position of each file is the same position, and is followed by the same timeline.
	file := func(minimum uint64, checksumAt int, fieldsAt ...int) []byte {
		b := testutil.ControlFile(1300, 6, position, timeline)
		for _, offset := range fieldsAt {
			binary.NativeEndian.PutUint64(b[offset:], minimum)
			binary.NativeEndian.PutUint32(b[offset+8:], timeline)
		}
		binary.NativeEndian.PutUint32(b[checksumAt:], checksum(b[:checksumAt]))
		return b
	}
	damaged := file(position, 288, 136)
	damaged[200]++

	for name, tt := range map[string]struct {
		before []byte
		want   []byte // nil for an error
	}{
		"PostgreSQL 13":      {file(position, 288, 136), file(end, 288, 136)},
		"other offsets":      {file(position, 308, 152), file(end, 308, 152)},
		"another position":   {before: file(position+8, 288, 136)},
		"ambiguous":          {before: file(position, 288, 136, 160)},
		"incorrect checksum": {before: damaged},
		"zeros":              {before: make([]byte, 8192)},
		"truncated":          {before: file(position, 288, 136)[:300]},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, layout.ControlFile)
			testutil.Must(t, os.Mkdir(filepath.Dir(path), 0o700))
			testutil.Must(t, os.WriteFile(path, tt.before, 0o600))

			want, wantErr := tt.want, tt.want == nil
			if wantErr {
				want = tt.before
			}
			if err := SetMinRecoveryPoint(dir, timeline, position, end); (err != nil) != wantErr {
				t.Errorf("error = %v, want one: %t", err, wantErr)
			}
			got, err := os.ReadFile(path)
			testutil.Must(t, err)
			if !bytes.Equal(got, want) {
				t.Errorf("pg_control = %x, want %x", bytes.TrimRight(got, "\x00"), bytes.TrimRight(want, "\x00"))
			}
		})
	}
}

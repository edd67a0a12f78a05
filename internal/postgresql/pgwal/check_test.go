package pgwal

import (
	"bytes"
	"os"
	"testing"

	"stolon/internal/postgresql/wal"
)

func TestSegmentMustContinueTheLocalOne(t *testing.T) {
	// segment returns the first segment of WAL with records of these lengths.
	segment := func(lengths ...wal.LSN) []byte {
		w := newTestWAL()
		for _, length := range lengths {
			w.add(length)
		}
		content := make([]byte, testWALSegment)
		copy(content, w.bytes[testWALSegment:])
		return content
	}
	changed := func(content []byte, offset int) []byte {
		content[offset]++
		return content
	}
	const rest = testWALSegment // a record that ends in the next segment

	for _, tt := range []struct {
		name            string
		archived, local []byte
		accepted        bool
	}{
		{"no local file", segment(rest), nil, true},
		{"preallocated local file", segment(rest), make([]byte, testWALSegment), true},
		{"recycled local file", segment(rest), changed(segment(50, rest), 12), true},
		{"the same", segment(9000, rest), segment(9000, rest), true},
		{"more records", segment(9000, 50, rest), segment(9000), true},
		{"an incomplete local record", segment(50, rest), changed(segment(50, 9000), 9000), true},
		{"another history", segment(50, 70, rest), segment(50, 60), false},
		{"outdated", segment(50), segment(50, 60), false},
		{"incomplete", segment(50), nil, false},
		{"damaged", changed(segment(9000, rest), 5000), nil, false},
		{"another system", changed(segment(rest), systemIDOffset), nil, false},
		{"another segment", changed(segment(rest), 12), nil, false},
		{"truncated", segment(rest)[:testPage], nil, false},
		{"too long", append(segment(rest), 0), nil, false},
		{"zeros", bytes.Repeat([]byte{0}, int(testWALSegment)), nil, false},
		{"empty", nil, nil, false},
	} {
		d, fetched := Dir(t.TempDir()), Dir(t.TempDir())
		name := wal.SegmentName(1, testWALSegment, uint64(testWALSegment))
		mustSucceed(t, os.WriteFile(fetched.Path(name), tt.archived, 0o600))
		if tt.local != nil {
			mustSucceed(t, os.WriteFile(d.Path(name), tt.local, 0o600))
		}
		if err := d.CheckFetched(fetched, name, uint64(testWALSegment), "0"); (err == nil) != tt.accepted {
			t.Errorf("%s: error = %v, want accepted = %t", tt.name, err, tt.accepted)
		}
	}
}

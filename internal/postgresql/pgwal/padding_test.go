package pgwal

import (
	"bytes"
	"os"
	"testing"

	"stolon/internal/postgresql/wal"
)

func TestOnlyThePaddingOfASwitchIsCompleted(t *testing.T) {
	// Each case fills the first segment, and returns the end of the bytes that must remain.
	for name, extend := range map[string]func(w *testWAL) wal.LSN{
		"a WAL switch": (*testWAL).addSwitch,
		"a record that ends with the segment": func(w *testWAL) wal.LSN {
			for 2*testWALSegment-w.end() > 200 {
				w.add(64)
			}
			return w.add(2*testWALSegment - w.end())
		},
		"an incomplete record": func(w *testWAL) wal.LSN {
			w.add(testWALSegment)
			w.bytes = w.bytes[:2*testWALSegment]
			return w.end()
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, w := Dir(t.TempDir()), newTestWAL()
			end := extend(w)
			w.write(t, d)
			size := uint64(testWALSegment)
			segment, _ := wal.ParseFile(wal.SegmentName(1, testWALSegment, size), size)

			mustSucceed(t, completePadding(d, segment))
			got, err := os.ReadFile(d.Path(segment.Name))
			mustSucceed(t, err)
			want := make([]byte, size)
			copy(want, w.bytes[segment.Start:end])
			if !bytes.Equal(got, want) {
				t.Errorf("the segment has other bytes than its WAL up to %s, followed by zeros", end)
			}
		})
	}
}

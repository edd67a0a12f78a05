package pgwal

import (
	"os"
	"testing"

	"stolon/internal/postgresql/wal"
)

func TestLastMissing(t *testing.T) {
	const size = testWALSegment
	zero := func(path string) error { return os.WriteFile(path, make([]byte, size), 0o600) }

	// The WAL reaches into segment 3, and the last checkpoint is in segment 2.
	for name, tt := range map[string]struct {
		segment   wal.LSN
		damage    func(path string) error
		forks     bool // a new timeline begins in segment 3
		isMissing bool
	}{
		"the current segment is deleted":          {segment: 3, damage: os.Remove, isMissing: true},
		"the current segment is created again":    {segment: 3, damage: zero, isMissing: true},
		"the segment of the checkpoint":           {segment: 2, damage: os.Remove, isMissing: true},
		"a segment before the checkpoint":         {segment: 1, damage: os.Remove},
		"a segment that is only allocated":        {segment: 4, damage: zero},
		"the last segment of an earlier timeline": {segment: 3, damage: os.Remove, forks: true},
	} {
		d, w := Dir(t.TempDir()), newTestWAL()
		for w.end() < 3*size+testPage {
			w.add(5001)
		}
		w.write(t, d)
		if tt.forks {
			w = w.fork(t, d, 2)
			w.add(100)
			w.write(t, d)
		}
		mustSucceed(t, tt.damage(d.Path(wal.SegmentName(1, tt.segment*size, uint64(size)))))

		start, isMissing := d.lastMissing(w.timeline, 2*size+100, w.end(), size)
		if isMissing != tt.isMissing || (isMissing && start != tt.segment*size) {
			t.Errorf("%s: got %s and %t, want %t", name, start, isMissing, tt.isMissing)
		}
	}
}

package pgwal

import (
	"testing"

	"go.uber.org/zap"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/wal"
)

// protocol.md K28.
func TestOnlyASegmentThatRepeatsTheLastTimelineIsRemoved(t *testing.T) {
	// Each case changes two timelines, which are equal up to the fork.
	for name, tt := range map[string]struct {
		change  func(first, second *testWAL)
		removed bool
	}{
		"only zeros":             {func(_, second *testWAL) { clear(second.bytes) }, true},
		"the first page":         {func(_, second *testWAL) { clear(second.bytes[testWALSegment+testPage:]) }, true},
		"all but the first page": {func(_, second *testWAL) { clear(second.bytes[testWALSegment:][:testPage]) }, true},
		"everything to the fork": {func(first, _ *testWAL) { first.add(50) }, true},

		"a record of its own":         {change: func(_, second *testWAL) { second.add(testPage) }},
		"more than the last timeline": {change: func(first, _ *testWAL) { clear(first.bytes[testWALSegment+testPage:]) }},
		"the only copy":               {change: func(first, _ *testWAL) { first.bytes = nil }},
	} {
		t.Run(name, func(t *testing.T) {
			d, first := Dir(t.TempDir()), newTestWAL()
			first.add(3 * testPage)
			second := first.fork(t, d, 2)
			tt.change(first, second)
			first.write(t, d)
			second.write(t, d)

			mustSucceed(t, RemoveUnreachedSegments(d, 1, testWALSegment, zap.NewNop()))
			exists := func(timeline uint64) bool {
				return fileutil.Exists(d.Path(wal.SegmentName(timeline, testWALSegment, uint64(testWALSegment))))
			}
			if exists(2) == tt.removed {
				t.Errorf("the segment of timeline 2 exists: %t, want %t", exists(2), !tt.removed)
			}
			if first.bytes != nil && !exists(1) {
				t.Error("the segment of timeline 1 was removed")
			}
		})
	}
}

package pgwal

import (
	"testing"

	"stolon/internal/postgresql/wal"
)

// protocol.md K25.
func TestOnlyAnIncompleteRecordAtTheForkIsRemoved(t *testing.T) {
	const boundary = 2 * testWALSegment
	tear := func(w *testWAL, length, at wal.LSN) (fork wal.LSN) {
		fork = w.end()
		w.add(length)
		w.bytes = w.bytes[:at]
		return fork
	}
	fillTo := func(w *testWAL, position wal.LSN) {
		for w.end() < position {
			w.add(min(position, align(w.end()+1, testPage)) - w.end() - pageHeaderAt(w.end()))
		}
	}

	// Each case extends the WAL, and returns the fork.
	for name, tt := range map[string]struct {
		extend  func(w *testWAL) wal.LSN
		removed bool
	}{
		"up to a segment boundary": {func(w *testWAL) wal.LSN { return tear(w, testWALSegment, boundary) }, true},
		"up to a page boundary": {
			func(w *testWAL) wal.LSN { return tear(w, testWALSegment, testWALSegment+testPage) }, true,
		},
		"across several segments": {
			func(w *testWAL) wal.LSN { return tear(w, 3*testWALSegment, boundary+testWALSegment) }, true,
		},
		"only a part of the header": {func(w *testWAL) wal.LSN {
			fillTo(w, boundary-8)
			return tear(w, 100, boundary)
		}, true},
		"from the start of a page": {func(w *testWAL) wal.LSN {
			fillTo(w, boundary-testPage)
			return tear(w, 2*testPage, boundary)
		}, true},
		"from the start of a segment": {func(w *testWAL) wal.LSN {
			fillTo(w, boundary)
			return tear(w, 2*testWALSegment, boundary+testWALSegment)
		}, true},
		"after a WAL switch": {func(w *testWAL) wal.LSN {
			w.addSwitch()
			return tear(w, 2*testWALSegment, boundary+testWALSegment)
		}, true},

		"no record": {extend: (*testWAL).end},
		"a complete record": {extend: func(w *testWAL) wal.LSN {
			fork := w.end()
			w.add(testWALSegment)
			return fork
		}},
		"a complete record before the incomplete one": {extend: func(w *testWAL) wal.LSN {
			fork := w.end()
			w.add(50)
			tear(w, testWALSegment, boundary)
			return fork
		}},
		"a fork inside a record": {extend: func(w *testWAL) wal.LSN { return tear(w, testWALSegment, boundary) + 64 }},
		"a fork at the start of a segment, inside a record": {extend: func(w *testWAL) wal.LSN {
			w.add(testWALSegment)
			tear(w, 2*testWALSegment, boundary+testWALSegment)
			return boundary
		}},
		"a complete record after a WAL switch": {extend: func(w *testWAL) wal.LSN {
			w.addSwitch()
			w.add(50)
			return boundary
		}},
		"a record that overwrites the incomplete one": {extend: func(w *testWAL) wal.LSN {
			previous := w.previous
			fork := tear(w, testWALSegment, boundary)
			w.previous = previous
			w.addPageHeader(overwritesRecord, 0)
			w.add(50)
			return fork
		}},
		"a damaged record that complete ones follow": {extend: func(w *testWAL) wal.LSN {
			fork := w.end()
			w.bytes[w.add(50)-16]++
			w.add(50)
			return fork
		}},
		"a missing page that complete records follow": {extend: func(w *testWAL) wal.LSN {
			fork := w.end()
			w.add(4 * testPage)
			clear(w.bytes[testWALSegment+testPage:][:testPage])
			w.add(testWALSegment)
			w.add(50)
			return fork
		}},
	} {
		t.Run(name, func(t *testing.T) {
			d, w := Dir(t.TempDir()), newTestWAL()
			fork := tt.extend(w)
			w.write(t, d)

			segment, offset, length, err := d.incompleteRecordAt(listSegments(t, d), 1, fork)
			if got := length > 0; got != tt.removed || err != nil {
				t.Fatalf("incompleteRecordAt(1, %s) has length %d, %v; want a record: %t", fork, length, err, tt.removed)
			}
			if !tt.removed {
				return
			}

			mustSucceed(t, writeZeros(d.Path(segment), offset, length))
			if end, err := d.LastRecordEnd(1, 0); end != fork || err != nil {
				t.Errorf("afterwards the last record ends at %s, %v, want %s", end, err, fork)
			}
			if _, _, length, err := d.incompleteRecordAt(listSegments(t, d), 1, fork); length != 0 || err != nil {
				t.Errorf("afterwards %d bytes are left, %v", length, err)
			}
		})
	}
}

// An instance that was promoted keeps the incomplete record of the timeline before. That must not hide the next one.
func TestNextForkSkipsThoseThatWerePassed(t *testing.T) {
	d, first := Dir(t.TempDir()), newTestWAL()
	second := first.fork(t, d, 2)
	history := []wal.HistoryEntry{{TimelineID: 1, SwitchPoint: first.end()}}
	first.add(testWALSegment)
	first.bytes = first.bytes[:2*testWALSegment]
	first.write(t, d)
	history = append(history, wal.HistoryEntry{TimelineID: 2, SwitchPoint: second.add(2 * testWALSegment)})

	if got := listSegments(t, d).nextFork(history, testWALSegment); got != history[0] {
		t.Errorf("on timeline 1: nextFork = %v, want %v", got, history[0])
	}
	second.write(t, d)
	if got := listSegments(t, d).nextFork(history, testWALSegment); got != history[1] {
		t.Errorf("on timeline 2: nextFork = %v, want %v", got, history[1])
	}
}

// pageHeaderAt returns the size of the page header that begins at the position, or 0.
func pageHeaderAt(position wal.LSN) wal.LSN {
	switch {
	case position%testWALSegment == 0:
		return longPageHeaderSize
	case position%testPage == 0:
		return pageHeaderSize
	}
	return 0
}

func listSegments(t *testing.T, d Dir) Segments {
	t.Helper()
	segments, err := d.sizedSegments()
	mustSucceed(t, err)
	return segments
}

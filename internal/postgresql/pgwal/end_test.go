package pgwal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"testing"

	"stolon/internal/postgresql/wal"
)

const (
	testWALSegment = wal.LSN(1 << 20)
	testPage       = wal.LSN(8192)
)

// A testWAL is WAL in PostgreSQL's format. The offset of each byte is its position.
type testWAL struct {
	bytes    []byte
	timeline uint64
	previous wal.LSN
}

// newTestWAL returns the WAL of timeline 1 with one record, in segment 1.
func newTestWAL() *testWAL {
	w := &testWAL{bytes: make([]byte, testWALSegment), timeline: 1, previous: testWALSegment - 8}
	w.add(100)
	return w
}

func (w *testWAL) end() wal.LSN { return wal.LSN(len(w.bytes)) }

func (w *testWAL) addPageHeader(flags uint16, remaining int) {
	order, header := binary.NativeEndian, make([]byte, longPageHeaderSize)
	order.PutUint16(header[2:], flags)
	order.PutUint32(header[4:], uint32(w.timeline))
	order.PutUint64(header[8:], uint64(w.end()))
	order.PutUint32(header[16:], uint32(remaining))
	order.PutUint32(header[36:], uint32(testPage))
	if w.end()%testWALSegment != 0 {
		header = header[:pageHeaderSize]
	}
	w.bytes = append(w.bytes, header...)
}

// add appends a record of that length, and returns its end.
func (w *testWAL) add(length wal.LSN) wal.LSN {
	if w.end()%testPage == 0 {
		w.addPageHeader(0, 0)
	}
	order, record := binary.NativeEndian, bytes.Repeat([]byte{7}, int(length))
	order.PutUint32(record, uint32(length))
	order.PutUint64(record[8:], uint64(w.previous))
	covered := append(bytes.Clone(record[recordHeaderSize:]), record[:recordCRCOffset]...)
	order.PutUint32(record[recordCRCOffset:], crc32.Checksum(covered, crc32.MakeTable(crc32.Castagnoli)))
	w.previous = w.end()

	for len(record) > 0 {
		if w.end()%testPage == 0 {
			w.addPageHeader(continuesRecord, len(record))
		}
		n := min(len(record), int(testPage-w.end()%testPage))
		w.bytes = append(w.bytes, record[:n]...)
		record = record[n:]
	}
	w.bytes = append(w.bytes, make([]byte, align(w.end(), recordAlignment)-w.end())...)
	return w.end()
}

// fork returns a timeline that begins at the end of w, and writes its history.
func (w *testWAL) fork(t *testing.T, d Dir, timeline uint64) *testWAL {
	history := fmt.Sprintf("%d\t%s\tno recovery target specified\n", w.timeline, w.end())
	mustSucceed(t, os.WriteFile(d.Path(wal.HistoryFileName(timeline)), []byte(history), 0o600))
	return &testWAL{bytes: bytes.Clone(w.bytes), timeline: timeline, previous: w.previous}
}

func (w *testWAL) write(t *testing.T, d Dir) {
	for start := testWALSegment; start < w.end(); start += testWALSegment {
		segment := make([]byte, testWALSegment)
		copy(segment, w.bytes[start:])
		mustSucceed(t, os.WriteFile(d.Path(wal.SegmentName(w.timeline, start, uint64(testWALSegment))), segment, 0o600))
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLastRecordEnd(t *testing.T) {
	// Each case extends the WAL, and returns the end of its last valid record.
	for name, extend := range map[string]func(w *testWAL) wal.LSN{
		"records that span pages and segments": func(w *testWAL) wal.LSN {
			for range 500 {
				w.add(5001)
			}
			return w.end()
		},
		"a record that is longer than a segment": func(w *testWAL) wal.LSN { return w.add(2 * testWALSegment) },
		"a record that ends with its page": func(w *testWAL) wal.LSN {
			w.add(testPage - w.end()%testPage)
			return w.add(50)
		},
		"a header that spans pages": func(w *testWAL) wal.LSN {
			w.add(testPage - w.end()%testPage - 8)
			return w.add(50)
		},
		"a torn record": func(w *testWAL) wal.LSN {
			end := w.add(50)
			w.bytes = w.bytes[:w.add(200)-16]
			return end
		},
		"a torn record that spans segments": func(w *testWAL) wal.LSN {
			end := w.add(50)
			w.bytes = w.bytes[:w.add(testWALSegment+2*testPage)-testPage]
			return end
		},
		"a record that overwrites a torn one": func(w *testWAL) wal.LSN {
			previous := w.previous
			w.add(2 * testPage)
			w.bytes, w.previous = w.bytes[:testWALSegment+testPage], previous
			w.addPageHeader(overwritesRecord, 0)
			return w.add(50)
		},
		"an old record of a recycled segment": func(w *testWAL) wal.LSN {
			end := w.add(testWALSegment)
			w.previous = end - testWALSegment - 64
			w.add(64)
			return end
		},
		// A promotion fills the rest of its segment with copies of the last page.
		"a stale record that links to its own segment": func(w *testWAL) wal.LSN {
			end := w.add(3 * testPage)
			w.previous += 64
			w.add(64)
			return end
		},
		"a stale record that is the first of its segment": func(w *testWAL) wal.LSN {
			end := w.add(testWALSegment)
			w.previous = end - 64
			w.add(64)
			return end
		},
		"a recycled segment": func(w *testWAL) wal.LSN {
			end := w.add(50)
			w.bytes = append(w.bytes, make([]byte, 2*testWALSegment-end)...)
			w.bytes = append(w.bytes, w.bytes[testWALSegment:]...)
			return end
		},
		"a segment after a damaged one": func(w *testWAL) wal.LSN {
			w.bytes[w.add(50)-16]++
			w.add(testWALSegment / 2)
			w.add(testWALSegment / 2)
			return w.add(50)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, w := Dir(t.TempDir()), newTestWAL()
			first := w.end()
			end := extend(w)
			w.write(t, d)
			for after, want := range map[wal.LSN]wal.LSN{0: end, first: end, end: 0} {
				if got, err := d.LastRecordEnd(1, after); got != want || err != nil {
					t.Errorf("LastRecordEnd(1, %s) = %s, %v, want %s", after, got, err, want)
				}
			}
		})
	}
}

// A standby may have replayed a record that has been damaged since. The records after it still have to be replayed.
func TestLastRecordEndAfterDamagedRecord(t *testing.T) {
	d, w := Dir(t.TempDir()), newTestWAL()
	replayed := w.add(50)
	w.bytes[replayed-16]++
	want := w.add(50)
	w.write(t, d)
	if got, err := d.LastRecordEnd(1, replayed); got != want || err != nil {
		t.Errorf("LastRecordEnd(1, %s) = %s, %v, want %s", replayed, got, err, want)
	}
}

func TestHasWALUpTo(t *testing.T) {
	// Each case extends or damages the WAL, and returns the position to check.
	for name, tt := range map[string]struct {
		extend func(w *testWAL) wal.LSN
		want   bool
	}{
		"the end of a record": {want: true, extend: func(w *testWAL) wal.LSN { return w.add(50) }},
		"the end of a record that is longer than a segment": {want: true, extend: func(w *testWAL) wal.LSN {
			return w.add(2 * testWALSegment)
		}},
		"the end of a partly received record": {want: true, extend: func(w *testWAL) wal.LSN {
			w.add(2 * testWALSegment)
			w.bytes = w.bytes[:2*testWALSegment+testPage]
			return w.end()
		}},
		"a lost page of a partly received record": {extend: func(w *testWAL) wal.LSN {
			w.add(4 * testPage)
			w.bytes = w.bytes[:testWALSegment+testPage]
			return w.end() + testPage
		}},
		"a lost record":  {extend: func(w *testWAL) wal.LSN { return w.end() + 56 }},
		"a lost segment": {extend: func(w *testWAL) wal.LSN { return w.end() + testWALSegment }},
		"a damaged record": {extend: func(w *testWAL) wal.LSN {
			w.bytes[w.add(50)-16]++
			return w.end()
		}},
		"an old record of a recycled segment": {extend: func(w *testWAL) wal.LSN {
			w.previous -= testWALSegment
			return w.add(200) - 64
		}},
	} {
		t.Run(name, func(t *testing.T) {
			d, w := Dir(t.TempDir()), newTestWAL()
			position := tt.extend(w)
			w.write(t, d)
			if got, err := d.HasWALUpTo(testWALSegment, position); got != tt.want || err != nil {
				t.Errorf("HasWALUpTo(%s) = %t, %v, want %t", position, got, err, tt.want)
			}
		})
	}
}

func TestLastTimeline(t *testing.T) {
	// Each case adds to timeline 1, and returns the position of the last checkpoint on it.
	for name, tt := range map[string]struct {
		prepare func(t *testing.T, d Dir, first *testWAL) (checkpoint wal.LSN)
		want    uint64
	}{
		"a later history file without a record": {want: 2, prepare: func(t *testing.T, d Dir, w *testWAL) wal.LSN {
			second := w.fork(t, d, 2)
			second.add(50)
			second.write(t, d)
			w.fork(t, d, 3)
			return testWALSegment
		}},
		"a segment that ends before the switch point": {want: 1, prepare: func(t *testing.T, d Dir, w *testWAL) wal.LSN {
			w.add(3 * testPage)
			second := w.fork(t, d, 2)
			second.bytes = second.bytes[:testWALSegment+testPage]
			second.write(t, d)
			return testWALSegment
		}},
		"a recycled segment of the old timeline": {want: 1, prepare: func(t *testing.T, d Dir, w *testWAL) wal.LSN {
			w.fork(t, d, 2)
			for range 500 {
				w.add(5000)
			}
			w.write(t, d)
			mustSucceed(t, os.Rename(d.Path("000000010000000000000002"), d.Path("000000020000000000000002")))
			return testWALSegment
		}},
		"a timeline that began before the checkpoint": {want: 1, prepare: func(t *testing.T, d Dir, w *testWAL) wal.LSN {
			second := w.fork(t, d, 2)
			second.add(50)
			second.write(t, d)
			checkpoint := w.end()
			w.add(50)
			return checkpoint
		}},
	} {
		t.Run(name, func(t *testing.T) {
			d, w := Dir(t.TempDir()), newTestWAL()
			checkpoint := tt.prepare(t, d, w)
			w.write(t, d)
			if got, err := d.LastTimeline(1, checkpoint); got != tt.want || err != nil {
				t.Errorf("LastTimeline = %d, %v, want %d", got, err, tt.want)
			}
		})
	}
}

// A switch record that begins in the last 16 bytes of a segment ends the following segment.
func TestSwitchRecordThatSpansSegments(t *testing.T) {
	d, w, order := Dir(t.TempDir()), newTestWAL(), binary.NativeEndian
	for 2*testWALSegment-w.end() > 200 {
		w.add(64)
	}
	w.add(2*testWALSegment - w.end() - 8)

	record := make([]byte, recordHeaderSize)
	order.PutUint32(record, recordHeaderSize)
	order.PutUint64(record[8:], uint64(w.previous))
	record[16] = xlogSwitch
	order.PutUint32(record[recordCRCOffset:], crc32.Checksum(record[:recordCRCOffset], crc32.MakeTable(crc32.Castagnoli)))
	w.previous = w.end()
	w.bytes = append(w.bytes, record[:8]...)
	w.addPageHeader(continuesRecord, len(record)-8)
	w.bytes = append(w.bytes, record[8:]...)
	w.bytes = append(w.bytes, make([]byte, 3*testWALSegment-w.end())...)

	switched := w.end()
	want := w.add(50)
	w.bytes[switched-1] = 9 // a recycled byte
	w.write(t, d)

	second, _ := wal.ParseFile(wal.SegmentName(1, 2*testWALSegment, uint64(testWALSegment)), uint64(testWALSegment))
	w.bytes[switched-1] = 0
	if got, err := paddedContent(d, second); !bytes.Equal(got, w.bytes[second.Start:second.End]) || err != nil {
		t.Errorf("the completed segment has other bytes than the rest of the record and zeros: %v", err)
	}
	if got, err := d.HasWALUpTo(testWALSegment, switched); !got || err != nil {
		t.Errorf("HasWALUpTo(%s) = %t, %v, want true", switched, got, err)
	}
	if got, err := d.LastRecordEnd(1, switched); got != want || err != nil {
		t.Errorf("LastRecordEnd(1, %s) = %s, %v, want %s", switched, got, err, want)
	}
}

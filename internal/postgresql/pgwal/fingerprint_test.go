package pgwal

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"slices"
	"testing"

	"stolon/internal/postgresql/wal"
)

// addSwitch appends a WAL switch that fits into the current page, and returns the end of its record. The padding has
// the bytes of a recycled file.
func (w *testWAL) addSwitch() wal.LSN {
	end := w.add(recordHeaderSize)
	record := w.bytes[end-recordHeaderSize:]
	record[16], record[17] = xlogSwitch, xlogManager
	checksum := crc32.Checksum(record[:recordCRCOffset], crc32.MakeTable(crc32.Castagnoli))
	binary.NativeEndian.PutUint32(record[recordCRCOffset:], checksum)
	w.bytes = append(w.bytes, bytes.Repeat([]byte{9}, int(align(end, testWALSegment)-end))...)
	return end
}

func TestFingerprintEndsWithTheLastCompleteRecord(t *testing.T) {
	// Each case extends the WAL, and returns the standby's position and the end of the fingerprint.
	for name, extend := range map[string]func(w *testWAL) (position, end wal.LSN){
		"the end of a record": func(w *testWAL) (wal.LSN, wal.LSN) { return w.add(50), w.end() },
		"records beyond the position": func(w *testWAL) (wal.LSN, wal.LSN) {
			end := w.add(50)
			w.add(50)
			return end, end
		},
		"a record that ends with its segment": func(w *testWAL) (wal.LSN, wal.LSN) {
			for 2*testWALSegment-w.end() > 200 {
				w.add(64)
			}
			return w.add(2*testWALSegment - w.end()), 2 * testWALSegment
		},
		"a record from an earlier segment": func(w *testWAL) (wal.LSN, wal.LSN) {
			end := w.add(2 * testWALSegment)
			return end, end
		},
		"a WAL switch":          func(w *testWAL) (wal.LSN, wal.LSN) { return 2 * testWALSegment, w.addSwitch() },
		"a part of its padding": func(w *testWAL) (wal.LSN, wal.LSN) { return testWALSegment + testPage, w.addSwitch() },
		"an incomplete record": func(w *testWAL) (wal.LSN, wal.LSN) {
			end := w.add(50)
			w.add(3 * testWALSegment)
			w.bytes = w.bytes[:3*testWALSegment]
			return w.end(), end
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, w := Dir(t.TempDir()), newTestWAL()
			first := w.end()
			position, end := extend(w)
			w.write(t, d)

			segment := wal.SegmentName(1, end-1, uint64(testWALSegment))
			want := []FileRange{{Name: segment, Length: int64((end-1)%testWALSegment) + 1}}
			replayedAll := end
			if position == 2*testWALSegment {
				replayedAll = position
			}
			for _, replayed := range []wal.LSN{0, first, replayedAll} {
				got, err := d.Fingerprint(wal.Branch{Timeline: 1, Position: position}, replayed)
				if err != nil || !slices.Equal(got, want) {
					t.Errorf("Fingerprint(%s, replayed %s) = %v, %v, want %v", position, replayed, got, err, want)
				}
			}
		})
	}
}

func TestFingerprintAtATimelineSwitch(t *testing.T) {
	d, w := Dir(t.TempDir()), newTestWAL()
	fork := w.add(3 * testPage)
	second := w.fork(t, d, 2)
	w.add(50) // past the fork
	w.write(t, d)
	history, err := os.Stat(d.Path("00000002.history"))
	mustSucceed(t, err)
	check := func(when string, position wal.LSN, want ...FileRange) {
		t.Helper()
		own := wal.Branch{Timeline: 2, Position: position, History: []wal.HistoryEntry{{TimelineID: 1, SwitchPoint: fork}}}
		if got, err := d.Fingerprint(own, fork); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: Fingerprint = %v, %v, want %v", when, got, err, want)
		}
	}

	check("nothing of the timeline was received", fork,
		FileRange{Name: "000000010000000000000001", Length: int64(fork - testWALSegment)},
		FileRange{Name: history.Name(), Length: history.Size()})
	end := second.add(50)
	second.write(t, d)
	check("it has a record", end, FileRange{Name: "000000020000000000000001", Length: int64(end - testWALSegment)})
}

// The records after a damaged one may be confirmed commits, which another history must not overwrite.
func TestDamagedWALHasNoFingerprint(t *testing.T) {
	d, w := Dir(t.TempDir()), newTestWAL()
	w.bytes[w.add(100)-16]++
	position := w.add(50)
	w.write(t, d)
	if got, err := d.Fingerprint(wal.Branch{Timeline: 1, Position: position}, 0); err == nil {
		t.Errorf("Fingerprint = %v, want an error", got)
	}
}

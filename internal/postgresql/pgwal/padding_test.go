package pgwal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/wal"
)

// protocol.md K18.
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

			got, err := paddedContent(d, segment)
			if got == nil && err == nil {
				got, err = os.ReadFile(d.Path(segment.Name))
			}
			mustSucceed(t, err)
			want := make([]byte, size)
			copy(want, w.bytes[segment.Start:end])
			if !bytes.Equal(got, want) {
				t.Errorf("the segment has other bytes than its WAL up to %s, followed by zeros", end)
			}
		})
	}
}

// protocol.md K18.
func TestPaddingIsCompletedBeforeASegmentIsArchived(t *testing.T) {
	const end = 2 * testWALSegment
	prepare := func(own wal.Branch) func(*Backlog) error {
		return func(b *Backlog) error { return b.PrepareSegments("c", own, true) }
	}
	forkAt := func(position wal.LSN) wal.Branch {
		history := []wal.HistoryEntry{{TimelineID: 1, SwitchPoint: position}}
		return wal.Branch{Timeline: 2, Position: position + 100, History: history}
	}
	keep := func(b *Backlog) error {
		return b.keep(t.Context(), "c", wal.Fork{Master: forkAt(end), OwnEnd: end}, 0, 0)
	}

	for name, tt := range map[string]struct {
		status    wal.ArchiveStatus
		call      func(*Backlog) error
		completed bool
	}{
		"unfinished, on the own timeline": {"", prepare(wal.Branch{Timeline: 1, Position: end + 100}), true},
		"unfinished, before a fork":       {"", prepare(forkAt(end + 100)), true},
		"finished, at a fork":             {wal.Ready, prepare(forkAt(end)), true},
		"unfinished, before a resync":     {"", keep, true},
		"still being received":            {"", prepare(wal.Branch{Timeline: 1, Position: end}), false},
		"next to be archived":             {wal.Ready, prepare(forkAt(end + 100)), true},
		"finished, on the own timeline":   {wal.Ready, prepare(wal.Branch{Timeline: 1, Position: end + 100}), false},
		"archived":                        {wal.Done, prepare(forkAt(end)), false},
	} {
		t.Run(name, func(t *testing.T) {
			b, w := NewBacklog(filepath.Join(t.TempDir(), "postgres"), nil), newTestWAL()
			mustSucceed(t, os.MkdirAll(b.pgWAL.StatusDir(), 0o700))
			w.addSwitch()
			w.write(t, b.pgWAL)
			segment := wal.SegmentName(1, testWALSegment, uint64(testWALSegment))
			if tt.status != "" {
				mustSucceed(t, os.WriteFile(b.pgWAL.StatusPath(segment, tt.status), nil, 0o600))
			}

			callErr := tt.call(b)
			content, err := os.ReadFile(b.pgWAL.Path(segment))
			mustSucceed(t, errors.Join(callErr, err))
			if content[len(content)-1] == 0 {
				t.Error("the segment in pg_wal has been changed")
			}
			copied, _ := os.ReadFile(b.dir("c").Path(segment)) // there may be none
			_, statusErr := os.Stat(b.pgWAL.StatusPath(segment, wal.Done))
			if got := bytes.HasSuffix(copied, []byte{0}) && statusErr == nil; got != tt.completed {
				t.Errorf("a padded copy is archived instead: %t, want %t", got, tt.completed)
			}
		})
	}
}

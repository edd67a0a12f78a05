package pgwal

import (
	"os"
	"slices"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/wal"
)

func newWALDir(t *testing.T, files map[string]string) (Dir, Segments) {
	t.Helper()
	dir := Dir(t.TempDir())
	for name, text := range files {
		testutil.Must(t, os.WriteFile(dir.Path(name), []byte(text), 0o600))
	}
	segments, err := dir.Segments(16 << 20)
	testutil.Must(t, err)
	return dir, segments
}

func TestTimelineAt(t *testing.T) {
	dir, segments := newWALDir(t, map[string]string{
		"000000010000000000000002": "", "000000010000000000000003": "", "000000010000000000000004": "",
		"000000020000000000000003": "", "000000020000000000000004": "",
		"00000009000000000000000F":         "", // no history: not a timeline that this server knows
		"00000002.history":                 "1\t0/3000100\tno recovery target specified\n",
		"000000020000000000000003.partial": "", "archive_status": "",
	})
	for pos, want := range map[wal.LSN]uint64{
		0:         0,
		0x2000100: 1,
		0x3000000: 1,
		0x3000100: 1, // at the switch it has nothing of timeline 2 yet
		0x3000101: 2,
		0x4000000: 2,
		0x4000100: 2,
		0x5000001: 0, // no such segment
		0xF000100: 0,
	} {
		if got, err := dir.TimelineAt(segments, pos); err != nil || got != want {
			t.Errorf("TimelineAt(%v) = %d, %v, want %d", pos, got, err, want)
		}
	}
	if got, want := segments.Oldest(0x4000100), "000000010000000000000002"; got != want {
		t.Errorf("oldest = %q, want %q", got, want)
	}
	segments.Names = slices.DeleteFunc(segments.Names, func(name string) bool { return name[23] == '3' })
	if got, want := segments.Oldest(0x5000000), "000000010000000000000004"; got != want {
		t.Errorf("oldest after a gap = %q, want %q", got, want)
	}
	if got := (Segments{}).Oldest(0); got != "" {
		t.Errorf("oldest of none = %q", got)
	}
}

func TestHistory(t *testing.T) {
	dir, _ := newWALDir(t, map[string]string{"00000004.history": "1\t0/10\ta\n2\t0/20\tb\n3\t0/30\tc\n"})
	got, err := dir.History(4)
	want := []wal.HistoryEntry{
		{TimelineID: 1, SwitchPoint: 0x10, Reason: "a"},
		{TimelineID: 2, SwitchPoint: 0x20, Reason: "b"},
		{TimelineID: 3, SwitchPoint: 0x30, Reason: "c"},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("history(4) = %+v, %v", got, err)
	}
	if got, err := dir.History(1); got != nil || err != nil {
		t.Errorf("history(1) = %v, %v", got, err)
	}
	if got, err := dir.History(3); got != nil || err == nil {
		t.Errorf("history without a file = %v, %v", got, err)
	}
}

package walrestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/testutil"
)

const (
	testSegment     = "000000010000000000000003"
	testSegmentSize = 1 << 20
	testPageSize    = 8192
)

// segment returns the third segment of a system with records of 1000 bytes each, which are filled with the given
// bytes. The rest is left from the file's previous use.
func segment(system byte, records ...byte) []byte {
	var contents []byte
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for _, fill := range records {
		record := bytes.Repeat([]byte{fill}, 1000)
		binary.NativeEndian.PutUint32(record, 1000)
		sum := crc32.Update(crc32.Checksum(record[recordHeaderSize:], castagnoli), castagnoli, record[:checksumOffset])
		binary.NativeEndian.PutUint32(record[checksumOffset:], sum)
		contents = append(contents, record...)
	}

	file := bytes.Repeat([]byte{0xAA}, testSegmentSize)
	copy(file[systemIDOffset:], []byte{system, 0, 0, 0, 0, 0, 0, 0})
	binary.NativeEndian.PutUint32(file[remainderOffset:], 0)
	binary.NativeEndian.PutUint32(file[segmentSizeOffset:], testSegmentSize)
	binary.NativeEndian.PutUint32(file[pageSizeOffset:], testPageSize)
	for offset, headerSize := 0, longHeaderSize; len(contents) > 0; offset += testPageSize {
		binary.NativeEndian.PutUint64(file[offset+pageAddressOffset:], uint64(3*testSegmentSize+offset))
		contents = contents[copy(file[offset+headerSize:offset+testPageSize], contents):]
		headerSize = pageHeaderSize
	}
	return file
}

func TestSegmentMustContinueTheLocalOne(t *testing.T) {
	twoPages := []byte("abcdefghij")
	for _, tt := range []struct {
		name            string
		archived, local []byte
		accepted        bool
	}{
		{"no local file", segment(1, 'a'), nil, true},
		{"recycled local file", segment(1, 'a'), segment(1), true},
		{"the same", segment(1, twoPages...), segment(1, twoPages...), true},
		{"more in the same page", segment(1, 'a', 'b'), segment(1, 'a'), true},
		{"more pages", segment(1, twoPages...), segment(1, 'a'), true},
		{"the last record is missing", segment(1, twoPages[:9]...), segment(1, twoPages...), false},
		{"another history", segment(1, 'a', 'x', 'y'), segment(1, 'a', 'b'), false},
		{"another system", segment(2, 'a'), nil, false},
		{"another segment", segment(1), nil, false},
		{"truncated", segment(1, 'a')[:testPageSize], nil, false},
		{"too long", append(segment(1, 'a'), 0), nil, false},
		{"zeros", make([]byte, testSegmentSize), nil, false},
		{"empty", nil, nil, false},
	} {
		if err := checkSegment(testSegment, tt.archived, tt.local, [8]byte{1}); (err == nil) != tt.accepted {
			t.Errorf("%s: error = %v, want accepted = %t", tt.name, err, tt.accepted)
		}
	}
}

func newArchive(t *testing.T, command string) Archive {
	a := Archive{DataDir: t.TempDir(), Command: command}
	testutil.Must(t, os.MkdirAll(a.path(""), 0o700))
	return a
}

func TestFreeTimelineNeverDecreases(t *testing.T) {
	a := newArchive(t, "case %f in 0000000[23].history) echo garbage > %p;; *) exit 1;; esac")
	if got := a.FreeTimeline(1); got != 2 {
		t.Errorf("before any answer: timeline %d, want 2", got)
	}
	testutil.Must(t, a.ProbeTimelines(t.Context(), 2))

	a.Command = "kill -KILL $$"
	if err := a.ProbeTimelines(t.Context(), 2); err == nil {
		t.Error("a killed command counts as an answer")
	}
	a.Command = "exit 1" // unreachable
	testutil.Must(t, a.ProbeTimelines(t.Context(), 2))
	if got := a.FreeTimeline(1); got != 4 {
		t.Errorf("timeline %d, want 4", got)
	}
}

func TestSuspensionEndsARunningCommand(t *testing.T) {
	a := newArchive(t, "touch pg_wal/"+conf.RestoreSuspendedFile+"; sleep 600")
	if err := a.run(t.Context(), testSegment, "target"); !errors.Is(err, errSuspended) {
		t.Errorf("error = %v, want %v", err, errSuspended)
	}
}

func TestResetKeepsOnlyTheSkippedTimelinesOfAPromotion(t *testing.T) {
	a := newArchive(t, "")
	testutil.Must(t, a.SkipTimelines(1, 3))
	testutil.Must(t, os.WriteFile(a.path("00000003.history"), []byte("1\t0/3000000\t\n"), 0o600))
	testutil.Must(t, a.SkipTimelines(3, 6))
	testutil.Must(t, a.Reset())

	left, _ := filepath.Glob(a.path("*.history"))
	if len(left) != 2 || filepath.Base(left[1]) != "00000003.history" {
		t.Errorf("history files = %q, want those of timelines 2 and 3", left)
	}
}

func TestSkippedTimelinesAreNotArchived(t *testing.T) {
	for name, trigger := range map[string]func(Archive){
		"next request": func(Archive) { Main([]string{"00000003.history", "target", "", "false", "upstream"}, os.Stderr) },
		"resumption":   func(a Archive) { testutil.Must(t, a.Suspend(false)) },
	} {
		a := newArchive(t, "")
		t.Chdir(a.DataDir)
		testutil.Must(t, a.SkipTimelines(1, 3))
		testutil.Must(t, os.WriteFile(a.path("00000003.history"), []byte("1\t0/3000000\t\n"), 0o600))
		testutil.Must(t, os.Mkdir(a.path("archive_status"), 0o700))
		testutil.Must(t, os.WriteFile(a.path("archive_status/00000002.history.ready"), nil, 0o600))
		testutil.Must(t, os.WriteFile(a.path("archive_status/00000003.history.ready"), nil, 0o600))

		trigger(a)
		if !a.has("archive_status/00000002.history.done") || !a.has("archive_status/00000003.history.ready") {
			got, _ := filepath.Glob(a.path("archive_status/*"))
			t.Errorf("%s: statuses = %q, want timeline 2 done and 3 ready", name, got)
		}
	}
}

func TestOnlyAStandbyClusterGetsValidHistoryFilesFromTheArchive(t *testing.T) {
	for _, tt := range []struct {
		source  conf.HistorySource
		content string
		want    int
	}{
		{conf.UpstreamOnly, "1 0/3000000", 1},
		{conf.AlsoArchive, "1 0/3000000", 0},
		{conf.AlsoArchive, "garbage", 1},
		{conf.AlsoArchive, "", 1},
	} {
		t.Chdir(newArchive(t, "").DataDir)
		command := "test %f = 00000002.history && echo " + tt.content + " > %p"
		if got := Main([]string{"00000002.history", "target", "", command, string(tt.source)}, os.Stderr); got != tt.want {
			t.Errorf("%s, %q: exit status %d, want %d", tt.source, tt.content, got, tt.want)
		}
	}
}

func TestOutdatedSegmentIsNotDelivered(t *testing.T) {
	a := newArchive(t, "")
	t.Chdir(a.DataDir)
	testutil.Must(t, os.Mkdir("global", 0o700))
	testutil.Must(t, os.WriteFile("global/pg_control", []byte{1, 0, 0, 0, 0, 0, 0, 0}, 0o600))
	testutil.Must(t, os.WriteFile(a.path(testSegment), segment(1, 'a', 'b'), 0o600))

	for records, want := range map[string]int{"a": 1, "abc": 0} {
		testutil.Must(t, os.WriteFile("archived", segment(1, []byte(records)...), 0o600))
		if got := Main([]string{testSegment, "target", "", "cp archived %p", "upstream"}, os.Stderr); got != want {
			t.Errorf("records %q: exit status %d, want %d", records, got, want)
		}
	}
}

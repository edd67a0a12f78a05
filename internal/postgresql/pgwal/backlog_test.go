package pgwal

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

const testSegmentSize = 1 << 20

func testSegment(n wal.LSN) wal.File {
	f, _ := wal.ParseFile(wal.SegmentName(1, n*testSegmentSize, testSegmentSize), testSegmentSize)
	return f
}

// newBacklog returns the backlog of a data directory whose pg_wal is a link. It has the segments 1, 2, … with the
// statuses.
func newBacklog(t *testing.T, statuses ...wal.ArchiveStatus) (b *Backlog, pgWAL Dir) {
	o := testutil.Options(t)
	o.DataDir = filepath.Join(t.TempDir(), "with space", "postgres")
	b = NewBacklog(o.DataDir, proc.NewRunner(o.BinDir))
	pgWAL = Dir(filepath.Join(t.TempDir(), "other volume"))
	testutil.Must(t, errors.Join(os.MkdirAll(o.DataDir, 0o700), os.MkdirAll(pgWAL.StatusDir(), 0o700),
		os.Symlink(string(pgWAL), string(b.pgWAL))))

	for i, status := range statuses {
		f, content := testSegment(wal.LSN(i+1)), make([]byte, testSegmentSize)
		binary.NativeEndian.PutUint64(content[8:], uint64(f.Start))
		testutil.Must(t, os.WriteFile(pgWAL.Path(f.Name), content, 0o600))
		if status != "" {
			testutil.Must(t, os.WriteFile(pgWAL.StatusPath(f.Name, status), nil, 0o600))
		}
	}
	return b, pgWAL
}

func forkedIn(segment wal.LSN) wal.Branch {
	history := []wal.HistoryEntry{{TimelineID: 1, SwitchPoint: testSegment(segment).Start + 1}}
	return wal.Branch{Timeline: 2, History: history}
}

func TestBacklogKeepsCompleteSegmentsUpToTheFork(t *testing.T) {
	b, pgWAL := newBacklog(t, wal.Done, wal.Ready, wal.Ready, "", wal.Ready, wal.Ready)
	fork := wal.Fork{Master: forkedIn(5), OwnEnd: testSegment(6).End}
	testutil.Must(t, b.keep(t.Context(), "c", fork, testSegment(4).Start+1, 1))

	got, err := b.List("c")
	if want := []string{testSegment(2).Name, testSegment(3).Name, testSegment(4).Name}; !slices.Equal(got, want) {
		t.Fatalf("the backlog has %v, %v, want %v", got, err, want)
	}
	if target, _ := os.Readlink(string(b.dir("c"))); filepath.Dir(target) != filepath.Dir(string(pgWAL)) {
		t.Errorf("the backlog is in %q, want it beside %s", target, pgWAL)
	}
	if fileutil.Exists(pgWAL.Path(testSegment(2).Name)) {
		t.Error("a segment that nothing reads was copied, want it moved")
	}
	for _, name := range got[1:] {
		original, err := os.Stat(pgWAL.Path(name))
		kept, _ := os.Stat(b.dir("c").Path(name))
		if err != nil || os.SameFile(original, kept) || !fileutil.Exists(pgWAL.StatusPath(name, wal.Done)) {
			t.Errorf("%s: want a separate file in pg_wal that is marked as done: %v", name, err)
		}
	}
	if other, _ := b.List("other"); len(other) > 0 {
		t.Errorf("another cluster's backlog has %v, want nothing", other)
	}
}

func TestSegmentsPastAForkAreTakenFromTheArchiver(t *testing.T) {
	b, pgWAL := newBacklog(t, wal.Ready, wal.Ready, "")
	testutil.Must(t, b.PrepareSegments("c", forkedIn(2), false))

	statuses, err := pgWAL.ArchiveStatuses()
	for i, want := range []wal.ArchiveStatus{wal.Ready, wal.Done, wal.Done} {
		if got := statuses[testSegment(wal.LSN(i+1)).Name]; got != want {
			t.Errorf("segment %d is %q, %v, want %q", i+1, got, err, want)
		}
	}
}

func TestArchiveCommandRunsAsInPostgreSQL(t *testing.T) {
	b, pgWAL := newBacklog(t, wal.Ready)
	testutil.Must(t, b.keep(t.Context(), "c", wal.Fork{Master: forkedIn(2)}, 0, 0))
	name := testSegment(1).Name

	err := b.Archive(t.Context(), "c", name, "echo hunter2; exit 3")
	if err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("got error %v, want the exit status without the output", err)
	}
	testutil.Must(t, b.RemoveIfEmpty("c"))

	testutil.Must(t, b.Archive(t.Context(), "c", name, "cp %p %f.100%%"))
	if !fileutil.Exists(b.layout.Path(name + ".100%")) {
		t.Error("the command has made no copy in the data directory")
	}
	testutil.Must(t, b.RemoveIfEmpty("c"))
	if left, _ := filepath.Glob(string(pgWAL) + layout.BacklogSuffix + "*"); len(left) > 0 {
		t.Errorf("the empty backlog %v is left", left)
	}
}

package client

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/wal"
)

const testSegmentSize = 16 << 20

// backlog is a standby on timeline 1 whose segments all wait for the archiver.
type backlog struct {
	t            *testing.T
	sampler      *sampler
	position     wal.LSN
	checkpointer int
}

func newBacklog(t *testing.T, segments int) *backlog {
	dir := pgwal.Dir(t.TempDir())
	testutil.Must(t, os.Mkdir(dir.StatusDir(), 0o700))
	b := &backlog{t: t, sampler: &sampler{walDir: dir, files: walFiles{dir: dir}}, position: 100, checkpointer: 1}
	for range segments {
		b.position += testSegmentSize
		b.add(1, b.position)
	}
	return b
}

func (b *backlog) add(timeline uint64, position wal.LSN) {
	dir, name := b.sampler.walDir, wal.SegmentName(timeline, position, testSegmentSize)
	testutil.Must(b.t, os.WriteFile(dir.Path(name), nil, 0o600))
	testutil.Must(b.t, os.WriteFile(dir.StatusPath(name, wal.Ready), nil, 0o600))
}

func (b *backlog) fork(at wal.LSN) {
	history := "1\t" + at.String() + "\tno recovery target specified\n"
	testutil.Must(b.t, os.WriteFile(b.sampler.walDir.Path(wal.HistoryFileName(2)), []byte(history), 0o600))
}

func (b *backlog) sample() postgresql.Sample {
	s := postgresql.Sample{SegmentSize: testSegmentSize, CheckpointerPID: b.checkpointer}
	state := serverState{replayed: nullLSN{b.position, true}, checkpointTimeline: 1, awaitsWAL: true}
	segments, err := b.sampler.files.segments(&s, state)
	testutil.Must(b.t, err)
	testutil.Must(b.t, b.sampler.addStandbyPosition(&s, state, segments))
	b.sampler.files.addSummary(&s, segments)
	return s
}

func (b *backlog) wantUnarchived(when string, want int) {
	b.t.Helper()
	const oldest = "000000010000000000000001"
	if s := b.sample(); s.Unarchived != want || s.OldestWAL != oldest {
		b.t.Errorf("%s: %d unarchived files from %s on, want %d from %s on", when, s.Unarchived, s.OldestWAL, want, oldest)
	}
}

func TestSampleListsASmallBacklog(t *testing.T) {
	b := newBacklog(t, 3)
	b.wantUnarchived("first sample", 3)
	b.add(1, b.position+testSegmentSize)
	b.wantUnarchived("next sample", 4)
}

func TestSampleDoesNotWaitForTheListingOfALargeBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = maxListedSegments + 1
		b := newBacklog(t, n)
		b.wantUnarchived("first sample", n)
		b.add(1, b.position+testSegmentSize)
		b.wantUnarchived("next sample", n)

		time.Sleep(listingInterval)
		b.wantUnarchived("the sample that begins a listing", n)
		synctest.Wait()
		b.wantUnarchived("after that listing", n+1)

		b.add(1, b.position+2*testSegmentSize)
		b.checkpointer++
		b.wantUnarchived("first sample of another server", n+2)
	})
}

func TestTimelineIsCurrentDespiteALargeBacklog(t *testing.T) {
	b := newBacklog(t, maxListedSegments+1)
	want := func(when string, timeline uint64, atEnd bool) {
		t.Helper()
		if s := b.sample(); s.TimelineID != timeline || s.AtEnd != atEnd {
			t.Errorf("%s: timeline %d, at its end: %t; want %d, %t", when, s.TimelineID, s.AtEnd, timeline, atEnd)
		}
	}

	want("first sample", 1, true)
	b.fork(b.position + testSegmentSize)
	want("a history file", 1, true)
	b.add(2, b.position+testSegmentSize)
	want("a later segment of that timeline", 1, false)
	b.position += testSegmentSize + 100
	want("replay has passed the fork", 2, true)
}

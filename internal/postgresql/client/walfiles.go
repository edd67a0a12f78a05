package client

import (
	"os"
	"sync"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/wal"
)

const (
	// maxListedSegments is the number of segments beyond which a sample doesn't wait for a listing of pg_wal.
	maxListedSegments = 1000
	// listingInterval is the time between two listings of that many segments.
	listingInterval = 5 * time.Second
	// listingTimeout is how long a primary's sample waits for a listing of fewer.
	listingTimeout = 500 * time.Millisecond
)

// walFiles provides what a sample needs to know of pg_wal. A backlog of the archiver or of a slot can make a listing
// take longer than a failover. Then the sample checks only the segments at its position, and reports the summary of an
// earlier listing. A primary's sample does the same while its disk is saturated, because even a short listing may then
// wait for the file system's journal. The first sample of each server waits for a listing.
type walFiles struct {
	dataDir string
	dir     pgwal.Dir

	checkpointer int // the process ID that identifies the server of summary
	summary      walSummary
	pending      chan walSummary // gets the result of the listing in the background; nil if there is none
	listings     sync.WaitGroup

	names   pgwal.Cache[pgwal.Segments]
	backlog pgwal.Cache[pgwal.ArchiveBacklog]
}

// walSummary is the result of listing pg_wal and archive_status.
type walSummary struct {
	at             time.Time
	err            error
	segments       int
	newestTimeline uint64
	oldest         string
	missing        string
	unarchived     int
	archiveWait    time.Duration
}

// summarize takes a copy of the sample, because it may outlast the call that has started it.
func (f *walFiles) summarize(segments pgwal.Segments, s postgresql.Sample) walSummary {
	summary := walSummary{
		segments:       len(segments.Names),
		newestTimeline: segments.NewestTimeline(),
		oldest:         segments.Oldest(s.Position),
	}
	if s.Primary {
		summary.missing = pgwal.MissingSegment(f.dataDir, s.TimelineID, s.Position, s.SegmentSize)
	}
	backlog, err := f.backlog.Get(f.dir, f.dir.Unarchived)
	summary.unarchived, summary.err = backlog.Files, err
	if !backlog.Since.IsZero() {
		summary.archiveWait = time.Since(backlog.Since)
	}
	summary.at = time.Now()
	return summary
}

// list returns the segments in pg_wal, which have that size in bytes.
func (f *walFiles) list(size uint64) (pgwal.Segments, error) {
	segments, err := f.names.Get(f.dir, func() (pgwal.Segments, error) { return f.dir.Segments(0) })
	segments.Size = size
	return segments, err
}

func (f *walFiles) isLarge() bool { return f.summary.segments > maxListedSegments }

// listsInBackground reports whether the sample could do with an earlier listing, if the next one takes long.
func (f *walFiles) listsInBackground(s *postgresql.Sample) bool {
	sameServer := s.CheckpointerPID != 0 && s.CheckpointerPID == f.checkpointer
	return sameServer && f.summary.err == nil && (s.Primary || f.isLarge())
}

// segments returns the current segments, or at least those from which a standby's timeline can be derived.
func (f *walFiles) segments(s *postgresql.Sample, state serverState) (pgwal.Segments, error) {
	if !f.listsInBackground(s) {
		return f.list(s.SegmentSize)
	}
	found := pgwal.Segments{Size: s.SegmentSize}
	if s.Primary {
		return found, nil
	}

	// PostgreSQL looks for new timelines in the same way (findNewestTimeLine in timeline.c).
	newest := max(f.summary.newestTimeline, state.receivedTimeline, state.minRecoveryTimeline, state.checkpointTimeline)
	for f.has(wal.HistoryFileName(newest + 1)) {
		newest++
	}
	for timeline := state.checkpointTimeline; timeline <= newest; timeline++ {
		for _, position := range []wal.LSN{state.replayed.lsn, state.received.lsn} {
			if name := wal.SegmentName(timeline, position-1, s.SegmentSize); position != 0 && f.has(name) {
				found.Names = append(found.Names, name)
			}
		}
	}

	if found.NewestTimeline() < newest { // that timeline may have a segment at another position
		return f.list(s.SegmentSize)
	}
	return found, nil
}

func (f *walFiles) has(name string) bool {
	_, err := os.Stat(f.dir.Path(name))
	return err == nil
}

// addSummary sets s.OldestWAL, s.DeletedWAL, s.Unarchived and s.ArchiveWait. segments is the result of f.segments for
// s. A field stays zero if its directory can't be listed.
func (f *walFiles) addSummary(s *postgresql.Sample, segments pgwal.Segments) {
	if f.listsInBackground(s) {
		f.refreshInBackground(*s)
	} else {
		f.checkpointer = s.CheckpointerPID
		f.summary = f.summarize(segments, *s)
		f.pending = nil
	}

	s.OldestWAL = f.summary.oldest
	s.DeletedWAL = f.summary.missing
	s.Unarchived = f.summary.unarchived
	s.ArchiveWait = f.summary.archiveWait
}

// refreshInBackground takes over the result of a completed listing, and begins the next one when that is due.
func (f *walFiles) refreshInBackground(s postgresql.Sample) {
	select {
	case f.summary = <-f.pending:
		f.pending = nil
	default:
	}
	isDue := !f.isLarge() || time.Since(f.summary.at) >= listingInterval
	if f.pending != nil || !isDue {
		return
	}

	result := make(chan walSummary, 1)
	f.pending = result
	f.listings.Go(func() {
		if segments, err := f.list(s.SegmentSize); err != nil {
			result <- walSummary{at: time.Now(), err: err}
		} else {
			result <- f.summarize(segments, s)
		}
	})
	if f.isLarge() {
		return
	}

	select {
	case f.summary = <-result:
		f.pending = nil
	case <-time.After(listingTimeout):
	}
}

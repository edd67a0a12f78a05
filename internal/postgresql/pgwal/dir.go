// Package pgwal handles the WAL files of an instance. Package wal has their names and the positions in them.
//
// Start with Dir, which only reads:
//
//   - dir.go lists segments, history files and archive statuses.
//   - cache.go avoids listing them again while they are the same.
//   - records.go parses and validates records. With it, end.go finds the end of the WAL, fingerprint.go the bytes that
//     identify a history, check.go the defects of a segment from the archive, and missing.go a deleted segment.
//
// The rest of the package writes:
//
//   - Fetcher (fetch.go) fetches WAL from the archive, and Offers (offer.go) passes it to a standby's recovery.
//   - Backlog (backlog.go) keeps and archives the WAL that a resync would discard. With padding.go it gives a
//     segment that ends with a WAL switch the bytes that the archive may already have.
//   - RemoveIncompleteRecord (incompleterecord.go) erases a record that keeps a standby from following a new timeline.
//   - RemoveUnreachedSegments (unreached.go) removes a segment that ends before its timeline begins.
package pgwal

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/wal"
)

// Dir is the path of a directory with WAL files. Its methods only read.
type Dir string

// Of returns the pg_wal of a data directory.
func Of(dataDir string) Dir { return Dir(filepath.Join(dataDir, "pg_wal")) }

// Path returns the path of a file in the directory.
func (d Dir) Path(name string) string { return filepath.Join(string(d), name) }

// StatusDir returns the path of archive_status.
func (d Dir) StatusDir() string { return d.Path("archive_status") }

// StatusPath returns the path of the file in archive_status that marks the named WAL file with the status.
func (d Dir) StatusPath(name string, status wal.ArchiveStatus) string {
	return filepath.Join(d.StatusDir(), name+"."+string(status))
}

// Segments lists the segment files. size is their size in bytes, or 0 if the caller needs only the
// names.
func (d Dir) Segments(size uint64) (Segments, error) {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return Segments{}, err
	}
	segments := Segments{Size: size}
	for _, e := range entries {
		if e.Type().IsRegular() && wal.IsSegmentName(e.Name()) {
			segments.Names = append(segments.Names, e.Name())
		}
	}
	return segments, nil
}

// SegmentSize returns the size of the first intact segment among names, or 0 if there is none. An
// operator may have truncated segments to free space on a full disk.
func (d Dir) SegmentSize(names ...string) (uint64, error) {
	const minSize = 1 << 20
	for _, name := range names {
		info, err := os.Stat(d.Path(name))
		if err != nil {
			return 0, err
		}
		if size := uint64(info.Size()); size >= minSize && bits.OnesCount64(size) == 1 {
			return size, nil
		}
	}
	return 0, nil
}

// History reads the history file of a timeline. Timeline 1 has an empty history.
func (d Dir) History(timeline uint64) ([]wal.HistoryEntry, error) {
	if timeline <= 1 {
		return nil, nil
	}
	path := d.Path(wal.HistoryFileName(timeline))
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the history of timeline %d: %w", timeline, err)
	}
	entries, err := wal.ParseHistory(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return entries, nil
}

// TimelineAt returns the newest timeline that has a segment for position and began before it, or 0.
//
// No SQL function returns the timeline of a standby that isn't streaming, and pg_control is updated
// only at the next restartpoint. By pg_control alone, a standby that has passed a timeline switch
// would appear to have diverged.
func (d Dir) TimelineAt(segments Segments, position wal.LSN) (uint64, error) {
	if position == 0 {
		return 0, nil
	}
	for _, timeline := range segments.TimelinesAt(position - 1) {
		if timeline == 1 {
			return 1, nil
		}
		history, err := d.History(timeline)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the server doesn't know this timeline
		}
		if err != nil {
			return 0, err
		}
		if n := len(history); n > 0 && history[n-1].SwitchPoint < position {
			return timeline, nil
		}
	}
	return 0, nil
}

// ArchiveStatuses returns the archive status of each file that has one.
func (d Dir) ArchiveStatuses() (map[string]wal.ArchiveStatus, error) {
	entries, err := os.ReadDir(d.StatusDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	statuses := map[string]wal.ArchiveStatus{}
	for _, e := range entries { // .done sorts before .ready, and the archiver obeys the latter
		for _, status := range []wal.ArchiveStatus{wal.Done, wal.Ready} {
			if name, ok := strings.CutSuffix(e.Name(), "."+string(status)); ok {
				statuses[name] = status
			}
		}
	}
	return statuses, nil
}

// Entries returns the archivable files in the order of their names, including preallocated and recycled segments.
func (d Dir) Entries() ([]wal.Entry, error) {
	statuses, err := d.ArchiveStatuses()
	if err != nil {
		return nil, err
	}
	segments, err := d.Segments(0)
	if err != nil {
		return nil, err
	}
	size, err := d.SegmentSize(segments.Names...)
	if err != nil || size == 0 {
		return nil, err
	}

	files, err := os.ReadDir(string(d))
	var entries []wal.Entry
	for _, file := range files {
		if f, ok := wal.ParseFile(file.Name(), size); ok {
			entries = append(entries, wal.Entry{File: f, Status: statuses[f.Name]})
		}
	}
	return entries, err
}

// An ArchiveBacklog describes the files that the archiver has yet to archive.
type ArchiveBacklog struct {
	Files int
	Since time.Time // when the first of them became ready; zero if that is unknown
}

// Unarchived returns the backlog of the archiver.
func (d Dir) Unarchived() (backlog ArchiveBacklog, err error) {
	entries, err := os.ReadDir(d.StatusDir())
	if errors.Is(err, fs.ErrNotExist) {
		return backlog, nil
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), "."+string(wal.Ready)) {
			continue
		}
		if backlog.Files++; backlog.Files > 1 {
			continue
		}
		if info, err := e.Info(); err == nil { // otherwise the file has just been archived
			backlog.Since = info.ModTime()
		}
	}
	return backlog, err
}

// Hash returns the SHA-256 of a range of a file.
func (d Dir) Hash(name string, offset, length int64) ([]byte, error) {
	file, err := os.Open(d.Path(name))
	if err != nil {
		return nil, err
	}
	defer file.Close()

	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(file, offset, length)); err != nil {
		return nil, err
	}
	return hash.Sum(nil), nil
}

// Segments is a listing of segment files.
type Segments struct {
	Names []string
	Size  uint64 // of each, in bytes
}

// Oldest returns the name of the first of the consecutive segments that lead up to a position, or "" if there is none.
// A segment before a gap, which remains only because it is not archived yet, doesn't count: a standby that streams from
// there would stop at the gap.
func (s Segments) Oldest(position wal.LSN) string {
	names := make(map[string]string, len(s.Names)) // of the earliest timeline at each position
	for _, name := range slices.Backward(s.Names) {
		names[wal.WithoutTimeline(name)] = name
	}

	var oldest string
	for ; position > 0; position -= min(position, wal.LSN(s.Size)) {
		name, exists := names[wal.WithoutTimeline(wal.SegmentName(1, position-1, s.Size))]
		if !exists {
			break
		}
		oldest = name
	}
	return oldest
}

// NewestTimeline returns the highest timeline of any segment.
func (s Segments) NewestTimeline() uint64 {
	var newest uint64
	for _, name := range s.Names {
		if timeline, err := timelineOf(name); err == nil {
			newest = max(newest, timeline)
		}
	}
	return newest
}

// TimelinesAt returns the timelines that have a segment for the byte at position, newest first.
func (s Segments) TimelinesAt(position wal.LSN) []uint64 {
	want := wal.WithoutTimeline(wal.SegmentName(1, position, s.Size))
	var timelines []uint64
	for _, name := range s.Names {
		if timeline, err := timelineOf(name); err == nil && wal.WithoutTimeline(name) == want {
			timelines = append(timelines, timeline)
		}
	}
	slices.Sort(timelines)
	slices.Reverse(timelines)
	return timelines
}

func timelineOf(segment string) (uint64, error) { return strconv.ParseUint(segment[:8], 16, 32) }

// LastWrittenSegment returns the start and the size in bytes of the WAL segment that was modified last, or zeros if
// there is none. That shows how far a recovery has fetched WAL, even before the instance accepts connections.
func (d Dir) LastWrittenSegment() (start wal.LSN, size uint64, err error) {
	segments, err := d.Segments(0)
	if err != nil {
		return 0, 0, err
	}

	var last os.FileInfo
	for _, name := range slices.Backward(segments.Names) {
		info, err := os.Stat(d.Path(name))
		if err != nil {
			continue // the segment has just been recycled
		}
		if last == nil || info.ModTime().After(last.ModTime()) {
			last = info
		}
	}
	if last == nil {
		return 0, 0, nil
	}
	size, err = d.SegmentSize(last.Name())
	if err != nil || size == 0 {
		return 0, 0, fileutil.IgnoreNotExist(err)
	}
	_, start, err = wal.ParseSegmentName(last.Name(), size)
	return start, size, err
}

// LaterHistory returns the newest timeline after the given one that has a history file, and its history, or 0 and nil.
// Like PostgreSQL, it stops at the first timeline that has none (findNewestTimeLine in timeline.c).
func (d Dir) LaterHistory(after uint64) (timeline uint64, history []wal.HistoryEntry) {
	for next := max(after, 1) + 1; ; next++ {
		entries, err := d.History(next)
		if err != nil {
			return timeline, history
		}
		timeline, history = next, entries
	}
}

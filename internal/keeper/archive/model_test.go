package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// The simulation's segments are small, so that the free disk space never limits a spool.
const (
	segmentSize = 1024
	keepSize    = 4 * segmentSize
	firstLSN    = segmentSize
)

func segmentStart(lsn wal.LSN) wal.LSN { return lsn / segmentSize * segmentSize }

func parseFile(name string) wal.File {
	f, _ := wal.ParseFile(name, segmentSize)
	return f
}

// timeline is the result of one promotion. Several may have the same number (doc/protocol.md K7).
type timeline struct {
	number  uint64
	creator string // a DB; it is also the content of the timeline's complete files
	parent  *timeline
	fork    wal.LSN // where it left parent
}

func (t *timeline) segment(lsn wal.LSN) string { return wal.SegmentName(t.number, lsn, segmentSize) }

// childOf returns the timeline of t's history that follows ancestor, or nil.
func (t *timeline) childOf(ancestor *timeline) *timeline {
	for t != nil && t.parent != ancestor {
		t = t.parent
	}
	return t
}

func (t *timeline) history() []wal.HistoryEntry {
	if t.parent == nil {
		return nil
	}
	return append(t.parent.history(), wal.HistoryEntry{Timeline: t.parent.number, SwitchPoint: t.fork})
}

// files returns the content, by name, of the complete files that a recovery up to end needs.
func (t *timeline) files(end wal.LSN) map[string]string {
	files := map[string]string{}
	if t.parent != nil {
		files = t.parent.files(t.fork)
		files[wal.HistoryFileName(t.number)] = t.creator
	}
	for lsn := segmentStart(t.fork); lsn+segmentSize <= end; lsn += segmentSize {
		files[t.segment(lsn)] = t.creator
	}
	return files
}

// incomplete is the content of a segment that isn't filled.
const incomplete = "incomplete"

type walFile struct {
	wal.Entry
	content string
}

// instance models the pg_wal of a PostgreSQL instance with archive_mode=on.
type instance struct {
	running, primary bool
	timeline         *timeline // nil: there is no data
	position, redo   wal.LSN
	oldest           wal.LSN // it can stream from here on
	files            map[string]walFile
	// had has the name and the content of each file that was ever on this disk.
	had map[[2]string]bool
}

func (i *instance) put(name, content string, status wal.ArchiveStatus) {
	i.files[name] = walFile{wal.Entry{File: parseFile(name), Status: status}, content}
	i.had[[2]string{name, content}] = true
}

func (i *instance) setStatus(name string, status wal.ArchiveStatus) {
	if f, ok := i.files[name]; ok {
		i.put(name, f.content, status)
	}
}

// extend writes or receives WAL up to end.
func (i *instance) extend(end wal.LSN) {
	status := wal.Done
	if i.primary {
		status = wal.Ready
	}
	for lsn := segmentStart(i.position); lsn < end; lsn += segmentSize {
		if lsn+segmentSize <= end {
			i.put(i.timeline.segment(lsn), i.timeline.creator, status)
		} else {
			i.put(i.timeline.segment(lsn), incomplete, "")
		}
	}
	i.position = end
}

// canFollow reports whether the WAL here is part of source's history, and source still has what follows.
func (i *instance) canFollow(source *instance) bool {
	if i.timeline == nil || i.position < source.oldest {
		return false
	}
	child := source.timeline.childOf(i.timeline)
	return i.timeline == source.timeline || (child != nil && i.position <= child.fork)
}

// stream receives source's WAL up to end.
func (i *instance) stream(source *instance, end wal.LSN) {
	for i.timeline != source.timeline {
		next := source.timeline.childOf(i.timeline)
		i.extend(min(end, next.fork))
		if i.position < next.fork {
			return
		}
		i.setStatus(i.timeline.segment(i.position), wal.Done) // although it is incomplete
		i.put(wal.HistoryFileName(next.number), next.creator, wal.Done)
		i.timeline = next
	}
	i.extend(min(end, source.position))
}

func (i *instance) promote(db string) {
	last := i.timeline.segment(i.position)
	if _, ok := i.files[last]; ok {
		delete(i.files, last)
		i.put(last+".partial", db, wal.Ready)
	}
	i.primary = true
	i.timeline = &timeline{number: i.timeline.number + 1, creator: db, parent: i.timeline, fork: i.position}
	i.put(wal.HistoryFileName(i.timeline.number), db, wal.Ready)
	i.extend(i.position + 1)
}

// checkpoint recycles old segments, and returns how many. Only a primary waits for its archiver.
func (i *instance) checkpoint() (recycled int) {
	i.redo = i.position
	for name, f := range i.files {
		awaitsArchiver := i.primary && f.Status == wal.Ready
		if f.Kind != wal.TimelineHistory && f.End+keepSize <= i.position && !awaitsArchiver {
			delete(i.files, name)
			i.oldest = max(i.oldest, f.End)
			recycled++
		}
	}
	return recycled
}

// shutDown stops a primary, which completes its segment and writes a checkpoint into the next one.
func (i *instance) shutDown() {
	i.extend(segmentStart(i.position) + segmentSize + 1)
	i.redo = i.position
	i.running = false
}

// resync replaces pg_wal. pg_rewind copies all of source's, with the statuses; a base backup only what it needs.
func (i *instance) resync(source *instance, rewind bool) {
	i.files = map[string]walFile{}
	i.timeline = source.timeline
	i.position = source.position
	i.redo = source.position
	i.oldest = source.oldest
	if !rewind {
		i.oldest = segmentStart(source.position)
	}
	for name, f := range source.files {
		if rewind {
			i.put(name, f.content, f.Status)
		} else if f.Kind == wal.TimelineHistory || name == i.timeline.segment(i.position) {
			i.put(name, f.content, "")
		}
	}
}

// nextReady returns the file that the archiver takes next.
func (i *instance) nextReady() (next walFile, ok bool) {
	for _, name := range slices.Sorted(maps.Keys(i.files)) {
		f := i.files[name]
		historyFirst := f.End == 0 && next.End != 0
		if f.Status == wal.Ready && (!ok || historyFirst) {
			next = f
			ok = true
		}
	}
	return next, ok
}

// The methods below implement WALFiles.

func (m *member) List() (postgresql.WALListing, error) {
	l := postgresql.WALListing{Standby: !m.primary, Redo: m.redo}
	l.SegmentSize = segmentSize
	l.Newest = wal.Branch{Timeline: m.timeline.number, History: m.timeline.history()}
	for _, name := range slices.Sorted(maps.Keys(m.files)) {
		e := m.files[name].Entry
		if m.sim.bug == readyCountsAsArchived && e.Status == wal.Ready {
			e.Status = wal.Done
		}
		l.Entries = append(l.Entries, e)
	}
	if m.sim.bug == resyncCountsAsBackup {
		l.Backup = parseFile(m.timeline.segment(m.position) + ".00000028.backup")
	}
	return l, nil
}

var errInjected = errors.New("injected fault")

func (m *member) Copy(f wal.File, path string) error {
	if m.diskFull {
		m.sim.reached[spoolingFailed]++
		return errInjected
	}
	file, ok := m.files[f.Name]
	if !ok {
		return fs.ErrNotExist
	}
	return os.WriteFile(path, []byte(file.content), 0o600)
}

func (m *member) Move(f wal.File, path string) error {
	if err := m.Copy(f, path); err != nil {
		return err
	}
	m.sim.reached[backlogMoved]++
	delete(m.files, f.Name)
	return nil
}

func (m *member) MarkDone(name string) error {
	m.setStatus(name, wal.Done)
	return nil
}

func (m *member) Resubmit(context.Context, string) error {
	return fmt.Errorf("archive_library: %w", errors.ErrUnsupported)
}

// RunCommand may be slow: then the simulation goes on before it returns.
func (m *member) RunCommand(ctx context.Context, _, path string) error {
	s := m.sim
	name := filepath.Base(path)
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if s.routed == nil {
		s.violate(archivedDuringChange, "%s archives %s", m.uid, name)
	}
	s.checkSurvives(name, string(content))
	if slices.ContainsFunc(s.members, func(other *member) bool { return other.archiving == name }) {
		s.violate(archivedConcurrently, "%s archives %s", m.uid, name)
	}

	m.archiving = name
	master := s.routed
	for s.chance(60) {
		s.step()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m.archiving = ""
	if s.routed != master {
		s.reached[changeDuringCommand]++
	}

	if !s.addToArchive(name, string(content)) {
		return errInjected
	}
	s.reached[spooledFileArchived]++
	if s.chance(5) {
		s.reached[crashBeforeRecording]++
		m.restartKeeper()
	}
	return ctx.Err()
}

// Package policy decides which WAL files a keeper spools and which of them it archives (doc/protocol.md K18).
// It is pure.
//
// Start with Ledger, the cluster's record of what is archived. collect.go decides what enters the spool, and
// drain.go what leaves it.
package policy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"stolon/internal/postgresql/wal"
)

// keptTimelines bounds the size of the ledger: it forgets older timelines and their masters.
const keptTimelines = 100

// Ledger records which WAL files are known to be in the archive. Its JSON is in the store. It may lag behind the
// archive, but is never ahead of it. Methods don't modify their receiver.
type Ledger struct {
	ClusterUID string `json:"clusterUID"`
	// Since is where archiving began. It is zero while no master archives and keeps the ledger.
	Since Point `json:"since,omitzero"`
	// Backup is where the last known base backup began. Its restore needs nothing before.
	Backup    Point    `json:"backup,omitzero"`
	Segments  []Range  `json:"segments,omitempty"`  // sorted; ranges of a timeline don't touch
	Histories []uint64 `json:"histories,omitempty"` // timelines whose history file is archived; sorted
	// Masters are the DBs that were masters and had clients routed to them, oldest first.
	Masters []string `json:"masters,omitempty"`
	// Claims has the name of the file that a keeper is archiving, by keeper UID.
	Claims map[string]string `json:"claims,omitempty"`
}

// Point is the beginning of a segment.
type Point struct {
	Timeline uint64  `json:"timeline"`
	LSN      wal.LSN `json:"lsn"`
}

func (p Point) before(q Point) bool {
	return p.Timeline < q.Timeline || (p.Timeline == q.Timeline && p.LSN < q.LSN)
}

// Range is the consecutive segments of a timeline from From up to, but not including, To.
type Range struct {
	Timeline uint64  `json:"timeline"`
	From     wal.LSN `json:"from"`
	To       wal.LSN `json:"to"`
}

// Equal reports whether two ledgers have the same content.
func (l Ledger) Equal(other Ledger) bool {
	// The JSON form doesn't distinguish nil from empty, and can't fail for these types.
	a, _ := json.Marshal(l)
	b, _ := json.Marshal(other)
	return bytes.Equal(a, b)
}

// Active reports whether the master archives and keeps the ledger.
func (l Ledger) Active() bool { return l.Since != Point{} }

// Has reports whether f is known to be archived. Partial segments and backup history files, which no recovery
// needs, aren't recorded.
func (l Ledger) Has(f wal.File) bool {
	if f.Kind == wal.TimelineHistory {
		return slices.Contains(l.Histories, f.Timeline)
	}
	return f.Kind == wal.Segment && slices.ContainsFunc(l.Segments, func(r Range) bool {
		return r.Timeline == f.Timeline && r.From <= f.Start && f.End <= r.To
	})
}

// expects reports whether f is a recorded kind of file, and was written since archiving began.
func (l Ledger) expects(f wal.File) bool {
	if !l.Active() {
		return false
	}
	if f.Kind == wal.TimelineHistory {
		return f.Timeline > l.Since.Timeline
	}
	return f.Kind == wal.Segment && !Point{f.Timeline, f.Start}.before(l.Since)
}

// With returns the ledger with f recorded as archived.
func (l Ledger) With(f wal.File) Ledger {
	switch {
	case l.Has(f):
	case f.Kind == wal.Segment:
		return l.withRange(Range{f.Timeline, f.Start, f.End})
	case f.Kind == wal.TimelineHistory:
		l.Histories = slices.Concat(l.Histories, []uint64{f.Timeline})
		slices.Sort(l.Histories)
	}
	return l
}

func (l Ledger) withRange(added Range) Ledger {
	ranges := slices.Concat(l.Segments, []Range{added})
	slices.SortFunc(ranges, func(a, b Range) int {
		return cmp.Or(cmp.Compare(a.Timeline, b.Timeline), cmp.Compare(a.From, b.From))
	})

	l.Segments = nil
	for _, r := range ranges {
		last := len(l.Segments) - 1
		if last >= 0 && l.Segments[last].Timeline == r.Timeline && r.From <= l.Segments[last].To {
			l.Segments[last].To = max(l.Segments[last].To, r.To)
		} else {
			l.Segments = append(l.Segments, r)
		}
	}
	return l
}

// WithClaim returns the ledger in which the keeper is archiving the named file, or none for "".
func (l Ledger) WithClaim(keeper, name string) Ledger {
	claims := map[string]string{}
	maps.Copy(claims, l.Claims)
	claims[keeper] = name
	if name == "" {
		delete(claims, keeper)
	}
	l.Claims = claims
	return l
}

// Primary describes the master to which clients are routed, while its archive_mode is not off.
type Primary struct {
	DB       string
	Position wal.LSN
	WAL      wal.Directory // its timeline is WAL.Newest
	Spool    []Spooled     // of its keeper
	Backup   wal.File      // the history file of a base backup; zero for none
}

// WithPrimary returns the ledger with the progress of the master's own archiver, and activates it.
func (l Ledger) WithPrimary(p Primary) Ledger {
	timeline := p.WAL.Newest.Timeline
	size := wal.LSN(p.WAL.SegmentSize)

	// The archiver goes through the segments in order, so it has done those that were recycled, too.
	next := p.Position / size * size
	for _, e := range p.WAL.Entries {
		if e.Timeline == timeline && e.Kind == wal.Segment && e.Status == wal.Ready {
			next = min(next, e.Start)
		}
	}
	// Files of this timeline are spooled if the instance was about to become a standby, but didn't.
	spooled := map[string]bool{}
	for _, s := range p.Spool {
		if s.Timeline == timeline && s.Source == p.DB && s.Status != wal.Done {
			spooled[s.Name] = true
			if s.Kind == wal.Segment {
				next = min(next, s.Start)
			}
		}
	}

	archived := Range{Timeline: timeline}
	if history := p.WAL.Newest.History; len(history) > 0 {
		archived.From = history[len(history)-1].SwitchPoint / size * size
	}
	for _, e := range p.WAL.Entries {
		switch {
		case e.Timeline != timeline || e.Status != wal.Done || spooled[e.Name]:
		case e.Kind == wal.TimelineHistory:
			l = l.With(e.File)
		case e.Kind == wal.Segment && e.End <= next:
			archived.To = e.End
		}
	}
	if archived.To > archived.From {
		l = l.withRange(archived)
	}
	for _, history := range p.WAL.Skipped {
		l = l.With(history)
	}

	if !l.Active() {
		l.Since = Point{timeline, next}
	}
	if backup := (Point{p.Backup.Timeline, p.Backup.Start}); backup.Timeline == timeline && l.Backup.before(backup) {
		l.Backup = backup
	}
	if !slices.Contains(l.Masters, p.DB) {
		l.Masters = slices.Concat(l.Masters[max(0, len(l.Masters)-keptTimelines):], []string{p.DB})
	}
	if timeline > l.Since.Timeline+keptTimelines {
		return l.from(timeline - keptTimelines)
	}
	return l
}

// from returns the ledger without the timelines before oldest.
func (l Ledger) from(oldest uint64) Ledger {
	l.Since = Point{Timeline: oldest}
	l.Segments = slices.DeleteFunc(slices.Clone(l.Segments), func(r Range) bool { return r.Timeline < oldest })
	l.Histories = slices.DeleteFunc(slices.Clone(l.Histories), func(t uint64) bool { return t < oldest })
	return l
}

// Missing returns how many files of the timelines before the master's a restore of the last base backup needs
// that are not known to be archived, and the name of one of the oldest. master must have its whole history.
func (l Ledger) Missing(master wal.Branch, segmentSize uint64) (count int, first string) {
	if !l.Active() {
		return 0, ""
	}
	since := l.Since
	if since.before(l.Backup) {
		since = l.Backup
	}

	size := wal.LSN(segmentSize)
	add := func(timeline uint64, from, to wal.LSN) {
		if from < to {
			count += int((to - from) / size)
			first = cmp.Or(first, wal.SegmentName(timeline, from, segmentSize))
		}
	}
	var begin wal.LSN
	for _, h := range master.History {
		// The segment with the switch point belongs to the next timeline.
		end := h.SwitchPoint / size * size
		if h.Timeline == since.Timeline {
			begin = max(begin, since.LSN)
		}
		if h.Timeline >= since.Timeline {
			for _, r := range l.Segments {
				if r.Timeline == h.Timeline {
					add(h.Timeline, begin, min(r.From, end))
					begin = max(begin, r.To)
				}
			}
			add(h.Timeline, begin, end)
		}
		begin = end
	}

	// Recovery looks for the latest timeline by trying each number, also those of abandoned timelines.
	for timeline := since.Timeline + 1; timeline < master.Timeline; timeline++ {
		if !slices.Contains(l.Histories, timeline) {
			count++
			first = cmp.Or(first, wal.HistoryFileName(timeline))
		}
	}
	return count, first
}

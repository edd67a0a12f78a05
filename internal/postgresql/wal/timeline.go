package wal

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A HistoryEntry is a line of a timeline history file: an ancestor timeline and the position at which
// its successor branched off. Its JSON is that of stolon 0.17.
type HistoryEntry struct {
	TimelineID  uint64 `json:"timelineID,omitempty"`
	SwitchPoint LSN    `json:"switchPoint,omitempty"`
	Reason      string `json:"reason,omitempty"`
}

// HistoryFileName returns the name of a timeline's history file.
func HistoryFileName(timeline uint64) string {
	return fmt.Sprintf("%08X.history", uint32(timeline))
}

// ParseHistory parses a history file, which has one line per ancestor, oldest first (readTimeLineHistory in
// timeline.c).
func ParseHistory(text string) ([]HistoryEntry, error) {
	var out []HistoryEntry
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		number, rest := cutBlank(line)
		position, reason := cutBlank(rest)
		timeline, err := strconv.ParseUint(number, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("timeline history line %q: timeline %q is not a number", line, number)
		}
		switchPoint, err := ParseLSN(position)
		if err != nil {
			return nil, fmt.Errorf("timeline history line %q: %w", line, err)
		}
		if n := len(out); n > 0 && timeline <= out[n-1].TimelineID {
			return nil, fmt.Errorf("timeline history line %q: timeline after %d", line, out[n-1].TimelineID)
		}
		out = append(out, HistoryEntry{TimelineID: timeline, SwitchPoint: switchPoint, Reason: reason})
	}
	return out, nil
}

func cutBlank(s string) (word, rest string) {
	i := strings.IndexAny(s, " \t")
	if i < 0 {
		return s, ""
	}
	return s[:i], strings.TrimLeft(s[i:], " \t")
}

// A Branch is an instance's position together with its timeline history.
//
// The switch points of a history need not increase. PostgreSQL takes the recovery target as the parent of a new
// timeline, even if recovery has ended before that target's beginning (StartupXLOG in xlog.c). The last switch point is
// then the lowest, and the branch has no WAL of an earlier timeline beyond it. Left and TimelineAt allow for that.
type Branch struct {
	Timeline uint64
	Position LSN
	History  []HistoryEntry // at least the last entries, oldest first
}

// Diverged reports whether own has WAL that is not in the history of followed, judging by numbers
// alone. It can't detect that two instances have created the same timeline at the same position
// (protocol.md K7).
func Diverged(followed, own Branch) bool {
	if followed.Timeline < own.Timeline {
		return true
	}
	for _, e := range own.History {
		if left, known := followed.Left(e.TimelineID); known && left != own.End(e.TimelineID) {
			return true
		}
	}
	left, known := followed.Left(own.Timeline)
	return known && left < own.Position
}

// CommonEnd returns the position up to which two branches have the same WAL, or 0 if they are not known to share a
// timeline.
func CommonEnd(a, b Branch) LSN {
	end := min(a.Position, b.End(a.Timeline))
	for _, e := range a.History {
		end = max(end, min(a.End(e.TimelineID), b.End(e.TimelineID)))
	}
	return end
}

// TimelineAt returns the timeline on which the branch has the byte at a position. The history must be complete.
func (b Branch) TimelineAt(position LSN) uint64 {
	timeline := b.Timeline
	for _, e := range slices.Backward(b.History) {
		if position >= e.SwitchPoint {
			break
		}
		timeline = e.TimelineID
	}
	return timeline
}

// Parent returns the timeline that precedes one of the branch's, or 0 if the history has none.
func (b Branch) Parent(timeline uint64) (parent uint64) {
	for _, e := range b.History {
		if e.TimelineID < timeline {
			parent = e.TimelineID
		}
	}
	return parent
}

// End returns how much of a timeline the branch contains, or 0 if it is not known to contain any.
func (b Branch) End(timeline uint64) LSN {
	if timeline == b.Timeline {
		return b.Position
	}
	at, _ := b.Left(timeline)
	return at
}

// Left returns the position at which the branch left an older timeline, or 0 if it was never on that
// timeline. known is false for a timeline that precedes the first entry of the history.
func (b Branch) Left(timeline uint64) (at LSN, known bool) {
	if timeline >= b.Timeline {
		return 0, false
	}
	for i, e := range b.History {
		if e.TimelineID == timeline {
			at = e.SwitchPoint
			for _, later := range b.History[i+1:] {
				at = min(at, later.SwitchPoint)
			}
			return at, true
		}
		known = known || e.TimelineID < timeline
	}
	return 0, known
}

package cluster

import (
	"slices"
	"time"
)

// maxDecisionsSize limits the total size of the recordings, in bytes before their encoding.
const maxDecisionsSize = 24 << 10

// RecordedDecisions are the inputs of the latest decisions about the master, the oldest first.
type RecordedDecisions []RecordedDecision

// RecordedDecision is the input of one decision, from which it can be replayed.
type RecordedDecision struct {
	Time      time.Time `json:"time"`      // that of its HistoryEntry
	Recording []byte    `json:"recording"` // see package sentinel
}

// With returns the recordings followed by more, without the oldest ones that exceed the size limit.
func (r RecordedDecisions) With(more ...RecordedDecision) RecordedDecisions {
	all := append(append(RecordedDecisions{}, r...), more...)
	return newestWithin(all, maxDecisionsSize, func(d RecordedDecision) int { return len(d.Recording) })
}

// newestWithin returns the longest suffix of items whose total size is at most limit.
func newestWithin[S ~[]E, E any](items S, limit int, size func(E) int) S {
	total := 0
	for i, item := range slices.Backward(items) {
		if total += size(item); total > limit {
			return items[i+1:]
		}
	}
	return items
}

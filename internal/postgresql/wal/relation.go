package wal

// A Relation says where some WAL ends, relative to the branch of a source. The fork is the position at which the source
// left the timeline of that end.
type Relation int

// The relations.
const (
	// EndUnknown means that only a lower bound of the end is known, and that this is not Ahead.
	EndUnknown Relation = iota
	// Ahead means that the WAL ends on a later timeline than the source's, or beyond the source on its timeline. A
	// replaced master may have a higher position than its successor too, but on an earlier timeline, which is PastFork.
	Ahead
	// Behind means that the WAL ends on the source's present timeline, so that there is no fork.
	Behind
	BeforeFork
	AtFork
	// PastFork includes WAL on a timeline that the source was never on.
	PastFork
	// ForkUnknown means that the timeline precedes the known part of the source's history.
	ForkUnknown
)

// Relate compares the end of some WAL with the branch. The end is a lower bound unless exact is set. The result is
// meaningful only if the number of a timeline stands for the same WAL in both (protocol.md K7).
func (b Branch) Relate(timeline uint64, end LSN, exact bool) Relation {
	fork, known := b.Left(timeline)
	switch {
	case timeline > b.Timeline, timeline == b.Timeline && end > b.Position:
		return Ahead
	case !exact:
		return EndUnknown
	case timeline == b.Timeline:
		return Behind
	case !known:
		return ForkUnknown
	case end < fork:
		return BeforeFork
	case end == fork:
		return AtFork
	default:
		return PastFork
	}
}

// IsContained reports whether the source certainly has all of the WAL.
func (r Relation) IsContained() bool { return r == Behind || r == BeforeFork || r == AtFork }

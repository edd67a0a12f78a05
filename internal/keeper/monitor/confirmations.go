package monitor

import (
	"cmp"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// unconfirmedSince returns Followers.UnconfirmedSince for the observation o, which follows previous.
func unconfirmedSince(previous, o postgresql.Observation) mono.Time {
	switch {
	case o.Incarnation() != previous.Incarnation():
		return 0
	case !o.Queried:
		return previous.UnconfirmedSince
	case !o.Primary, o.Confirmed >= o.Position, previous.Queried && o.Confirmed > previous.Confirmed:
		return 0
	}
	return cmp.Or(previous.UnconfirmedSince, o.At)
}

// replayedAt returns Observation.ReplayedAt for the observation o, which follows previous.
func replayedAt(previous, o postgresql.Observation) mono.Time {
	isComparable := o.Queried && previous.Queried && o.Incarnation() == previous.Incarnation()
	if isComparable && o.TimelineID == previous.TimelineID && o.Replayed == previous.Replayed {
		return previous.ReplayedAt
	}
	return o.At
}

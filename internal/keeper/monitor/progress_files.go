package monitor

import (
	"stolon/internal/postgresql"
)

// replayIO returns the I/O of the startup process if it has a segment open, and otherwise 0. The counter also grows
// while that process merely polls for WAL.
func replayIO(dir postgresql.DataDirStatus) uint64 {
	if dir.RecoverySegment == "" {
		return 0
	}
	return dir.Activity.Startup.IO
}

// segmentTracker follows the replay of a server that accepts no connections. The position within a segment is unknown,
// so the tracker uses the I/O that the startup process does while that segment stays open.
type segmentTracker struct {
	previous postgresql.DataDirStatus // of the last call of advances
	highest  string                   // the highest segment that has been open
	io       uint64                   // the bytes of I/O of the current incarnation in that segment
	maxPages uint64                   // the most pages of I/O of any incarnation in that segment
}

// advances reports whether a replay has come further than all earlier ones.
func (s *segmentTracker) advances(dir postgresql.DataDirStatus) bool {
	previous := s.previous
	s.previous = dir
	staysOpen := dir.RecoverySegment == s.highest && previous.RecoverySegment == s.highest
	hasDoneIO := replayIO(previous) != 0 && replayIO(dir) > replayIO(previous)
	switch {
	case dir.RecoverySegment > s.highest:
		*s = segmentTracker{previous: dir, highest: dir.RecoverySegment}
		return true
	case dir.Incarnation() != previous.Incarnation():
		s.io = 0
	case staysOpen && hasDoneIO:
		s.io += replayIO(dir) - replayIO(previous)
	}

	pages := s.io / postgresql.PageSize
	further := pages > s.maxPages
	s.maxPages = max(s.maxPages, pages)
	return further
}

// scanTracker follows a server that scans its directories before the replay. The values of DataDirStatus.RecoveryScan
// have no order, so the tracker measures how far a scan has come by counting the values that it has shown.
type scanTracker struct {
	server           postgresql.Incarnation
	position         string
	positionsSeen    int // by that incarnation
	maxPositionsSeen int // by any incarnation
}

// advances reports whether a scan has come further than all earlier ones.
func (s *scanTracker) advances(dir postgresql.DataDirStatus) bool {
	if dir.Incarnation() != s.server {
		*s = scanTracker{server: dir.Incarnation(), maxPositionsSeen: s.maxPositionsSeen}
	}
	if dir.RecoveryScan == "" || dir.RecoveryScan == s.position {
		return false
	}

	s.position = dir.RecoveryScan
	s.positionsSeen++
	further := s.positionsSeen > s.maxPositionsSeen
	s.maxPositionsSeen = max(s.maxPositionsSeen, s.positionsSeen)
	return further
}

package monitor

import (
	"iter"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// walEndOf returns the end of the WAL according to a sample and to what was known before. The end is exact only for a
// standby that can't get further WAL, and that has replayed all the WAL that it has.
func walEndOf(s *postgresql.Sample, previous postgresql.WALEnd) postgresql.WALEnd {
	end := postgresql.WALEnd{Timeline: s.TimelineID, Position: s.Position, History: s.History, SegmentSize: s.SegmentSize}

	conninfo, isSet := s.FileParameters["primary_conninfo"]
	hasNoUpstream := isSet && conninfo == ""
	command := s.FileParameters[conf.RestoreCommand]
	readsNoArchive := command == "" || command == conf.FetchedWALCommand
	isIsolated := hasNoUpstream && readsNoArchive && !s.Primary && !s.ReceiverUp

	isUnchanged := previous.Timeline == end.Timeline && previous.Position == end.Position
	stillExact := previous.Exact && isUnchanged
	end.Exact = isIsolated && (s.AtEnd || stillExact)
	return end
}

// hasReplayedLocalWAL reports whether a sample proves that the instance has replayed the WAL that it had at its start.
// An estimated replay position doesn't prove that. A WAL receiver does, because PostgreSQL starts one only at the end
// of the local WAL.
func hasReplayedLocalWAL(s *postgresql.Sample) bool {
	if s.Recovering {
		return false
	}
	return !s.ReplayEstimated || s.ReceiverUp
}

// standbys yields the rows of a primary's WAL senders that hold one of stolon's slots, by DB UID.
func standbys(o postgresql.Observation) iter.Seq2[string, postgresql.ReplicationRow] {
	return func(yield func(string, postgresql.ReplicationRow) bool) {
		if !o.Primary {
			return
		}
		for _, row := range o.Standbys {
			if uid, ours := conf.DBUID(row.Slot); ours && !yield(uid, row) {
				return
			}
		}
	}
}

// followersIn returns what a single sample shows of the followers.
func followersIn(o postgresql.Observation) postgresql.Followers {
	const delayPrecision = 100 * time.Millisecond
	var switchPoint wal.LSN
	if n := len(o.History); n > 0 {
		switchPoint = o.History[n-1].SwitchPoint
	}

	f := postgresql.Followers{ReplayPositions: map[string]wal.LSN{}, Delays: map[string]cluster.Delay{}}
	for uid, row := range standbys(o) {
		if hasJoined(row, switchPoint) {
			f.Joined = append(f.Joined, uid)
		}
		if row.Replay != 0 {
			f.ReplayPositions[uid] = row.Replay
		}
		delay := cluster.Delay{Flush: row.FlushDelay.Round(delayPrecision), Replay: row.ReplayDelay.Round(delayPrecision)}
		if delay != (cluster.Delay{}) {
			f.Delays[uid] = delay
		}
	}
	slices.Sort(f.Joined)
	return f
}

// hasJoined reports whether a standby is on the primary's timeline, which began at switchPoint. Until then its
// positions may refer to other WAL, so it must not confirm commits (protocol.md K5).
func hasJoined(row postgresql.ReplicationRow, switchPoint wal.LSN) bool {
	// A standby that is still on an earlier timeline is sent nothing beyond the switch point.
	wasSentTimeline := row.Sent > switchPoint
	// A standby that has diverged reports positions that were never sent to it.
	hasDiverged := row.Flush > row.Sent
	// A standby that has skipped the beginning of this timeline flushes what it is sent, but can't replay it.
	hasReplayedAll := row.Replay == row.Sent

	return wasSentTimeline && !hasDiverged && hasReplayedAll
}

// connectionLost returns a channel that is closed when a standby loses its upstream, or a primary one
// of its standbys. It is nil if there is no such connection.
func connectionLost(o postgresql.Observation) <-chan struct{} {
	switch {
	case o.Primary:
		return o.SenderExited
	case o.IsStandby() && o.ReceiverUp:
		return o.ReceiverExited
	}
	return nil
}

// differ reports whether the keeper should decide and publish again because two observations differ. It
// ignores the WAL positions, which change all the time.
func differ(a, b postgresql.Observation) bool {
	return !sameServer(a, b) || !sameRole(a, b) || !sameNeeds(a, b) || !sameFollowers(a.Followers, b.Followers)
}

func sameServer(a, b postgresql.Observation) bool {
	return a.Incarnation() == b.Incarnation() &&
		a.Running == b.Running &&
		a.Queried == b.Queried &&
		a.DeletedWAL == b.DeletedWAL &&
		a.SampleLogin == b.SampleLogin
}

func sameRole(a, b postgresql.Observation) bool {
	return a.Primary == b.Primary && a.TimelineID == b.TimelineID && a.ReceiverUp == b.ReceiverUp
}

// sameNeeds compares the conditions for which the keeper may have to restart the instance.
func sameNeeds(a, b postgresql.Observation) bool {
	// The WAL of a streaming standby often ends at a segment boundary for a moment, and that needs no action.
	if !b.ReceiverUp && a.EndBoundary != b.EndBoundary {
		return false
	}
	return a.LoginsBlocked == b.LoginsBlocked &&
		a.PendingRestart == b.PendingRestart &&
		a.LimitsTooLow == b.LimitsTooLow &&
		a.ReceivesLaterTimeline == b.ReceivesLaterTimeline &&
		a.ReplayStuck == b.ReplayStuck
}

func sameFollowers(a, b postgresql.Followers) bool {
	return slices.Equal(a.Joined, b.Joined) &&
		slices.Equal(a.InSync, b.InSync) &&
		slices.Equal(a.NoSender, b.NoSender) &&
		len(a.Impostors) == len(b.Impostors)
}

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

// walEndOf returns the end of the WAL according to a sample and to what was known before.
func walEndOf(s *postgresql.Sample, previous postgresql.WALEnd) postgresql.WALEnd {
	end := postgresql.WALEnd{Timeline: s.TimelineID, Position: s.Position, History: s.History, SegmentSize: s.SegmentSize}

	conninfo, isSet := s.FileParameters["primary_conninfo"]
	command := s.FileParameters[conf.RestoreCommand]
	hasNoSource := isSet && conninfo == "" && (command == "" || command == conf.FetchedWALCommand)
	isIsolated := hasNoSource && !s.Primary && !s.ReceiverUp
	stillExact := previous.Exact && previous.Timeline == end.Timeline && previous.Position == end.Position
	end.Exact = isIsolated && (s.AtEnd || stillExact)
	return end
}

// standbys yields the rows of a primary's WAL senders that hold one of stolon's slots, by DB UID.
func standbys(r postgresql.Observation) iter.Seq2[string, postgresql.ReplicationRow] {
	return func(yield func(string, postgresql.ReplicationRow) bool) {
		if !r.Primary {
			return
		}
		for _, row := range r.Standbys {
			if uid, ours := conf.DBUID(row.Slot); ours && !yield(uid, row) {
				return
			}
		}
	}
}

// followersIn returns what a single sample shows of the followers.
func followersIn(r postgresql.Observation) postgresql.Followers {
	const delayPrecision = 100 * time.Millisecond
	var switchPoint wal.LSN
	if n := len(r.History); n > 0 {
		switchPoint = r.History[n-1].SwitchPoint
	}

	f := postgresql.Followers{ReplayPositions: map[string]wal.LSN{}, Delays: map[string]cluster.Delay{}}
	for uid, row := range standbys(r) {
		// A standby on an earlier timeline is sent nothing beyond the switch point, and a standby that has diverged
		// reports positions that were never sent to it. A standby that has skipped the beginning of this timeline
		// flushes what it is sent, but can't replay it (protocol.md K5).
		if row.Sent > switchPoint && row.Flush <= row.Sent && row.Replay == row.Sent {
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

// connectionLost returns a channel that is closed when a standby loses its upstream, or a primary one
// of its standbys. It is nil if there is no such connection.
func connectionLost(r postgresql.Observation) <-chan struct{} {
	switch {
	case r.Primary:
		return r.SenderExited
	case r.IsStandby() && r.ReceiverUp:
		return r.ReceiverExited
	}
	return nil
}

// differ reports whether two observations differ in anything but WAL positions.
func differ(a, b postgresql.Observation) bool {
	sameProcess := a.Incarnation() == b.Incarnation() && a.Running == b.Running &&
		a.Queried == b.Queried && a.SampleLogin == b.SampleLogin
	sameRole := a.Primary == b.Primary && a.TimelineID == b.TimelineID && a.ReceiverUp == b.ReceiverUp
	sameNeeds := a.LoginsBlocked == b.LoginsBlocked && a.PendingRestart == b.PendingRestart &&
		a.LimitsTooLow == b.LimitsTooLow && a.ReceivesLaterTimeline == b.ReceivesLaterTimeline &&
		a.ReplayStuck == b.ReplayStuck
	if !b.ReceiverUp { // a streaming standby passes many boundaries, which are no change
		sameNeeds = sameNeeds && a.EndBoundary == b.EndBoundary
	}
	sameFollowers := slices.Equal(a.Joined, b.Joined) && slices.Equal(a.InSync, b.InSync) &&
		slices.Equal(a.NoSender, b.NoSender) && len(a.Impostors) == len(b.Impostors)
	return !sameProcess || !sameRole || !sameNeeds || !sameFollowers
}

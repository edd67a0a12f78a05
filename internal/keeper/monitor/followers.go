package monitor

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// followerTracker remembers which followers have connected to the running server. noSender resets it for each new
// server, and so must be called first for each observation.
type followerTracker struct {
	server postgresql.Incarnation
	since  mono.Time // when that server was first seen

	connected []string // DB UIDs of the followers that have streamed from that server
	reported  []string // DB UIDs of the followers that have reported a flush position through their present slot
	senders   []int    // process IDs of the WAL senders whose standbys have joined
}

// joined returns Followers.Joined. A standby has joined once a sample shows that it has replayed all that it was sent.
// Under load few samples show that, so the standby stays joined for as long as it has the same WAL sender.
func (f *followerTracker) joined(o postgresql.Observation) (uids []string) {
	if !o.Queried {
		return nil
	}

	var senders []int
	for uid, row := range standbys(o) {
		if slices.Contains(o.Joined, uid) || slices.Contains(f.senders, row.PID) {
			uids = append(uids, uid)
			senders = append(senders, row.PID)
		}
	}
	f.senders = senders
	slices.Sort(uids)
	return uids
}

// noSender returns the followers of db that have no WAL sender. After a start of the instance the followers need some
// time to connect, so one that has not connected yet is listed only after gracePeriod.
func (f *followerTracker) noSender(o postgresql.Observation, db *cluster.DB, gracePeriod time.Duration) []string {
	if f.server != o.Incarnation() {
		*f = followerTracker{server: o.Incarnation(), since: o.At}
	}
	if !o.Primary || db == nil {
		return nil
	}

	isInGracePeriod := o.At.Sub(f.since) <= gracePeriod
	var connected, noSender []string
	for _, uid := range db.Spec.Followers {
		streams := slices.ContainsFunc(o.Standbys, func(row postgresql.ReplicationRow) bool {
			return row.Slot == conf.SlotName(uid) && isSending(row)
		})
		hasConnected := streams || slices.Contains(f.connected, uid)
		if hasConnected {
			connected = append(connected, uid)
		}

		isExpected := hasConnected || !isInGracePeriod
		if isExpected && !streams {
			noSender = append(noSender, uid)
		}
	}
	f.connected = connected
	return noSender
}

// flushed returns Followers.FlushPositions. It takes them from the slots, so that it includes the standbys that have
// disconnected. But a new slot begins at the primary's last checkpoint, which its standby may never have reached
// (ReplicationSlotReserveWal in slot.c). So a slot counts only after its standby has reported a position.
func (f *followerTracker) flushed(s *postgresql.Sample) map[string]wal.LSN {
	positions := map[string]wal.LSN{}
	if !s.Primary {
		return positions
	}

	for _, row := range s.Standbys {
		uid, ours := conf.DBUID(row.Slot)
		hasReported := ours && row.Flush != 0
		if hasReported && !slices.Contains(f.reported, uid) {
			f.reported = append(f.reported, uid)
		}
	}
	for slot, position := range s.SlotPositions {
		if uid, ours := conf.DBUID(slot); ours && slices.Contains(f.reported, uid) {
			positions[uid] = position
		}
	}
	return positions
}

// forgetSlot makes a slot of this name count as new.
func (f *followerTracker) forgetSlot(name string) {
	f.reported = slices.DeleteFunc(f.reported, func(uid string) bool { return conf.SlotName(uid) == name })
}

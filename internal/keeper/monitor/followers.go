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

// followerTracker remembers which followers have connected to the running server.
type followerTracker struct {
	server postgresql.Incarnation
	since  mono.Time // when that server was first seen

	connected []string // followers that have streamed from that server
	reported  []string // followers that have reported a flush position
	senders   []int    // process IDs of the WAL senders whose standbys have joined
}

// joined returns the standbys of r.Joined, and those that have joined earlier through the same WAL sender. Under load
// few samples show that a standby has replayed all that it was sent.
func (f *followerTracker) joined(r postgresql.Observation) (uids []string) {
	if !r.Queried {
		return nil
	}

	var senders []int
	for uid, row := range standbys(r) {
		if slices.Contains(r.Joined, uid) || slices.Contains(f.senders, row.PID) {
			uids = append(uids, uid)
			senders = append(senders, row.PID)
		}
	}
	f.senders = senders
	slices.Sort(uids)
	return uids
}

// noSender returns the followers of db that have no WAL sender. Followers that have not connected since the
// instance was started are listed only after gracePeriod.
func (f *followerTracker) noSender(r postgresql.Observation, db *cluster.DB, gracePeriod time.Duration) []string {
	if f.server != r.Incarnation() {
		*f = followerTracker{server: r.Incarnation(), since: r.At}
	}
	if !r.Primary || db == nil {
		return nil
	}

	var connected, missing []string
	for _, uid := range db.Spec.Followers {
		streams := slices.ContainsFunc(r.Standbys, func(row postgresql.ReplicationRow) bool {
			return row.Slot == conf.SlotName(uid) && isSending(row)
		})
		hasConnected := streams || slices.Contains(f.connected, uid)
		if hasConnected {
			connected = append(connected, uid)
		}
		if !streams && (hasConnected || r.At.Sub(f.since) > gracePeriod) {
			missing = append(missing, uid)
		}
	}
	f.connected = connected
	return missing
}

// flushed returns the flush positions of the standbys, including those that have disconnected. A new
// slot begins at the primary's last checkpoint, which its standby may never have reached, so a slot
// counts only after its standby has reported a position (ReplicationSlotReserveWal in slot.c).
func (f *followerTracker) flushed(s *postgresql.Sample) map[string]wal.LSN {
	positions := map[string]wal.LSN{}
	if !s.Primary {
		return positions
	}

	for _, row := range s.Standbys {
		if uid, ours := conf.DBUID(row.Slot); ours && row.Flush != 0 && !slices.Contains(f.reported, uid) {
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

package monitor

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// catchUpPollInterval is the sampling interval of a synchronous primary that commits alone while a standby is
// connected. Three intervals are just below cluster.MaxJoinDelay, so a standby is allowed nearly all of that time.
const catchUpPollInterval = 300 * time.Millisecond

// catchUpTracker determines the standbys for which commits would wait longer than cluster.MaxJoinDelay.
//
// The lag in bytes doesn't show that: under a steady load it may never be small, and on a slow network even a small one
// takes long. So the tracker remembers the primary's positions for that time. A standby has caught up if it has
// confirmed the oldest of them. A burst of WAL may have followed that position, so the standby must also have advanced
// meanwhile by as much as it still lacks.
type catchUpTracker struct {
	recent []timedPosition // the oldest first
}

// timedPosition has the positions in a sample of the primary, and when that sample began.
type timedPosition struct {
	at        mono.Time
	position  wal.LSN
	confirmed map[string]wal.LSN // by the standby's DB UID
}

// observe returns Followers.Behind. db is the primary's DB, and may be nil.
func (t *catchUpTracker) observe(o postgresql.Observation, db *cluster.DB) (behind []string) {
	if !o.Primary || db == nil || !db.Spec.SynchronousReplication {
		t.recent = nil
		return nil
	}

	confirmed := map[string]wal.LSN{}
	for uid, row := range standbys(o) {
		confirmed[uid] = awaitedPosition(&o.Sample)(row)
	}
	t.recent = slices.DeleteFunc(t.recent, func(p timedPosition) bool { return o.At.Sub(p.at) > cluster.MaxJoinDelay })
	t.recent = append(t.recent, timedPosition{at: o.Began, position: o.Position, confirmed: confirmed})

	for _, uid := range db.Spec.Followers {
		lag := wal.Lag(confirmed[uid], o.Position)
		if confirmed[uid] < t.recent[0].position || lag > max(t.advanceOf(uid, confirmed[uid]), cluster.MaxJoinLag) {
			behind = append(behind, uid)
		}
	}
	return behind
}

// advanceOf returns how many bytes the standby has confirmed since the first recent sample that shows it.
func (t *catchUpTracker) advanceOf(uid string, confirmed wal.LSN) uint64 {
	for _, p := range t.recent {
		if p.confirmed[uid] != 0 {
			return wal.Lag(p.confirmed[uid], confirmed)
		}
	}
	return 0
}

// awaitsCatchUp reports whether a synchronous primary commits alone, and has a standby that could be listed.
func awaitsCatchUp(db *cluster.DB, o postgresql.Observation) bool {
	if !o.Primary || db == nil || !db.Spec.SynchronousReplication || o.SyncNames != "" {
		return false
	}
	return len(o.NoSender) < len(db.Spec.Followers)
}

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
// confirmed the oldest of them.
type catchUpTracker struct {
	recent []timedPosition // the oldest first
}

// timedPosition is the position in a sample of the primary, and when that sample began.
type timedPosition struct {
	at       mono.Time
	position wal.LSN
}

// observe returns Followers.Behind. db is the primary's DB, and may be nil.
func (t *catchUpTracker) observe(o postgresql.Observation, db *cluster.DB) (behind []string) {
	if !o.Primary || db == nil || !db.Spec.SynchronousReplication {
		t.recent = nil
		return nil
	}

	t.recent = slices.DeleteFunc(t.recent, func(p timedPosition) bool { return o.At.Sub(p.at) > cluster.MaxJoinDelay })
	t.recent = append(t.recent, timedPosition{at: o.Began, position: o.Position})

	confirmed := map[string]wal.LSN{}
	for uid, row := range standbys(o) {
		confirmed[uid] = awaitedPosition(&o.Sample)(row)
	}
	for _, uid := range db.Spec.Followers {
		if confirmed[uid] < t.recent[0].position {
			behind = append(behind, uid)
		}
	}
	return behind
}

// awaitsCatchUp reports whether a synchronous primary commits alone, and has a standby that could be listed.
func awaitsCatchUp(db *cluster.DB, o postgresql.Observation) bool {
	if !o.Primary || db == nil || !db.Spec.SynchronousReplication || o.SyncNames != "" {
		return false
	}
	return len(o.NoSender) < len(db.Spec.Followers)
}

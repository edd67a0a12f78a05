package monitor

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// replyTimeout is how long an external primary may take to answer the WAL receiver's request for a message.
const replyTimeout = 5 * time.Second

// upstreamTracker records when the master of a standby cluster last received anything from the external primary.
// PostgreSQL forgets that when its WAL receiver exits, so the tracker outlives both the WAL receiver and the
// postmaster.
type upstreamTracker struct {
	dbUID, conninfo string

	heard   bool
	heardAt mono.Time // when the last message arrived; until heard is set, when the tracking began
	// position is the highest WAL position so far. It is 0 until the instance has replayed the WAL that it had at its
	// start.
	position wal.LSN
}

// observe returns Observation.Upstream. db is the keeper's DB, and may be nil.
func (t *upstreamTracker) observe(r postgresql.Observation, db *cluster.DB) cluster.Upstream {
	if db == nil || !conf.FollowsExternal(db) {
		*t = upstreamTracker{}
		return cluster.Upstream{}
	}
	conninfo := db.Spec.FollowConfig.StandbySettings.Conninfo()
	if !r.IsStandby() || r.FileParameters["primary_conninfo"] != conninfo { // the upstream may be outdated
		return cluster.Upstream{}
	}
	if t.dbUID != db.UID || t.conninfo != conninfo {
		*t = upstreamTracker{dbUID: db.UID, conninfo: conninfo, heardAt: r.At}
	}

	switch {
	case r.ReceiverHeard:
		t.heard, t.heardAt = true, r.At.Add(-r.ReceiverSilence)
	case t.position != 0 && r.Position > t.position: // from the archive, or from a WAL receiver that has exited since
		t.heard, t.heardAt = true, r.At
	}
	if r.Recovered {
		t.position = max(t.position, r.Position)
	}

	// PostgreSQL starts no WAL receiver while replay waits for something else, such as recovery_min_apply_delay.
	expectsMessages := conninfo != "" && r.ReceiverTimeout > 0 && (r.ReceiverUp || r.AwaitsWAL)
	silence := r.At.Sub(t.heardAt)
	return cluster.Upstream{
		Silence:    silence,
		Heard:      t.heard,
		Overdue:    expectsMessages && silence > r.ReceiverTimeout/2+replyTimeout,
		LastCommit: r.LastCommit,
	}
}

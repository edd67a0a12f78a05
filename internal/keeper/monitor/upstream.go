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
	// dbUID and conninfo identify what is tracked. The tracker is reset when either changes.
	dbUID, conninfo string

	heard   bool      // anything has arrived since the tracking began
	heardAt mono.Time // when the last message arrived; until heard is set, when the tracking began
	// position is the highest WAL position so far. It is 0 until the instance has replayed the WAL that it had at its
	// start.
	position wal.LSN
}

// observe returns Observation.Upstream. db is the keeper's DB, and may be nil.
func (t *upstreamTracker) observe(o postgresql.Observation, db *cluster.DB) cluster.Upstream {
	if db == nil || !conf.FollowsExternal(db) {
		*t = upstreamTracker{}
		return cluster.Upstream{}
	}
	conninfo, _ := conf.SplitPassword(db.Spec.FollowConfig.StandbySettings.Conninfo())
	if !o.IsStandby() || !conf.IsConninfoFor(o.FileParameters["primary_conninfo"], conninfo) {
		// Until the instance has the new setting, its WAL receiver may be connected to the previous upstream.
		return cluster.Upstream{}
	}
	if t.dbUID != db.UID || t.conninfo != conninfo {
		*t = upstreamTracker{dbUID: db.UID, conninfo: conninfo, heardAt: o.At}
	}

	switch {
	case o.ReceiverHeard:
		t.heard = true
		t.heardAt = o.At.Add(-o.ReceiverSilence)
	case t.position != 0 && o.Position > t.position:
		// New WAL has arrived from the archive, or through a WAL receiver that has exited since.
		t.heard = true
		t.heardAt = o.At
	}
	if o.Recovered {
		t.position = max(t.position, o.Position)
	}

	// A WAL receiver requests a reply after half of wal_receiver_timeout without a message, so only then is a longer
	// silence a fault. But PostgreSQL starts no WAL receiver while replay waits for something other than WAL, such as
	// recovery_min_apply_delay.
	requestsReplies := conninfo != "" && o.ReceiverTimeout > 0
	triesToStream := o.ReceiverUp || o.AwaitsWAL
	expectsMessages := requestsReplies && triesToStream

	silence := o.At.Sub(t.heardAt)
	return cluster.Upstream{
		Silence:    silence,
		Heard:      t.heard,
		Overdue:    expectsMessages && silence > o.ReceiverTimeout/2+replyTimeout,
		LastCommit: o.LastCommit,
	}
}

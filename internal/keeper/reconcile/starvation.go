package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// A standby may receive no WAL for a reason that no rule covers, such as damaged files. A base backup repairs that,
// but takes the standby away from its readers and puts load on the master. So the keeper requests one only after a
// long time, which doubles with each backup that didn't help, and only if the master could serve it.
//
// The cause may also be a master that has lost WAL and written different WAL in its place. The standby may then have
// the only copy of what was lost, so its data is kept (state.Rejoin.WALStarved).
const (
	minStarvationBackoff = 10 * time.Minute
	maxStarvationBackoff = 24 * time.Hour

	// starvationProbeInterval is the time between two checks whether the master could serve a base backup.
	starvationProbeInterval = time.Minute
	// stableReceiverUptime is the uptime from which a WAL receiver counts as working. If the master rejects the
	// standby's history, a receiver exists for a moment at each attempt.
	stableReceiverUptime = 10 * time.Second
)

// Starvation tracks for how long a standby has received no WAL.
type Starvation struct {
	// DB and Followed are the UIDs of the standby and of its source.
	DB       string
	Followed string
	// Since is when WAL last arrived, plus the time during which the standby wasn't waiting for any.
	Since mono.Time
	// Confirmed reports that only a base backup can help, and that one is possible.
	Confirmed bool
	// Resyncs counts the base backups that were requested since the standby last streamed.
	Resyncs int

	position        wal.LSN
	sampledAt       mono.Time
	receiverUpSince mono.Time
	probedAt        mono.Time
}

func (s Starvation) needsResync(dbUID string) bool { return s.Confirmed && s.DB == dbUID }

// afterSample returns what is known after a sample of the instance.
func (s Starvation) afterSample(now mono.Time, stored state.State, sample Observed) Starvation {
	sameStream := s.DB == stored.DB.UID && s.Followed == stored.Followed.DB
	switch {
	case !sameStream || sample.Primary || sample.Position > s.position:
		s.DB, s.Followed = stored.DB.UID, stored.Followed.DB
		s.Since, s.Confirmed = now, false
	case !sample.AwaitsWAL:
		s.Since = s.Since.Add(now.Sub(s.sampledAt))
	}
	s.sampledAt, s.position = now, sample.Position

	switch {
	case !sample.ReceiverUp:
		s.receiverUpSince = 0
	case s.receiverUpSince.IsZero():
		s.receiverUpSince = now
	case now.Sub(s.receiverUpSince) > stableReceiverUptime:
		s.Since, s.Confirmed = now, false
		s.Resyncs = 0
	}
	return s
}

// timeout returns how long the starvation must last before the next base backup.
func (s Starvation) timeout() time.Duration {
	return mono.Backoff{Min: minStarvationBackoff, Max: maxStarvationBackoff}.Delay(s.Resyncs + 1)
}

// starvationProbeTarget returns the followed DB if it is time to check whether it could serve a base backup to a
// starved standby, and otherwise nil.
func starvationProbeTarget(in Input, db *cluster.DB) *cluster.DB {
	s := in.State.Starvation
	if s.DB != db.UID || s.Confirmed || in.Now.Sub(s.Since) <= s.timeout() {
		return nil
	}
	if !s.probedAt.IsZero() && in.Now.Sub(s.probedAt) < starvationProbeInterval {
		return nil
	}

	followed := pgconfig.Followed(in.Data, db)
	if followed == nil || db.Spec.FollowConfig.Type != cluster.FollowInternal || !followed.Status.Healthy {
		return nil
	}
	return followed
}

package report

import (
	"fmt"
	"net/http"

	"stolon/internal/health"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// ServeHealth registers /primary and /replica, for load balancers that connect to PostgreSQL itself. Their clients
// are not fenced.
func (r *Reporter) ServeHealth(mux *http.ServeMux) {
	health.ServeRoles(mux,
		func() string { return whyNotPrimary(r.opts.Snapshots.Load(), r.opts.Clock()) },
		func(maxLag uint64) string { return whyNotReplica(r.opts.Snapshots.Load(), maxLag, r.opts.Clock()) })
}

// whyNotPrimary returns "" if the instance accepts writes, and proxies forward their clients to it.
func whyNotPrimary(s snapshot.Snapshot, now mono.Time) string {
	switch upToDateAt := s.Cluster.UpToDateAt; {
	case s.MasterDB() == nil:
		return "this keeper doesn't have the master"
	case !s.Cluster.Data.IsMasterRouted():
		return "the proxies are fenced"
	case upToDateAt.IsZero() || now.Sub(upToDateAt) > 2*s.Cluster.Settings().SleepInterval.Duration:
		return "the store is unreachable, so another master may have been elected"
	case !s.Assessment(now).HasCurrentSample():
		return "PostgreSQL is not healthy"
	case !s.Sample().Primary:
		return "PostgreSQL is in recovery"
	case s.State.UsersLockedOut:
		return "users are not admitted until the synchronous standbys have caught up"
	}
	return ""
}

// whyNotReplica returns "" if the instance is a standby that accepts queries, and has at most maxLag bytes to replay.
func whyNotReplica(s snapshot.Snapshot, maxLag uint64, now mono.Time) string {
	switch {
	case s.Cluster.DB() == nil || s.MasterDB() != nil:
		return "this keeper has no standby"
	case !s.Assessment(now).HasCurrentSample():
		return "PostgreSQL is not healthy"
	case s.Sample().Primary:
		return "PostgreSQL is not in recovery"
	case s.Sample().LoginsBlocked:
		return "the standby awaits a snapshot or a lock on a system catalog"
	case maxLag == health.AnyLag:
		return ""
	case !s.Sample().ReceiverUp:
		return "the standby doesn't stream, so its lag is unknown"
	}

	end := s.Sample().Position
	if master := s.Cluster.Data.Master(); master != nil {
		end = max(end, master.Status.XLogPos)
	}
	if lag := wal.Lag(s.Sample().Replayed, end); lag > maxLag {
		return fmt.Sprintf("the standby lags by %d bytes", lag)
	}
	return ""
}

package keeper

import (
	"fmt"
	"net/http"

	"stolon/internal/health"
	"stolon/internal/mono"
)

// ServeHealth registers /primary and /replica, for load balancers that connect to PostgreSQL itself. Their clients
// are not fenced.
func (k *Keeper) ServeHealth(mux *http.ServeMux) {
	health.ServeRoles(mux,
		func() string { return k.status.load().whyNotPrimary(k.upToDateAt.get(), k.opts.Clock()) },
		func(maxLag uint64) string { return k.status.load().whyNotReplica(maxLag, k.opts.Clock()) })
}

// recordUpToDate records that the view's cluster data is current.
func (k *Keeper) recordUpToDate() {
	k.upToDateAt.set(k.opts.Clock())
	k.metrics.lastClusterData.SetToCurrentTime()
	k.conditions.activity.updateHealth() // a step may outlast the readiness
}

// whyNotPrimary returns "" if the instance accepts writes, and proxies forward their clients to it.
func (s status) whyNotPrimary(upToDateAt, now mono.Time) string {
	switch {
	case s.masterDB() == nil:
		return "this keeper's db is not the master"
	case !s.cluster.Data.IsMasterRouted():
		return "the proxies are fenced"
	case upToDateAt.IsZero() || now.Sub(upToDateAt) > 2*s.cluster.Settings().SleepInterval.Duration:
		return "the store is unreachable, so another master may have been elected"
	case !hasPublishableSample(s, now):
		return "PostgreSQL is not healthy"
	case !s.sample().Primary:
		return "PostgreSQL is in recovery"
	case s.reconciler.UsersLockedOut:
		return "users are not admitted until the synchronous standbys have caught up"
	}
	return ""
}

// whyNotReplica returns "" if the instance is a standby that accepts queries, and has at most maxLag bytes to replay.
func (s status) whyNotReplica(maxLag uint64, now mono.Time) string {
	switch {
	case s.cluster.DB() == nil || s.masterDB() != nil:
		return "this keeper has no standby"
	case !hasPublishableSample(s, now):
		return "PostgreSQL is not healthy"
	case s.sample().Primary:
		return "PostgreSQL is not in recovery"
	case s.sample().AwaitsSnapshot:
		return "the standby awaits a snapshot"
	case maxLag == health.AnyLag:
		return ""
	case !s.sample().ReceiverUp:
		return "the standby doesn't stream, so its lag is unknown"
	}

	end := s.sample().Position
	if master := s.cluster.Data.Master(); master != nil {
		end = max(end, master.Status.XLogPos)
	}
	if lag := uint64(end - min(s.sample().Replayed, end)); lag > maxLag {
		return fmt.Sprintf("the standby lags by %d bytes", lag)
	}
	return ""
}

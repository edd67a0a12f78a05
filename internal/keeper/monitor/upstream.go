package monitor

import (
	"context"
	"net"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// upstreamDialTimeout bounds a connection attempt to a lost upstream. A live host responds at once,
	// even if PostgreSQL is down.
	upstreamDialTimeout = 200 * time.Millisecond
	// reconnectInterval is the minimum time between two requests to the standby to reconnect, except for
	// the first ones.
	reconnectInterval = 250 * time.Millisecond
)

// upstreamChecker checks the followed DB while the standby is not streaming from it.
type upstreamChecker struct {
	opts Options

	acceptingSince mono.Time // since when the lost upstream has accepted connections; zero if it doesn't
	lastReconnect  mono.Time
}

// accepts reports whether the standby has lost the followed DB, and that accepts connections.
func (u *upstreamChecker) accepts(ctx context.Context, r postgresql.Observation) bool {
	followed := lostUpstream(u.opts.Cluster.View(), r)
	if followed == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, upstreamDialTimeout)
	defer cancel()
	conn, err := u.opts.Dial(ctx, net.JoinHostPort(followed.Status.ListenAddress, followed.Status.Port))
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// reconnect makes the standby reconnect if its upstream accepts connections. It gives up after
// fastPollTimeout: the standby may be unable to stream, for example because the WAL was removed.
func (u *upstreamChecker) reconnect(ctx context.Context, r postgresql.Observation) {
	if !u.accepts(ctx, r) {
		u.acceptingSince = 0
		return
	}
	now := u.opts.Transitions.Clock()
	if u.acceptingSince.IsZero() {
		u.acceptingSince = now
	}
	// The first attempts may fail only because a new master is still creating the standby's slot.
	accepting := now.Sub(u.acceptingSince)
	if now.Sub(u.lastReconnect) < min(accepting/2, reconnectInterval) || accepting > fastPollTimeout {
		return
	}

	u.lastReconnect = now
	if err := u.opts.Postmaster.WakeRecovery(ctx); err != nil && ctx.Err() == nil {
		u.opts.Transitions.Logger.Debug("cannot make the standby reconnect; it will retry by itself", zap.Error(err))
	}
}

// lostUpstream returns the DB from which the instance should be streaming but isn't, or nil. It also
// returns nil if that DB has no address yet.
func lostUpstream(view clusterview.View, r postgresql.Observation) *cluster.DB {
	db := view.DB()
	if db == nil || db.UID != r.DBUID {
		return nil
	}
	if !r.IsStandby() || r.ReceiverUp {
		return nil
	}
	follow := db.Spec.FollowConfig
	if follow == nil || follow.Type != cluster.FollowInternal {
		return nil
	}

	followed := view.Data.DBs[follow.DBUID]
	if followed == nil || followed.Status.ListenAddress == "" || followed.Status.Port == "" {
		return nil
	}
	return followed
}

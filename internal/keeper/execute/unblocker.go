package execute

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// upstreamDialTimeout bounds a connection attempt to a lost upstream. A live host responds at once, even if
	// PostgreSQL is down.
	upstreamDialTimeout = 200 * time.Millisecond
	// reconnectInterval is how often a standby without a WAL receiver is signaled to start one.
	reconnectInterval = 250 * time.Millisecond
	// reconnectTimeout is when those signals end. The standby may be unable to stream, as when the WAL was removed.
	reconnectTimeout = 30 * time.Second
)

// recoveryWaker makes a standby look for WAL at once, instead of after wal_retrieve_retry_interval.
type recoveryWaker interface {
	WakeRecovery(ctx context.Context) error
}

// unblocker executes reconcile.Unblock after each sample. It has its own goroutine, because the loop may be in a step
// that waits for replay, or may be waiting for the store.
type unblocker struct {
	process recoveryWaker
	sql     interface {
		ResumeReplay(ctx context.Context) error
		CancelRecoveryConflicts(ctx context.Context) (int, error)
		TerminateClients(ctx context.Context, t postgresql.Termination) (terminated, killed int, err error)
		TerminateWALSender(ctx context.Context, pid int) error
	}
	dial        func(ctx context.Context, address string) (net.Conn, error)
	reader      *clusterview.Reader
	inputs      inputSource
	transitions *log.Transitions
	sampled     mono.Signal

	acceptingSince mono.Time // since when the lost upstream has accepted connections; zero if it doesn't
	lastAccepted   mono.Time
	lastReconnect  mono.Time
	signaledAt     mono.Time // when signalSessions last had something to do
	standstill     reconcile.Standstill
}

// run returns when ctx ends. It only logs failures, because the next sample leads to another attempt.
func (u *unblocker) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-u.sampled:
		}

		in := u.inputs.latest()
		step := reconcile.NextUnblock(in)
		u.reconnect(ctx, step.Reconnect)
		if in.Observed.Began <= u.signaledAt {
			continue // the sample doesn't show the effect of the last signals yet
		}
		if step.DependsOnSwitchover(in) {
			in.Switchover, _ = u.reader.ReadSwitchover(ctx) // nil if it is unknown
			step = reconcile.NextUnblock(in)
		}
		err := errors.Join(u.endStandstill(ctx, in, step), u.signalSessions(ctx, step))
		if err != nil && ctx.Err() == nil {
			u.transitions.Logger.Debug("cannot unblock replication", zap.Error(err))
		}
	}
}

// reconnect makes the standby reconnect if its upstream accepts connections. address is "" if it need not.
func (u *unblocker) reconnect(ctx context.Context, address string) {
	if address == "" || !u.accepts(ctx, address) {
		u.acceptingSince = 0
		return
	}
	now := u.transitions.Clock()
	if u.acceptingSince.IsZero() {
		u.acceptingSince = now
	}
	// The first attempts may fail only because a new master is still creating the standby's slot.
	accepting := now.Sub(u.acceptingSince)
	if now.Sub(u.lastReconnect) < min(accepting/2, reconnectInterval) || accepting > reconnectTimeout {
		return
	}

	u.lastReconnect = now
	if err := u.process.WakeRecovery(ctx); err != nil && ctx.Err() == nil {
		u.transitions.Logger.Debug("cannot make the standby reconnect; it will retry by itself", zap.Error(err))
	}
}

// accepts reports whether the upstream has accepted a connection within reconnectInterval. The upstream starts a
// backend for each connection, so a connection after every sample would slow down its promotion.
func (u *unblocker) accepts(ctx context.Context, address string) bool {
	if !u.acceptingSince.IsZero() && u.transitions.Clock.Since(u.lastAccepted) < reconnectInterval {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, upstreamDialTimeout)
	defer cancel()
	conn, err := u.dial(ctx, address)
	if err != nil {
		return false
	}
	_ = conn.Close()
	u.lastAccepted = u.transitions.Clock()
	return true
}

// endStandstill ends the backends of a standby's clients if a replay that is needed has stood still for too long.
func (u *unblocker) endStandstill(ctx context.Context, in reconcile.Input, step reconcile.Unblock) error {
	var termination *postgresql.Termination
	if u.standstill, termination = u.standstill.Observe(in, step); termination == nil {
		return nil
	}

	terminated, killed, err := u.sql.TerminateClients(ctx, *termination)
	why := zap.Stringer("why", step.Reason)
	if terminated > 0 {
		u.transitions.Logger.Warn("terminated the clients' sessions, because replay stands still",
			zap.Int("sessions", terminated), why)
	}
	if killed > 0 {
		u.transitions.Logger.Warn("killed backends that ignored their termination, so PostgreSQL must restart",
			zap.Int("sessions", killed), why)
	}
	return err
}

// signalSessions executes the parts of the step that need SQL.
func (u *unblocker) signalSessions(ctx context.Context, step reconcile.Unblock) error {
	if step.ResumeReplay || step.CancelConflicts || len(step.Terminate) > 0 || len(step.Blocked) > 0 {
		u.signaledAt = u.transitions.Clock()
	}

	why := zap.Stringer("why", step.Reason)
	switch {
	case step.ResumeReplay:
		u.transitions.Logger.Warn("resuming the paused replay", why)
		return u.sql.ResumeReplay(ctx)
	case step.CancelConflicts:
		n, err := u.sql.CancelRecoveryConflicts(ctx)
		if n > 0 {
			u.transitions.Logger.Warn("canceled queries that blocked replay", zap.Int("transactions", n), why)
		}
		return err
	}

	var err error
	for _, row := range step.Terminate {
		u.transitions.LogTransition("impostor "+row.ApplicationName, "present", zap.ErrorLevel,
			"a WAL client that is not the synchronous standby uses its application_name, terminating its connection",
			zap.String("application_name", row.ApplicationName), zap.Int("pid", row.PID))
		err = errors.Join(err, u.sql.TerminateWALSender(ctx, row.PID))
	}
	for _, row := range step.Blocked {
		u.transitions.LogTransition("blocked "+row.ApplicationName, strconv.Itoa(row.PID), zap.WarnLevel,
			"terminating the stalled WAL sender of a former synchronous standby, because commits still wait for it",
			zap.String("application_name", row.ApplicationName), zap.Int("pid", row.PID))
		err = errors.Join(err, u.sql.TerminateWALSender(ctx, row.PID))
	}
	return err
}

// Package unblock ends what keeps replication from advancing (protocol.md K21): a paused or blocked replay, a standby
// that doesn't reconnect, and WAL senders that must not confirm commits.
//
// It only signals processes of the instance and resumes a paused replay, but a standby crashes if one of its backends
// has to be killed. It runs beside the steps, because a step may be waiting for that replay, or for the store.
//
// Start with next in action.go, which decides. Unblocker executes the result.
package unblock

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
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

// Postmaster is the part of postmaster.Postmaster that an Unblocker uses.
type Postmaster interface {
	WakeRecovery(ctx context.Context) error
}

// Client is the part of client.Client that an Unblocker uses.
type Client interface {
	ResumeReplay(ctx context.Context) error
	CancelRecoveryConflicts(ctx context.Context) (int, error)
	TerminateClients(ctx context.Context, t postgresql.Termination) (terminated, killed int, err error)
	TerminateWALSender(ctx context.Context, pid int) error
}

// Options configures an Unblocker.
type Options struct {
	Transitions *log.Transitions
	Postmaster  Postmaster
	Client      Client
	Dial        func(ctx context.Context, address string) (net.Conn, error)
	Cluster     *clusterview.Reader
	Snapshots   snapshot.Source
}

// Unblocker executes an action after each sample. Only OnSample may be called concurrently with Run.
type Unblocker struct {
	opts        Options
	transitions *log.Transitions
	sampled     mono.Signal

	acceptingSince mono.Time // since when the lost upstream has accepted connections; zero if it doesn't
	lastAccepted   mono.Time
	lastReconnect  mono.Time
	signaledAt     mono.Time // when signalSessions last had something to do
	standstill     standstill
}

// New returns an Unblocker that is not running yet.
func New(o Options) *Unblocker {
	return &Unblocker{opts: o, transitions: o.Transitions, sampled: mono.NewSignal()}
}

// OnSample must be called after each sample.
func (u *Unblocker) OnSample() { u.sampled.Notify() }

// Run returns when ctx ends. It only logs failures, because the next sample leads to another attempt.
func (u *Unblocker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-u.sampled:
		}

		in := u.opts.Snapshots.Load().Input(u.transitions.Clock())
		a := next(in)
		u.reconnect(ctx, a.Reconnect)
		if in.Observed.Began <= u.signaledAt {
			continue // the sample doesn't show the effect of the last signals yet
		}
		if a.DependsOnSwitchover(in) {
			in.Switchover, _ = u.opts.Cluster.ReadSwitchover(ctx) // nil if it is unknown
			a = next(in)
		}
		err := errors.Join(u.endStandstill(ctx, in, a), u.signalSessions(ctx, a))
		if err != nil && ctx.Err() == nil {
			u.transitions.Logger.Debug("cannot unblock replication", zap.Error(err))
		}
	}
}

// reconnect makes the standby reconnect if its upstream accepts connections. address is "" if it need not.
func (u *Unblocker) reconnect(ctx context.Context, address string) {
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
	if err := u.opts.Postmaster.WakeRecovery(ctx); err != nil && ctx.Err() == nil {
		u.transitions.Logger.Debug("cannot make the standby reconnect; it will retry by itself", zap.Error(err))
	}
}

// accepts reports whether the upstream has accepted a connection within reconnectInterval. The upstream starts a
// backend for each connection, so a connection after every sample would slow down its promotion.
func (u *Unblocker) accepts(ctx context.Context, address string) bool {
	if !u.acceptingSince.IsZero() && u.transitions.Clock.Since(u.lastAccepted) < reconnectInterval {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, upstreamDialTimeout)
	defer cancel()
	conn, err := u.opts.Dial(ctx, address)
	if err != nil {
		return false
	}
	_ = conn.Close()
	u.lastAccepted = u.transitions.Clock()
	return true
}

// endStandstill ends the backends of a standby's clients if a replay that is needed has stood still for too long.
func (u *Unblocker) endStandstill(ctx context.Context, in reconcile.Input, a action) error {
	var termination *postgresql.Termination
	if u.standstill, termination = u.standstill.Observe(in, a); termination == nil {
		return nil
	}

	terminated, killed, err := u.opts.Client.TerminateClients(ctx, *termination)
	why := zap.Stringer("why", a.Reason)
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

// signalSessions executes the parts of the action that need SQL.
func (u *Unblocker) signalSessions(ctx context.Context, a action) error {
	if a.ResumeReplay || a.CancelConflicts || len(a.Terminate) > 0 || len(a.Blocked) > 0 {
		u.signaledAt = u.transitions.Clock()
	}

	why := zap.Stringer("why", a.Reason)
	switch {
	case a.ResumeReplay:
		u.transitions.Logger.Warn("resuming the paused replay", why)
		return u.opts.Client.ResumeReplay(ctx)
	case a.CancelConflicts:
		n, err := u.opts.Client.CancelRecoveryConflicts(ctx)
		if n > 0 {
			u.transitions.Logger.Warn("canceled queries that blocked replay", zap.Int("transactions", n), why)
		}
		return err
	}

	var err error
	for _, row := range a.Terminate {
		u.transitions.LogTransition("impostor "+row.ApplicationName, "present", zap.ErrorLevel,
			"a WAL client that is not the synchronous standby uses its application_name, terminating its connection",
			zap.String("application_name", row.ApplicationName), zap.Int("pid", row.PID))
		err = errors.Join(err, u.opts.Client.TerminateWALSender(ctx, row.PID))
	}
	for _, row := range a.Blocked {
		u.transitions.LogTransition("blocked "+row.ApplicationName, strconv.Itoa(row.PID), zap.WarnLevel,
			"terminating the stalled WAL sender of a former synchronous standby, because commits still wait for it",
			zap.String("application_name", row.ApplicationName), zap.Int("pid", row.PID))
		err = errors.Join(err, u.opts.Client.TerminateWALSender(ctx, row.PID))
	}
	return err
}

package pgtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// reloadTimeout is how long Reload waits until new sessions have the configuration, as in package postmaster.
const reloadTimeout = time.Second

// Postmaster simulates postmaster.Postmaster. Its methods have the same contracts.
type Postmaster struct{ instance *Instance }

// Postmaster returns the instance's process control.
func (i *Instance) Postmaster() Postmaster { return Postmaster{i} }

// ExitError returns an error without a reason.
func (p Postmaster) ExitError() error { return errors.New("postgres exited unexpectedly") }

// EndConnectionAttempt does nothing: a simulated attempt takes no time.
func (p Postmaster) EndConnectionAttempt() error { return nil }

// TerminateWALReceiver does nothing: a simulated receiver exits as soon as primary_conninfo changes.
func (p Postmaster) TerminateWALReceiver(int) {}

// ReloadCertificates does nothing: there are no certificates.
func (p Postmaster) ReloadCertificates(context.Context, map[string]string) (bool, error) {
	return false, nil
}

// ValidateParameters accepts all parameters.
func (p Postmaster) ValidateParameters(
	ctx context.Context, _ map[string]string,
) (map[string]conf.RejectedValue, error) {
	return nil, ctx.Err()
}

// WakeRecovery does nothing: a simulated standby reconnects often enough.
func (p Postmaster) WakeRecovery(ctx context.Context) error { return ctx.Err() }

// SelectVersion does nothing: a simulated host has one installation.
func (p Postmaster) SelectVersion(int) {}

// Version always returns 15.4.
func (p Postmaster) Version(ctx context.Context) (major, minor int, err error) {
	return 15, 4, ctx.Err()
}

// Exited returns a channel that is closed when the running server exits, or nil.
func (p Postmaster) Exited() <-chan struct{} {
	i := p.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if i.srv == nil {
		return nil
	}
	return i.srv.exited
}

// Start writes the configuration and starts the server.
func (p Postmaster) Start(ctx context.Context, c conf.Config, firstStart bool) error {
	i := p.instance
	if err := i.requireModeled(c); err != nil {
		return err
	}
	if err := i.elapse(ctx, "start", 5*time.Millisecond, 50*time.Millisecond); err != nil {
		return err
	}
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	d := i.data
	switch {
	case i.srv != nil:
		return errors.New("postmaster is already running")
	case d == nil || !d.complete:
		return errors.New("not a complete data directory")
	case c.Recovery == nil && d.standbySignal && d.isInRecovery():
		return fmt.Errorf("the data belongs to a standby (%s): start it as one and promote it", d.state)
	}
	i.killOrphans()
	d.standbySignal = c.Recovery != nil && c.Recovery.Standby
	d.config = c
	if firstStart {
		d.config.Parameters = maps.Clone(d.initParams)
		maps.Copy(d.config.Parameters, c.Parameters)
	}
	if i.breakStart {
		return errors.New("postgres exited unexpectedly: exit status 1")
	}
	return i.launch()
}

// WaitReady waits until the server accepts connections.
func (p Postmaster) WaitReady(ctx context.Context) error {
	return p.waitUntil(ctx, "ready", func(srv *server) bool { return srv.ready })
}

// waitUntil polls the running server until ok.
func (p Postmaster) waitUntil(ctx context.Context, name string, ok func(*server) bool) error {
	i := p.instance
	for {
		if err := i.elapse(ctx, name, 5*time.Millisecond, 20*time.Millisecond); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := i.requireUnfrozen(ctx); err != nil {
			return err
		}
		if !i.waitPostmasterResponsive(ctx.Done()) {
			return fmt.Errorf("%s: %w", name, context.Cause(ctx))
		}
		i.world.mu.Lock()
		srv := i.srv
		done := srv != nil && ok(srv)
		i.world.mu.Unlock()
		if srv == nil {
			return errors.New(name + ": postgres is not running")
		}
		if done {
			return nil
		}
	}
}

// Stop shuts the server down and waits for it.
func (p Postmaster) Stop(ctx context.Context, mode postgresql.StopMode) error {
	i := p.instance
	if err := i.elapse(ctx, "stop", time.Millisecond, 10*time.Millisecond); err != nil {
		return err
	}
	if mode == postgresql.Immediate && !i.waitPostmasterResponsive(ctx.Done()) {
		return ctx.Err()
	}
	i.world.mu.Lock()
	srv := i.srv
	switch {
	case srv == nil:
		i.world.mu.Unlock()
		return nil
	case mode == postgresql.Immediate:
		srv.crash(true)
		i.world.mu.Unlock()
		return nil
	case !srv.stopping:
		srv.stopping = true
		i.world.wg.Go(func() { srv.shutDown() })
	}
	i.world.mu.Unlock()
	for {
		select {
		case <-srv.exited:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(postgresql.SenderShutdownTimeout):
			srv.terminateLateSenders()
		}
	}
}

// terminateLateSenders ends the WAL senders for which a shutdown is waiting.
func (srv *server) terminateLateSenders() {
	i := srv.instance
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	if srv.hasExited() || i.frozen != nil || srv.data.state != postgresql.ShutDown {
		return
	}
	for _, s := range srv.senders {
		s.terminated = true
	}
	srv.senders = nil
	srv.broadcast()
}

// StopForSwitchover returns a position inside the last record, as pg_control does.
func (p Postmaster) StopForSwitchover(ctx context.Context, _ string) (wal.LSN, error) {
	i := p.instance
	if err := i.elapse(ctx, "hand over", time.Millisecond, 10*time.Millisecond); err != nil {
		return 0, err
	}
	i.world.mu.Lock()
	srv := i.srv
	if srv == nil {
		i.world.mu.Unlock()
		return 0, errors.New("shut the master down: postgres is not running")
	}
	if !srv.stopping {
		srv.stopping = true
		i.world.wg.Go(func() { srv.shutDown() })
	}
	d := srv.data
	i.world.mu.Unlock()
	for {
		i.world.mu.Lock()
		down, exited := d.state == postgresql.ShutDown, srv.hasExited()
		end := d.end()
		i.world.mu.Unlock()
		switch {
		case down:
			return end - 1, nil
		case exited:
			return 0, errors.New("shut the master down: postgres crashed")
		}
		if err := i.elapse(ctx, "shutting down", 4*time.Millisecond, 6*time.Millisecond); err != nil {
			return 0, err
		}
	}
}

// Reload writes the configuration, signals the server, and waits until its backends have loaded it. The WAL senders
// and the checkpointer load it later.
func (p Postmaster) Reload(ctx context.Context, c conf.Config) error {
	i := p.instance
	if err := i.requireModeled(c); err != nil {
		return err
	}
	if err := i.elapse(ctx, "reload", time.Millisecond, 5*time.Millisecond); err != nil {
		return err
	}

	loaded := make(chan struct{})
	i.world.mu.Lock()
	srv := i.srv
	if srv == nil {
		i.world.mu.Unlock()
		return errors.New("reload: postgres is not running")
	}
	srv.data.config = c
	i.world.wg.Go(func() { srv.handleSIGHUP(loaded) })
	i.world.mu.Unlock()

	select {
	case <-loaded:
	case <-srv.exited:
	case <-ctx.Done():
	case <-time.After(reloadTimeout):
	}
	return nil
}

// Promote promotes a standby and waits until it is a primary.
func (p Postmaster) Promote(ctx context.Context) error {
	i := p.instance
	if err := i.elapse(ctx, "promote call", time.Millisecond, 10*time.Millisecond); err != nil {
		return err
	}
	i.PromoteExternally()
	return p.waitUntil(ctx, "promote", func(srv *server) bool { return srv.primary })
}

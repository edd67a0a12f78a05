package intercept

import (
	"context"

	"stolon/internal/keeper"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

type postmasterReader interface {
	Exited() <-chan struct{}
	ExitError() error
	ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error) // no scenario has any
	SelectVersion(major int)                                                            // it changes only memory
	ValidateParameters(ctx context.Context, parameters map[string]string) (map[string]conf.RejectedValue, error)
	Version(ctx context.Context) (major, minor int, err error)
	WaitReady(ctx context.Context) error
}

type postmaster struct {
	postmasterReader
	next   keeper.Postmaster
	before func(name string)
}

func (p postmaster) Start(ctx context.Context, c conf.Config, firstStart bool) error {
	p.before("Start")
	return p.next.Start(ctx, c, firstStart)
}

func (p postmaster) Stop(ctx context.Context, mode postgresql.StopMode) error {
	p.before("Stop")
	return p.next.Stop(ctx, mode)
}

func (p postmaster) StopForSwitchover(ctx context.Context, target string) (wal.LSN, error) {
	p.before("StopForSwitchover")
	return p.next.StopForSwitchover(ctx, target)
}

func (p postmaster) Reload(ctx context.Context, c conf.Config) error {
	p.before("Reload")
	return p.next.Reload(ctx, c)
}

func (p postmaster) Promote(ctx context.Context) error {
	p.before("Promote")
	return p.next.Promote(ctx)
}

func (p postmaster) EndConnectionAttempt() error {
	p.before("EndConnectionAttempt")
	return p.next.EndConnectionAttempt()
}

func (p postmaster) TerminateWALReceiver(pid int) {
	p.before("TerminateWALReceiver")
	p.next.TerminateWALReceiver(pid)
}

func (p postmaster) WakeRecovery(ctx context.Context) error {
	p.before("WakeRecovery")
	return p.next.WakeRecovery(ctx)
}

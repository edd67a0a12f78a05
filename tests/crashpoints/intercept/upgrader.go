package intercept

import (
	"context"

	"stolon/internal/keeper/execute"
	"stolon/internal/postgresql"
)

type upgrader struct {
	next   execute.Upgrader
	before func(name string)
}

func (u upgrader) Check(ctx context.Context, o postgresql.UpgradeOptions) ([]string, []error) {
	u.before("UpgradeCheck")
	return u.next.Check(ctx, o)
}

func (u upgrader) Run(ctx context.Context, o postgresql.UpgradeOptions) ([]string, error) {
	u.before("UpgradeRun")
	return u.next.Run(ctx, o)
}

func (u upgrader) Undo(ctx context.Context) error {
	u.before("UpgradeUndo")
	return u.next.Undo(ctx)
}

func (u upgrader) Install(ctx context.Context) error {
	u.before("UpgradeInstall")
	return u.next.Install(ctx)
}

func (u upgrader) KeepOld(ctx context.Context) error {
	u.before("UpgradeKeepOld")
	return u.next.KeepOld(ctx)
}

func (u upgrader) RevertToOld(ctx context.Context, systemID string) (bool, error) {
	u.before("UpgradeRevertToOld")
	return u.next.RevertToOld(ctx, systemID)
}

func (u upgrader) Analyze(ctx context.Context, o postgresql.UpgradeOptions) []error {
	u.before("UpgradeAnalyze")
	return u.next.Analyze(ctx, o)
}

func (u upgrader) RemovePrepared(ctx context.Context) error {
	u.before("UpgradeRemovePrepared")
	return u.next.RemovePrepared(ctx)
}

func (u upgrader) RemoveOld(ctx context.Context) error {
	u.before("UpgradeRemoveOld")
	return u.next.RemoveOld(ctx)
}

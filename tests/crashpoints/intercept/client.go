package intercept

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

type clientReader interface {
	Activity() postgresql.Activity
	CheckLogin(ctx context.Context) error
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
	CheckUpstreamLogin(ctx context.Context, conninfo string) error
	EndRelease(ctx context.Context) error
	FreeSlots(ctx context.Context) (int, error)
	HBAFileError(ctx context.Context) (line int, reason string, err error)
	IdentifySystem(ctx context.Context, peer postgresql.Source) (postgresql.Identity, error)
	InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error)
	InspectUpstream(ctx context.Context, conninfo string) (postgresql.UpstreamState, error)
	Inventory(ctx context.Context, maxNames int) cluster.Inventory
	IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error)
	LockWait() postgresql.LockWait
	PendingRestart(ctx context.Context) (map[string]string, error)
	ProbeConnection(ctx context.Context) error
	RegexpError(ctx context.Context, pattern string) (reason string, err error)
	Sample(ctx context.Context) (postgresql.Sample, error)
	SetPassword(password string)
	SetRequestTimeout(timeout time.Duration)
	Show(ctx context.Context, name string) (string, error)
	Slots(ctx context.Context) ([]postgresql.Slot, error)
	UnloggedRelations(ctx context.Context, maxNames int) cluster.Inventory
	UnloggedRows(ctx context.Context, maxNames int) cluster.Inventory
}

type client struct {
	clientReader
	next   keeper.Client
	before func(name string)
}

func (c client) Checkpoint(ctx context.Context, unlogged bool) error {
	c.before("Checkpoint")
	return c.next.Checkpoint(ctx, unlogged)
}

func (c client) SkipOIDs(ctx context.Context, last uint32) (wal.LSN, error) {
	c.before("SkipOIDs")
	return c.next.SkipOIDs(ctx, last)
}

func (c client) SetRoles(ctx context.Context, r postgresql.Roles) error {
	c.before("SetRoles")
	return c.next.SetRoles(ctx, r)
}

func (c client) CreateSlot(ctx context.Context, name string) error {
	c.before("CreateSlot")
	return c.next.CreateSlot(ctx, name)
}

func (c client) AdvanceSlot(ctx context.Context, name string, to wal.LSN) error {
	c.before("AdvanceSlot")
	return c.next.AdvanceSlot(ctx, name, to)
}

func (c client) DropSlot(ctx context.Context, name string) error {
	c.before("DropSlot")
	return c.next.DropSlot(ctx, name)
}

func (c client) CreateMarkers(ctx context.Context, names []string) ([]string, error) {
	c.before("CreateMarkers")
	return c.next.CreateMarkers(ctx, names)
}

func (c client) EnableSlotFailover(ctx context.Context, name string) error {
	c.before("EnableSlotFailover")
	return c.next.EnableSlotFailover(ctx, name)
}

func (c client) RequestStandbyFeedback(ctx context.Context) error {
	c.before("RequestStandbyFeedback")
	return c.next.RequestStandbyFeedback(ctx)
}

func (c client) CommitIgnoresStandbys(ctx context.Context) (bool, error) {
	c.before("CommitIgnoresStandbys")
	return c.next.CommitIgnoresStandbys(ctx)
}

// ReleaseCommits is no crash point, because it needs a busy checkpointer.
func (c client) ReleaseCommits(ctx context.Context) error { return c.next.ReleaseCommits(ctx) }

// CommitAwaitsStandby is no crash point, because the number of its calls varies. The call before it is one.
func (c client) CommitAwaitsStandby(ctx context.Context) (bool, error) {
	return c.next.CommitAwaitsStandby(ctx)
}

func (c client) TerminateStaleWALSenders(ctx context.Context) (bool, error) {
	c.before("TerminateStaleWALSenders")
	return c.next.TerminateStaleWALSenders(ctx)
}

func (c client) TerminateWALSender(ctx context.Context, pid int) error {
	c.before("TerminateWALSender")
	return c.next.TerminateWALSender(ctx, pid)
}

func (c client) TerminateBackend(b postgresql.Backend) bool {
	c.before("TerminateBackend")
	return c.next.TerminateBackend(b)
}

func (c client) TerminateClients(ctx context.Context, t postgresql.Termination) (terminated, killed int, err error) {
	c.before("TerminateClients")
	return c.next.TerminateClients(ctx, t)
}

func (c client) CancelRecoveryConflicts(ctx context.Context) (int, error) {
	c.before("CancelRecoveryConflicts")
	return c.next.CancelRecoveryConflicts(ctx)
}

func (c client) ResumeReplay(ctx context.Context) error {
	c.before("ResumeReplay")
	return c.next.ResumeReplay(ctx)
}

func (c client) PrepareTestCommit(ctx context.Context, urgent bool) error {
	return c.next.PrepareTestCommit(ctx, urgent)
}

// TestCommit is no crash point, because no step depends on its WAL.
func (c client) TestCommit(ctx context.Context) (bool, error) { return c.next.TestCommit(ctx) }

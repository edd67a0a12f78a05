package world

import (
	"context"
	"time"

	"stolon/internal/keeper"
	"stolon/internal/keeper/monitor"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// An Operation is a change that a keeper makes to its instance.
type Operation string

// The operations that invariants refer to. The others appear only in messages.
const (
	OpStart      Operation = "start"
	OpStop       Operation = "stop"
	OpHandOver   Operation = "shutdown for a switchover"
	OpBaseBackup Operation = "base backup"
	OpPromote    Operation = "promotion"

	// OpStartPrimary follows OpStart if existing data is started as a primary.
	OpStartPrimary Operation = "start as a primary"
)

// Instance is all that a keeper uses of PostgreSQL.
type Instance interface {
	keeper.Postmaster
	keeper.Client
	dataDirectory
}

type dataDirectory interface {
	keeper.DataDirectory
	monitor.DataReader
}

// asInstance returns the keeper's view of the host's instance.
func (h *Host) asInstance() Instance {
	return struct {
		keeper.Postmaster
		keeper.Client
		dataDirectory
	}{h.Instance.Postmaster(), h.Instance.Client(), h.Instance.DataDir()}
}

// Instance returns the interface through which a keeper's process reaches its instance.
func (p *Process) Instance() Instance { return instance{p.Host.asInstance(), p} }

// instance blocks calls while the process is paused, fails them once it is dead, and reports them
// to the observer.
type instance struct {
	Instance
	p *Process
}

// call runs f on behalf of the process.
func (i instance) call(ctx context.Context, f func(context.Context) error) error {
	if err := i.p.Schedule(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(i.p.alive, cancel)()

	err := f(ctx)
	i.p.World.Trace.Debugf("%s called its instance: %v", i.p.ID, err)
	if killed := i.p.Schedule(); killed != nil {
		return killed
	}
	return err
}

// query is call for a function with a result.
func query[T any](ctx context.Context, i instance, f func(context.Context) (T, error)) (result T, err error) {
	err = i.call(ctx, func(ctx context.Context) (err error) {
		result, err = f(ctx)
		return err
	})
	return result, err
}

// operate is call for a function that changes the instance.
func (i instance) operate(ctx context.Context, op Operation, f func(context.Context) error) error {
	return i.call(ctx, func(ctx context.Context) error {
		i.report(op)
		return f(ctx)
	})
}

func (i instance) report(op Operation) { i.p.World.observer.InstanceOperated(i.p, op) }

// The postmaster.

func (i instance) Start(ctx context.Context, config conf.Config, firstStart bool) error {
	return i.operate(ctx, OpStart, func(ctx context.Context) error {
		if err := i.p.Host.writeError("postgresql.conf"); err != nil {
			return err
		}
		if config.Recovery == nil && !firstStart {
			i.report(OpStartPrimary)
		}
		if d := i.recoveryTime(); d > 0 {
			if err := Sleep(ctx, d); err != nil {
				return err
			}
		}
		return i.Instance.Start(ctx, config, firstStart)
	})
}

// MaxRecoveryTime bounds the crash recovery of an instance, during which its port is closed.
const MaxRecoveryTime = 2 * time.Second

func (i instance) recoveryTime() time.Duration {
	r := i.p.RNG("recovery")
	if i.p.World.Config.Profile == NearMisses {
		i.p.mu.Lock()
		defer i.p.mu.Unlock()
		return i.p.startDelay + r.Duration(0, 400*time.Millisecond)
	}
	if r.Chance(25) {
		return r.Duration(300*time.Millisecond, MaxRecoveryTime)
	}
	return 0
}

func (i instance) WaitReady(ctx context.Context) error { return i.call(ctx, i.Instance.WaitReady) }

func (i instance) Stop(ctx context.Context, mode postgresql.StopMode) error {
	return i.operate(ctx, OpStop, func(ctx context.Context) error { return i.Instance.Stop(ctx, mode) })
}

func (i instance) StopForSwitchover(ctx context.Context, to string) (wal.LSN, error) {
	return query(ctx, i, func(ctx context.Context) (wal.LSN, error) {
		i.report(OpHandOver)
		return i.Instance.StopForSwitchover(ctx, to)
	})
}

func (i instance) Reload(ctx context.Context, config conf.Config) error {
	return i.operate(ctx, "reload", func(ctx context.Context) error {
		if err := i.p.Host.writeError("postgresql.conf"); err != nil {
			return err
		}
		return i.Instance.Reload(ctx, config)
	})
}

func (i instance) Promote(ctx context.Context) error {
	return i.operate(ctx, OpPromote, func(ctx context.Context) error {
		i.p.World.Events.publish(Event{Kind: PromotionStarted, Keeper: i.p.Name})
		return i.Instance.Promote(ctx)
	})
}

// SQL.

func (i instance) ProbeConnection(ctx context.Context) error {
	return i.call(ctx, i.Instance.ProbeConnection)
}

func (i instance) CheckLogin(ctx context.Context) error { return i.call(ctx, i.Instance.CheckLogin) }

func (i instance) TestCommit(ctx context.Context) (bool, error) {
	return query(ctx, i, i.Instance.TestCommit)
}

func (i instance) Sample(ctx context.Context) (postgresql.Sample, error) {
	return query(ctx, i, i.Instance.Sample)
}

func (i instance) CommitAwaitsStandby(ctx context.Context) (bool, error) {
	return query(ctx, i, i.Instance.CommitAwaitsStandby)
}

func (i instance) CommitIgnoresStandbys(ctx context.Context) (bool, error) {
	return query(ctx, i, i.Instance.CommitIgnoresStandbys)
}

func (i instance) ReleaseCommits(ctx context.Context) error {
	_, err := query(ctx, i, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, i.Instance.ReleaseCommits(ctx)
	})
	return err
}

func (i instance) Show(ctx context.Context, name string) (string, error) {
	return query(ctx, i, func(ctx context.Context) (string, error) { return i.Instance.Show(ctx, name) })
}

func (i instance) StandbyMinimums(ctx context.Context) (map[string]int, error) {
	return query(ctx, i, i.Instance.StandbyMinimums)
}

func (i instance) Checkpoint(ctx context.Context, unlogged bool) error {
	return i.operate(ctx, "checkpoint", func(ctx context.Context) error { return i.Instance.Checkpoint(ctx, unlogged) })
}

func (i instance) SetRoles(ctx context.Context, roles postgresql.Roles) error {
	return i.call(ctx, func(ctx context.Context) error { return i.Instance.SetRoles(ctx, roles) })
}

func (i instance) Slots(ctx context.Context) ([]postgresql.Slot, error) {
	return query(ctx, i, i.Instance.Slots)
}

func (i instance) CreateSlot(ctx context.Context, name string) error {
	return i.operate(ctx, "slot creation", func(ctx context.Context) error { return i.Instance.CreateSlot(ctx, name) })
}

func (i instance) FreeSlots(ctx context.Context) (int, error) {
	return query(ctx, i, i.Instance.FreeSlots)
}

func (i instance) AdvanceSlot(ctx context.Context, name string, to wal.LSN) error {
	return i.operate(ctx, "slot advance", func(ctx context.Context) error { return i.Instance.AdvanceSlot(ctx, name, to) })
}

func (i instance) DropSlot(ctx context.Context, name string) error {
	return i.operate(ctx, "slot removal", func(ctx context.Context) error { return i.Instance.DropSlot(ctx, name) })
}

// Other instances.

func (i instance) EstimateSpace(ctx context.Context, from postgresql.Source) (postgresql.Space, error) {
	return query(ctx, i, func(ctx context.Context) (postgresql.Space, error) {
		return i.Instance.EstimateSpace(ctx, from)
	})
}

func (i instance) CheckReplicationLogin(ctx context.Context, from postgresql.Source) error {
	return i.call(ctx, func(ctx context.Context) error { return i.Instance.CheckReplicationLogin(ctx, from) })
}

func (i instance) IdentifySystem(ctx context.Context, peer postgresql.Source) (postgresql.Identity, error) {
	return query(ctx, i, func(ctx context.Context) (postgresql.Identity, error) {
		return i.Instance.IdentifySystem(ctx, peer)
	})
}

func (i instance) InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error) {
	return query(ctx, i, func(ctx context.Context) (postgresql.PeerState, error) {
		return i.Instance.InspectPeer(ctx, peer)
	})
}

func (i instance) IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error) {
	return query(ctx, i, func(ctx context.Context) (bool, error) { return i.Instance.IsPrefixOf(ctx, peer, own) })
}

// The data directory.

func (i instance) Inspect(ctx context.Context) (postgresql.DataDirStatus, error) {
	return query(ctx, i, i.Instance.Inspect)
}

func (i instance) InitDB(ctx context.Context, opts postgresql.InitDBOptions) error {
	return i.operate(ctx, "initdb", func(ctx context.Context) error { return i.Instance.InitDB(ctx, opts) })
}

func (i instance) BaseBackup(
	ctx context.Context, from postgresql.Source, notes postgresql.BackupMetadata, progress func(string),
) error {
	return i.operate(ctx, OpBaseBackup, func(ctx context.Context) error {
		return i.Instance.BaseBackup(ctx, from, notes, progress)
	})
}

func (i instance) WALEndAtCrash(ctx context.Context, timeline uint64, recorded wal.LSN) (postgresql.WALEnd, error) {
	return query(ctx, i, func(ctx context.Context) (postgresql.WALEnd, error) {
		return i.Instance.WALEndAtCrash(ctx, timeline, recorded)
	})
}

func (i instance) RecoverCrash(ctx context.Context, c conf.Config, end wal.LSN, progress func(string)) error {
	return i.operate(ctx, "crash recovery", func(ctx context.Context) error {
		return i.Instance.RecoverCrash(ctx, c, end, progress)
	})
}

func (i instance) PrepareRewind(ctx context.Context, from postgresql.Source) error {
	return i.operate(ctx, "rewind preparation", func(ctx context.Context) error {
		return i.Instance.PrepareRewind(ctx, from)
	})
}

func (i instance) Rewind(ctx context.Context, from postgresql.Source, progress func(string)) error {
	return i.operate(ctx, "rewind", func(ctx context.Context) error { return i.Instance.Rewind(ctx, from, progress) })
}

func (i instance) SetAside(ctx context.Context, note string) (string, error) {
	return query(ctx, i, func(ctx context.Context) (string, error) {
		i.report("move of the data directory")
		return i.Instance.SetAside(ctx, note)
	})
}

func (i instance) Asides(ctx context.Context) ([]postgresql.Aside, error) {
	return query(ctx, i, i.Instance.Asides)
}

func (i instance) DropAside(ctx context.Context, name string) error {
	return i.operate(ctx, "removal of old data", func(ctx context.Context) error {
		return i.Instance.DropAside(ctx, name)
	})
}

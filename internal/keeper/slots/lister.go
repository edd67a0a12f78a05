// Package slots follows the replication slots of a keeper's instance, and limits the WAL that they retain
// (protocol.md K35). The steps create and drop the slots of the standbys and the users. This package changes only
// cluster.RetentionSlot, and requests checkpoints.
//
// Start with Lister, whose Listing is published. Retainer executes the decisions of package retention, and Reclaimer
// removes the WAL that a slot has released.
package slots

import (
	"context"
	"reflect"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// lastListTimeout limits Lister.ListLogicalSlots, because a failover may be waiting for the keeper's last info.
const lastListTimeout = 500 * time.Millisecond

// Client is the part of client.Client that this package uses. It is called concurrently.
type Client interface {
	Slots(ctx context.Context) ([]postgresql.Slot, error)
	FreeSlots(ctx context.Context) (int, error)
	CreateSlot(ctx context.Context, name string) error
	AdvanceSlot(ctx context.Context, name string, to wal.LSN) error
	DropSlot(ctx context.Context, name string) error
	Checkpoint(ctx context.Context, unlogged bool) error
}

// Options configures a Lister, a Retainer and a Reclaimer.
type Options struct {
	Transitions *log.Transitions
	Client      Client
	Cluster     *clusterview.Reader
	Snapshots   snapshot.Source
	Stored      *statefile.Store
	// Volumes is disks.Monitor.Volumes.
	Volumes func() []cluster.Volume
	// Changed is notified when a Listing should be published at once.
	Changed mono.Signal
}

// Lister lists the slots whenever the steps inspect the instance, and keeps the result. Only Latest may be called
// concurrently with its other methods.
type Lister struct {
	opts      Options
	reclaimer *Reclaimer
	latest    snapshot.Latest[Listing]
	// initial has each slot as it was first listed since its creation, or since the start of the keeper.
	initial snapshot.Latest[[]postgresql.Slot]
}

// NewLister returns a Lister that has listed nothing.
func NewLister(o Options, reclaimer *Reclaimer) *Lister {
	return &Lister{opts: o, reclaimer: reclaimer}
}

// Latest returns the slots as they were last listed.
func (l *Lister) Latest() Listing { return l.latest.Get() }

// List returns the slots of the observed instance, or nil if they are unknown.
func (l *Lister) List(ctx context.Context, view clusterview.View, o postgresql.Observation) []postgresql.Slot {
	ctx, cancel := view.WithRequestTimeout(ctx)
	defer cancel()
	found, err := l.opts.Client.Slots(ctx)
	if err != nil {
		l.opts.Transitions.Logger.Debug("cannot list the replication slots", zap.Error(err))
		return nil
	}

	for _, slot := range l.Latest().Retaining(cluster.WALVolume(l.opts.Volumes())) {
		if _, exists := postgresql.FindSlot(found, slot.Name); !exists {
			l.reclaimer.released.Notify()
		}
	}
	o.Slots = found
	l.publish(view, o)

	initial := slices.Clone(found)
	for i, slot := range found {
		if earlier, ok := postgresql.FindSlot(l.initial.Get(), slot.Name); ok {
			initial[i] = earlier
		}
	}
	l.initial.Set(initial)
	return append([]postgresql.Slot{}, found...)
}

// Forget must be called before a slot is created, because an earlier one may have had its name.
func (l *Lister) Forget(name string) {
	isReplaced := func(s postgresql.Slot) bool { return s.Name == name }
	l.initial.Set(slices.DeleteFunc(slices.Clone(l.initial.Get()), isReplaced))
}

// ListLogicalSlots updates a primary's logical slots for the keeper's last info, because the successor marks only those
// that were published. It may be called only after the steps have ended.
func (l *Lister) ListLogicalSlots(ctx context.Context) {
	observed := l.opts.Snapshots.Instance()
	mayHaveSlots := postgresql.AllowsLogicalSlots(observed.MajorVersion, observed.FileParameters["wal_level"])
	if !observed.Queried || !observed.Primary || !mayHaveSlots {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, lastListTimeout)
	defer cancel()
	l.List(ctx, l.opts.Cluster.View(), observed)
}

// publish records the listed slots for the keeper's info. A change of the logical slots is published at once, because
// a slot that the sentinel has not recorded would be lost silently.
func (l *Lister) publish(view clusterview.View, o postgresql.Observation) {
	previous, next := l.Latest(), Listing{Slots: o.Slots}
	if view.Data != nil && o.Primary {
		logical := reconcile.LogicalSlots(view.Data, o)
		if !logical.IsZero() || !view.Data.Cluster.Status.LogicalSlots.IsZero() {
			next.Logical = &logical
		}
	}

	l.latest.Set(next)
	if !slices.Equal(previous.Synced(), next.Synced()) || !reflect.DeepEqual(previous.Logical, next.Logical) {
		l.opts.Changed.Notify()
	}
}

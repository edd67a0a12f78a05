package execute

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// slotManager lists and changes the replication slots of the running instance. A failure never blocks another step:
// the slots count as unknown for one sleepInterval, and the change is then retried.
type slotManager struct {
	client interface {
		Slots(ctx context.Context) ([]postgresql.Slot, error)
		CreateSlot(ctx context.Context, name string) error
		DropSlot(ctx context.Context, name string) error
		CreateMarkers(ctx context.Context, names []string) ([]string, error)
	}
	dataDir interface {
		RemoveUserSlots(ctx context.Context) ([]string, error)
	}
	monitor   *monitor.Monitor
	stored    *statefile.Store
	reclaimer *walReclaimer

	listed      *snapshot.Latest[[]postgresql.Slot]     // report.Progress.Slots
	logical     *snapshot.Latest[*cluster.LogicalSlots] // report.Progress.LogicalSlots
	failure     *snapshot.Latest[string]                // report.Progress.SlotError
	changed     mono.Signal
	transitions *log.Transitions

	failedAt mono.Time // zero if the last change succeeded
	// initial has each slot as it was first listed since its creation, or since the start of the keeper.
	initial snapshot.Latest[[]postgresql.Slot]
}

// list returns the slots of the observed instance, or nil if they are unknown.
func (m *slotManager) list(ctx context.Context, view clusterview.View, o postgresql.Observation) []postgresql.Slot {
	if !m.failedAt.IsZero() && m.transitions.Clock.Since(m.failedAt) < view.Settings().SleepInterval.Duration {
		return nil
	}

	ctx, cancel := view.WithRequestTimeout(ctx)
	defer cancel()
	found, err := m.client.Slots(ctx)
	if err != nil {
		m.transitions.Logger.Debug("cannot list the replication slots", zap.Error(err))
		return nil
	}
	m.reclaimer.observe(m.listed.Get(), found)
	o.Slots = found
	m.publish(view, o)

	initial := slices.Clone(found)
	for i, slot := range found {
		if earlier, ok := postgresql.FindSlot(m.initial.Get(), slot.Name); ok {
			initial[i] = earlier
		}
	}
	m.initial.Set(initial)
	return append([]postgresql.Slot{}, found...)
}

// ListLogicalSlots updates a primary's logical slots for the keeper's last info, because the successor marks only those
// that were published. It may be called only after the loops have ended.
func (e *Executor) ListLogicalSlots(ctx context.Context) {
	const timeout = 500 * time.Millisecond // a failover may be waiting for that info
	observed := e.loop.monitor.Observation()
	mayHaveSlots := postgresql.AllowsLogicalSlots(observed.MajorVersion, observed.FileParameters["wal_level"])
	if !observed.Queried || !observed.Primary || !mayHaveSlots {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	e.loop.units.slots.list(ctx, e.loop.reader.View(), observed)
}

// publish records the listed slots for the keeper's info. A change of the logical slots is published at once, because
// a slot that the sentinel has not recorded would be lost silently.
func (m *slotManager) publish(view clusterview.View, o postgresql.Observation) {
	var logical *cluster.LogicalSlots
	if view.Data != nil && o.Primary {
		if slots := reconcile.LogicalSlots(view.Data, o); !slots.IsZero() || !view.Data.Cluster.Status.LogicalSlots.IsZero() {
			logical = &slots
		}
	}
	sameCopies := slices.Equal(postgresql.SyncedSlots(m.listed.Get()), postgresql.SyncedSlots(o.Slots))
	isUnchanged := sameCopies && reflect.DeepEqual(m.logical.Get(), logical)

	m.listed.Set(o.Slots)
	m.logical.Set(logical)
	if !isUnchanged {
		m.changed.Notify()
	}
}

// mark creates markers for lost logical slots. It only logs a failure, because the record of the slots keeps the
// attempt due.
func (m *slotManager) mark(ctx context.Context, names []string) {
	if len(names) == 0 {
		return
	}
	created, err := m.client.CreateMarkers(ctx, names)
	if err != nil {
		m.transitions.LogTransition("markers", err.Error(), zap.ErrorLevel,
			"cannot mark the lost logical slots, retrying", zap.Strings("slots", names), zap.Error(err))
		return
	}
	m.transitions.LogTransition("markers", "", zap.InfoLevel, "")
	for _, name := range created {
		m.transitions.Logger.Warn("logical slot was lost, created a marker that stops its consumer", zap.String("slot", name))
	}
}

// change executes reconcile.ChangeSlots.
func (m *slotManager) change(ctx context.Context, step reconcile.ChangeSlots, cd *cluster.ClusterData) {
	repeated := !m.failedAt.IsZero()
	m.failedAt = 0
	fail := func(name string, level zapcore.Level, message string, err error) {
		if !errors.Is(ctx.Err(), context.Canceled) { // a canceled change must not hide the slots from a promotion
			m.transitions.LogTransition("slot "+name, err.Error(), level, message,
				append(slotFields(name, cd), zap.Error(err))...)
			m.failedAt = m.transitions.Clock()
			if repeated {
				m.failure.Set(message + " " + name + ", retrying: " + err.Error())
			}
		}
	}

	for _, name := range step.Drop {
		if err := m.client.DropSlot(ctx, name); err != nil {
			fail(name, zap.WarnLevel, "cannot drop replication slot", err)
			continue
		}
		m.monitor.Record(monitor.SlotDropped{Name: name})
		m.transitions.Logger.Info("replication slot dropped", slotFields(name, cd)...)
	}

	for _, name := range step.Create {
		isReplaced := func(s postgresql.Slot) bool { return s.Name == name }
		m.initial.Set(slices.DeleteFunc(slices.Clone(m.initial.Get()), isReplaced))
		if err := m.client.CreateSlot(ctx, name); err != nil {
			fail(name, zap.ErrorLevel, "cannot create replication slot", err)
			continue
		}
		m.transitions.Logger.Info("replication slot created", slotFields(name, cd)...)
	}
}

// clearFailure records that the slots are as required.
func (m *slotManager) clearFailure() {
	m.failedAt = 0
	m.failure.Set("")
}

// slotFields returns the fields with which a slot is logged: its name, and the keeper whose standby uses it, if any.
func slotFields(name string, cd *cluster.ClusterData) []zap.Field {
	fields := []zap.Field{zap.String("slot", name)}
	if dbUID, isOurs := conf.DBUID(name); isOurs && cd.KeeperOf(dbUID) != "" {
		fields = append(fields, zap.String("keeper", cd.KeeperOf(dbUID)))
	}
	return fields
}

// dropMasterSlots executes reconcile.DropMasterSlots.
func (m *slotManager) dropMasterSlots(ctx context.Context, step reconcile.DropMasterSlots) error {
	if step.Stopped {
		removed, err := m.dataDir.RemoveUserSlots(ctx)
		for _, name := range removed {
			m.transitions.Logger.Warn("replication slot of the former master dropped", zap.String("slot", name))
		}
		if err != nil {
			return err
		}
	}
	return m.stored.Update(state.MasterSlotsDropped)
}

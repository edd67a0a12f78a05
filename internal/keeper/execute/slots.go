package execute

import (
	"context"
	"errors"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// slotManager changes the replication slots of the running instance. A failure never blocks another step:
// the slots count as unknown for one sleepInterval, and the change is then retried.
type slotManager struct {
	client interface {
		CreateSlot(ctx context.Context, name string) error
		DropSlot(ctx context.Context, name string) error
		CreateMarkers(ctx context.Context, names []string) ([]string, error)
	}
	dataDir interface {
		RemoveUserSlots(ctx context.Context) ([]string, error)
	}
	monitor *monitor.Monitor
	stored  *statefile.Store

	lister      *slots.Lister
	progress    *progress.Progress
	transitions *log.Transitions

	failedAt mono.Time // zero if the last change succeeded
}

// list returns the slots of the observed instance, or nil if they are unknown.
func (m *slotManager) list(ctx context.Context, view clusterview.View, o postgresql.Observation) []postgresql.Slot {
	if !m.failedAt.IsZero() && m.transitions.Clock.Since(m.failedAt) < view.Settings().SleepInterval.Duration {
		return nil
	}
	return m.lister.List(ctx, view, o)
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
				m.progress.SetSlotError(message + " " + name + ", retrying: " + err.Error())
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
		m.lister.Forget(name)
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
	m.progress.SetSlotError("")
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

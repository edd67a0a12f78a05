package execute

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/disks"
	"stolon/internal/keeper/retention"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// retainer executes retention.Next once in each sleepInterval, and changes no slot but cluster.RetentionSlot. That is
// not a step, because the limit must also hold without the store, during a pause, and while a step waits.
type retainer struct {
	client interface {
		Slots(ctx context.Context) ([]postgresql.Slot, error)
		FreeSlots(ctx context.Context) (int, error)
		CreateSlot(ctx context.Context, name string) error
		AdvanceSlot(ctx context.Context, name string, to wal.LSN) error
		DropSlot(ctx context.Context, name string) error
	}
	reader      *clusterview.Reader
	snapshots   snapshot.Source
	disks       *disks.Monitor
	memory      *memory
	transitions *log.Transitions

	listed   *snapshot.Latest[[]postgresql.Slot] // report.Progress.Slots
	current  *snapshot.Latest[cluster.Retention] // report.Progress.Retention
	initial  *snapshot.Latest[[]postgresql.Slot] // slotManager.initial
	released mono.Signal                         // walReclaimer.released
}

func (r *retainer) run(ctx context.Context) {
	r.current.Set(r.snapshots.Stored().Retention)
	for mono.Sleep(ctx, r.reader.View().Settings().SleepInterval.Duration) {
		if !r.isEnabled() {
			continue
		}
		in, ok := r.inspect(ctx)
		if !ok {
			continue
		}

		d := retention.Next(in)
		if err := r.changeSlot(ctx, d); err == nil {
			r.transitions.LogTransition("retention slot", "", zap.InfoLevel, "")
			r.record(d)
		} else if ctx.Err() == nil {
			r.transitions.LogTransition("retention slot", "fails", zap.WarnLevel,
				"cannot change the retention slot, retrying", zap.Error(err))
		}
	}
}

// isEnabled reports whether maxRetainedWal is set, or has left something behind.
func (r *retainer) isEnabled() bool {
	current := r.current.Get()
	_, exists := postgresql.FindSlot(r.listed.Get(), cluster.RetentionSlot)
	return exists || current.SystemID != "" || retention.Limit(r.reader.View().Data, current) != 0
}

// inspect returns false if the instance doesn't answer, or is being promoted, which no optional query may delay.
func (r *retainer) inspect(ctx context.Context) (retention.Input, bool) {
	reported := r.readMasterReport(ctx) // first, because an unreachable store takes long
	s := r.snapshots.Load()
	master := s.MasterDB()
	awaitsPromotion := master != nil && master.Spec.Role == cluster.RoleMaster && !s.Instance.Primary
	if !s.Instance.Queried || awaitsPromotion {
		return retention.Input{}, false
	}

	in := retention.Input{
		Now: time.Now(), Data: s.Cluster.Data, Observed: s.Instance, Disk: cluster.WALVolume(r.disks.Volumes()),
		Previous: r.current.Get(), Reported: reported,
	}
	if db := s.Cluster.DB(); db != nil && s.Stored.DB.Holds(db.UID) {
		in.DB = db
	}

	ctx, cancel := s.Cluster.WithRequestTimeout(ctx)
	defer cancel()
	var err error
	if in.FreeSlots, err = r.client.FreeSlots(ctx); err == nil {
		in.Observed.Slots, err = r.client.Slots(ctx)
	}
	if err != nil {
		r.transitions.Logger.Debug("cannot inspect the retention slot", zap.Error(err))
		return retention.Input{}, false
	}
	in.InitialSlots = r.initial.Get() // last, in case a slot has just been created again
	return in, true
}

// readMasterReport returns retention.Input.Reported.
func (r *retainer) readMasterReport(ctx context.Context) cluster.Retention {
	view := r.reader.View()
	if view.Data == nil || view.Data.Master() == nil || view.MasterDB() != nil {
		return cluster.Retention{}
	}

	info, err := r.reader.Store().KeeperRecord(view.Data.Master().Spec.KeeperUID).Get(ctx)
	if err != nil || info.Value == nil { // the publisher reports an unreachable store
		return cluster.Retention{}
	}
	return info.Value.Retention
}

func (r *retainer) changeSlot(ctx context.Context, d retention.Decision) error {
	ctx, cancel := r.reader.View().WithRequestTimeout(ctx)
	defer cancel()

	if d.Drop {
		if err := r.client.DropSlot(ctx, cluster.RetentionSlot); err != nil {
			return err
		}
		r.transitions.Logger.Info("replication slot dropped", zap.String("slot", cluster.RetentionSlot))
	}
	if d.Create {
		if err := r.client.CreateSlot(ctx, cluster.RetentionSlot); err != nil {
			return err
		}
		r.transitions.Logger.Info("replication slot created", zap.String("slot", cluster.RetentionSlot))
	}
	if d.AdvanceTo != 0 {
		return r.client.AdvanceSlot(ctx, cluster.RetentionSlot, d.AdvanceTo)
	}
	return nil
}

// record logs, publishes and saves the result of an executed decision.
func (r *retainer) record(d retention.Decision) {
	for _, need := range d.Retention.Needs {
		previous, _ := r.current.Get().Need(need.WALConsumer)
		if need.IsAbandoned() && !previous.IsAbandoned() {
			r.transitions.Logger.Warn("WAL is no longer retained for an absent consumer",
				zap.String("consumer", need.Name()), zap.Stringer("lsn", need.Position))
		}
	}
	if d.Checkpoint {
		r.released.Notify()
	}

	r.current.Set(d.Retention)
	r.memory.trySave("retention", func(s *state.State) { s.Retention = d.Retention })
}

package slots

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/slots/retention"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// Retainer executes retention.Next once in each sleepInterval, and changes no slot but cluster.RetentionSlot. That is
// not a step, because the limit must also hold without the store, during a pause, and while a step waits.
type Retainer struct {
	opts      Options
	lister    *Lister
	reclaimer *Reclaimer
	current   snapshot.Latest[cluster.Retention]
}

// NewRetainer returns a Retainer that is not running yet.
func NewRetainer(o Options, lister *Lister, reclaimer *Reclaimer) *Retainer {
	return &Retainer{opts: o, lister: lister, reclaimer: reclaimer}
}

// Latest returns the result of the last decision. It may be called concurrently with Run.
func (r *Retainer) Latest() cluster.Retention { return r.current.Get() }

// Run creates, advances and drops the slot, until ctx ends.
func (r *Retainer) Run(ctx context.Context) {
	r.current.Set(r.opts.Snapshots.Stored().Retention)
	for mono.Sleep(ctx, r.opts.Cluster.View().Settings().SleepInterval.Duration) {
		if !r.isEnabled() {
			continue
		}
		in, ok := r.inspect(ctx)
		if !ok {
			continue
		}

		d := retention.Next(in)
		if err := r.changeSlot(ctx, d); err == nil {
			r.opts.Transitions.LogTransition("retention slot", "", zap.InfoLevel, "")
			r.record(d)
		} else if ctx.Err() == nil {
			r.opts.Transitions.LogTransition("retention slot", "fails", zap.WarnLevel,
				"cannot change the retention slot, retrying", zap.Error(err))
		}
	}
}

// isEnabled reports whether maxRetainedWal is set, or has left something behind.
func (r *Retainer) isEnabled() bool {
	current := r.current.Get()
	_, exists := postgresql.FindSlot(r.lister.Latest().Slots, cluster.RetentionSlot)
	return exists || current.SystemID != "" || retention.Limit(r.opts.Cluster.View().Data, current) != 0
}

// inspect returns false if the instance doesn't answer, or is being promoted, which no optional query may delay.
func (r *Retainer) inspect(ctx context.Context) (retention.Input, bool) {
	reported := r.readMasterReport(ctx) // first, because an unreachable store takes long
	s := r.opts.Snapshots.Load()
	master := s.MasterDB()
	awaitsPromotion := master != nil && master.Spec.Role == cluster.RoleMaster && !s.Instance.Primary
	if !s.Instance.Queried || awaitsPromotion {
		return retention.Input{}, false
	}

	in := retention.Input{
		Now: time.Now(), Data: s.Cluster.Data, Observed: s.Instance, Disk: cluster.WALVolume(r.opts.Volumes()),
		Previous: r.current.Get(), Reported: reported,
	}
	if db := s.Cluster.DB(); db != nil && s.Stored.DB.Holds(db.UID) {
		in.DB = db
	}

	ctx, cancel := s.Cluster.WithRequestTimeout(ctx)
	defer cancel()
	var err error
	if in.FreeSlots, err = r.opts.Client.FreeSlots(ctx); err == nil {
		in.Observed.Slots, err = r.opts.Client.Slots(ctx)
	}
	if err != nil {
		r.opts.Transitions.Logger.Debug("cannot inspect the retention slot", zap.Error(err))
		return retention.Input{}, false
	}
	in.InitialSlots = r.lister.initial.Get() // last, in case a slot has just been created again
	return in, true
}

// readMasterReport returns retention.Input.Reported.
func (r *Retainer) readMasterReport(ctx context.Context) cluster.Retention {
	view := r.opts.Cluster.View()
	if view.Data == nil || view.Data.Master() == nil || view.MasterDB() != nil {
		return cluster.Retention{}
	}

	info, err := r.opts.Cluster.Store().KeeperRecord(view.Data.Master().Spec.KeeperUID).Get(ctx)
	if err != nil || info.Value == nil { // the publisher reports an unreachable store
		return cluster.Retention{}
	}
	return info.Value.Retention
}

func (r *Retainer) changeSlot(ctx context.Context, d retention.Decision) error {
	ctx, cancel := r.opts.Cluster.View().WithRequestTimeout(ctx)
	defer cancel()

	if d.Drop {
		if err := r.opts.Client.DropSlot(ctx, cluster.RetentionSlot); err != nil {
			return err
		}
		r.opts.Transitions.Logger.Info("replication slot dropped", zap.String("slot", cluster.RetentionSlot))
	}
	if d.Create {
		if err := r.opts.Client.CreateSlot(ctx, cluster.RetentionSlot); err != nil {
			return err
		}
		r.opts.Transitions.Logger.Info("replication slot created", zap.String("slot", cluster.RetentionSlot))
	}
	if d.AdvanceTo != 0 {
		return r.opts.Client.AdvanceSlot(ctx, cluster.RetentionSlot, d.AdvanceTo)
	}
	return nil
}

// record logs, publishes and saves the result of an executed decision.
func (r *Retainer) record(d retention.Decision) {
	for _, need := range d.Retention.Needs {
		previous, _ := r.current.Get().Need(need.WALConsumer)
		if need.IsAbandoned() && !previous.IsAbandoned() {
			r.opts.Transitions.Logger.Warn("WAL is no longer retained for an absent consumer",
				zap.String("consumer", need.Name()), zap.Stringer("lsn", need.Position))
		}
	}
	if d.Checkpoint {
		r.reclaimer.released.Notify()
	}

	r.current.Set(d.Retention)
	if err := r.opts.Stored.Update(func(s *state.State) { s.Retention = d.Retention }); err != nil {
		r.opts.Transitions.LogTransition("retention", err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
	}
}

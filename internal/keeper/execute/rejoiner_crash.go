package execute

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

// recordCrash executes reconcile.RecordCrash. If the WAL can't be read, it returns the error. Before a start, the
// step is then repeated. A resync instead records the crash without an end, and so replaces the data and keeps it.
func (r *rejoiner) recordCrash(ctx context.Context, in reconcile.Input, step reconcile.RecordCrash) error {
	end, readErr := r.dataDir.WALEndAtCrash(ctx, step.Timeline, step.End)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if readErr == nil { // that call has ended the orphaned backends
		r.memory.apply(reconcile.OwnReadLeaseEnded(in.Stored.DB.UID))
	}

	redo := in.Observed.Redo
	if readErr != nil {
		readErr = fmt.Errorf("find the end of the crashed primary's WAL: %w", readErr)
		if in.Stored.DB.Holds(step.DB.UID) {
			return readErr // the recorded end stays, because the files no longer show it after the recovery
		}
		redo = 0
	}
	crash := state.Crash{Phase: step.Phase, Timeline: end.Timeline, End: end.Position, Redo: redo}
	if err := r.stored.Update(state.CrashRecorded(crash)); err != nil {
		return err
	}
	r.monitor.Record(monitor.WALEndKnown{End: end})

	if readErr != nil {
		r.memory.apply(reconcile.WALEndNotFound(step.DB))
		return readErr
	}
	if end.Position != in.Stored.Crash.End {
		r.log.Info("the data has crashed as a primary, and must be rewound or replaced before it follows another db",
			zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
	}
	return nil
}

// recoverCrash executes reconcile.RecoverCrash.
func (r *rejoiner) recoverCrash(ctx context.Context, step reconcile.RecoverCrash) outcome {
	if err := r.stored.Update(state.CrashRecoveryBegun); err != nil {
		return retry(err)
	}

	err := r.dataDir.RecoverCrash(ctx, step.Config, r.stored.State().Crash.End, func(line string) {
		r.log.Info("crash recovery", zap.String("output", line))
		r.activity.RecordProgress()
	})
	if err != nil && ctx.Err() != nil {
		return retry(ctx.Err())
	}
	if err != nil {
		return r.judgeFailedStart(step.Run, err)
	}
	return success()
}

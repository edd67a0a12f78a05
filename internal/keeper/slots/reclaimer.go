package slots

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/mono"
)

// Reclaimer requests a checkpoint when a replication slot that retained much WAL has been dropped, by anyone, or when
// the Retainer has released WAL. PostgreSQL removes WAL only at a checkpoint, and the disk may be full before the next
// one. The checkpoint is not a step, because it may take minutes.
type Reclaimer struct {
	opts     Options
	released mono.Signal
}

// NewReclaimer returns a Reclaimer that is not running yet.
func NewReclaimer(o Options) *Reclaimer { return &Reclaimer{opts: o, released: mono.NewSignal()} }

// Run executes the checkpoints until ctx ends. A failed checkpoint is not repeated, because PostgreSQL's own
// checkpoints follow.
func (r *Reclaimer) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.released:
		}

		r.opts.Transitions.Logger.Info("requesting a checkpoint to remove the WAL that a replication slot has released")
		if err := r.opts.Client.Checkpoint(ctx, false); err != nil && ctx.Err() == nil {
			r.opts.Transitions.Logger.Warn("the checkpoint has failed, so that WAL stays until the next one", zap.Error(err))
		}
	}
}

package execute

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
)

// commitProofTimeout is how long test commits are repeated before checkpoints take their place. A checkpointer that is
// behind its schedule reads a new list only after its checkpoint, so this is the default of checkpoint_timeout.
const commitProofTimeout = 5 * time.Minute

// commitProber makes the test commits that show whether a list of synchronous standbys is in force, and can put an
// empty one into force.
type commitProber interface {
	ReleaseCommits(ctx context.Context) error
	EndRelease(ctx context.Context) error
	CommitIgnoresStandbys(ctx context.Context) (bool, error)
	CommitAwaitsStandby(ctx context.Context) (bool, error)
}

// releaseCommits executes reconcile.ReleaseCommits.
func (r *reloader) releaseCommits(ctx context.Context, step reconcile.ReleaseCommits) error {
	r.log.Info("asking the commit guard to release commits", zap.Stringer("why", step.Reason))
	r.memory.apply(reconcile.ReleaseBegun)
	if err := r.sql.ReleaseCommits(ctx); err != nil {
		return err
	}
	r.memory.apply(reconcile.CommitsReleased)
	return nil
}

// prepareProof returns how a list can be proven to be in force. It must be called before that list is written.
func (r *reloader) prepareProof(ctx context.Context, planned reconcile.ListProof) (reconcile.ListProof, error) {
	if planned == reconcile.ByCheckpoints && r.monitor.Observation().Primary {
		// A release that has timed out, or that an earlier process has begun, could still undo the new list.
		return planned, r.sql.EndRelease(ctx)
	}
	if planned != reconcile.AfterIgnoringCommit {
		return planned, nil
	}

	ctx, cancel := r.reader.View().WithRequestTimeout(ctx)
	defer cancel()
	if ignores, err := r.sql.CommitIgnoresStandbys(ctx); !ignores {
		r.log.Info("commits may still wait for the previous synchronous standbys, so the new ones need checkpoints",
			zap.Error(err))
		return reconcile.ByCheckpoints, nil
	}
	r.memory.apply(reconcile.CommitIgnoredStandbys)
	return reconcile.ByWaitingCommit, nil
}

// proveList returns when commits wait for the list of synchronous standbys that was reloaded (protocol.md K29).
func (r *reloader) proveList(ctx context.Context, proof reconcile.ListProof) error {
	if proof == reconcile.ByWaitingCommit {
		err := r.awaitWaitingCommit(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		r.log.Info("no test commit was seen to wait for the synchronous standbys, so they need checkpoints", zap.Error(err))
	}

	// The first checkpoint may have been about to begin at the reload. The checkpointer reads the changed
	// settings before it begins the second (CheckpointerMain in checkpointer.c).
	for range 2 {
		if err := r.sql.Checkpoint(ctx, false); err != nil {
			return err
		}
	}
	return nil
}

// awaitWaitingCommit makes test commits until one is seen to wait for a standby. Most waits are too short for that, so
// the first tests follow each other closely.
func (r *reloader) awaitWaitingCommit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commitProofTimeout)
	defer cancel()

	for pause := settingPollInterval; ; pause = min(pause+pause/8, time.Second) {
		if waits, err := r.sql.CommitAwaitsStandby(ctx); waits || err != nil {
			return err
		}
		if !mono.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

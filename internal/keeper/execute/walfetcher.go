package execute

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// fetchedWALInterval is how often a standby is observed while it is offered WAL, and is woken if it waits.
	fetchedWALInterval = 250 * time.Millisecond
	// fetchedWALAttempts is how often the standby is woken without advancing, before the WAL is withdrawn.
	fetchedWALAttempts = int(replayStallTimeout / fetchedWALInterval)
	// fetchedWALTimeout is when the WAL is withdrawn if replay doesn't advance for another reason, such as a pause.
	fetchedWALTimeout = 5 * time.Minute
)

// errNotReplayed means that a standby has replayed none of the records that it was offered.
var errNotReplayed = errors.New("PostgreSQL doesn't replay the WAL from the archive")

// recoveryWaker makes a standby look for WAL at once, instead of after wal_retrieve_retry_interval.
type recoveryWaker interface {
	WakeRecovery(ctx context.Context) error
}

// walFetcher runs the user's restore_command, and lets the running standby replay the segments that it returns.
type walFetcher struct {
	process interface {
		recoveryWaker
		EndConnectionAttempt() error
	}
	dataDir interface {
		FetchWAL(ctx context.Context, missing postgresql.MissingWAL) (postgresql.FetchedWAL, error)
		WithdrawWAL() error
	}

	monitor   *monitor.Monitor
	snapshots snapshot.Source
	memory    *Memory
	canceler  *canceler
	log       *zap.Logger
	clock     mono.Clock
}

// execute executes reconcile.FetchArchivedWAL. The step is canceled as soon as the keeper may have anything else to do,
// so that a restore_command that hangs delays nothing (protocol.md K33).
func (f *walFetcher) execute(ctx context.Context, step reconcile.FetchArchivedWAL) error {
	began := f.snapshots.Load()
	f.canceler.require(func() bool { return stillAwaitsArchive(f.snapshots.Load(), step, began) })

	fetched, replayed, err := f.fetchAndReplay(ctx, step.Missing)
	if hasMore := fetched.Segments == postgresql.MaxFetchedSegments && replayed > step.Missing.Position; !hasMore {
		f.memory.apply(reconcile.ArchiveRead(f.clock()))
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// fetchAndReplay fetches segments, and offers them until the standby has replayed what it can (protocol.md K26).
// It returns the position that replay has reached.
func (f *walFetcher) fetchAndReplay(
	ctx context.Context, missing postgresql.MissingWAL,
) (fetched postgresql.FetchedWAL, replayed wal.LSN, err error) {
	defer func() { err = errors.Join(err, f.dataDir.WithdrawWAL()) }()

	fetched, fetchErr := f.dataDir.FetchWAL(ctx, missing)
	if fetched.Segments == 0 {
		return fetched, missing.Position, fetchErr
	}
	f.log.Info("fetched WAL from the archive",
		zap.Int("segments", fetched.Segments), zap.Stringer("from", missing.Position))

	err = f.monitor.WhileAdvancing(ctx, fetchedWALTimeout, func(ctx context.Context) (err error) {
		replayed, err = f.awaitFetchedWAL(ctx, missing, fetched.End)
		return err
	})
	switch {
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		err = nil // replay is paused or delayed, and the rest is fetched again when it needs that
	case err != nil:
		err = fmt.Errorf("replay the WAL from the archive up to %s: %w", fetched.End, err)
	case replayed < fetched.End && replayed <= missing.Position && fetchErr == nil:
		err = fmt.Errorf("%w after %s", errNotReplayed, replayed)
	}
	return fetched, replayed, errors.Join(fetchErr, err)
}

// awaitFetchedWAL returns the replay position once the standby has reached end, or stalls although it is woken.
func (f *walFetcher) awaitFetchedWAL(ctx context.Context, missing postgresql.MissingWAL, end wal.LSN) (wal.LSN, error) {
	// If the offer has no new complete record, replay can't show that it was installed, so all attempts are made. The
	// standby needs the beginning of that record even if it can only stream the rest.
	endSuffices := end > missing.Position || missing.Final

	tick := time.NewTicker(fetchedWALInterval)
	defer tick.Stop()
	var replayed wal.LSN
	for attempts := 0; attempts < fetchedWALAttempts; {
		var o postgresql.Observation
		if err := f.monitor.Await(ctx, func(latest postgresql.Observation) bool { o = latest; return true }); err != nil {
			return replayed, err
		}
		if o.Replayed > replayed {
			replayed, attempts = o.Replayed, 0
		}

		if replayedAll := o.AwaitsWAL && replayed >= end && endSuffices; replayedAll || o.Primary {
			return replayed, nil
		}
		if o.AwaitsWAL || o.Connecting {
			attempts++
			var err error
			if o.Connecting && replayed < end {
				err = f.process.EndConnectionAttempt() // it takes the offer only afterwards, and an attempt may hang
			} else {
				err = f.process.WakeRecovery(ctx)
			}
			if err != nil {
				f.log.Debug("cannot wake recovery for the WAL from the archive", zap.Error(err))
			}
		}

		select {
		case <-ctx.Done():
			return replayed, ctx.Err()
		case <-tick.C:
		}
	}
	return replayed, nil
}

// stillAwaitsArchive reports whether the standby still can't stream, and nothing new is required of it.
func stillAwaitsArchive(s snapshot.Snapshot, step reconcile.FetchArchivedWAL, began snapshot.Snapshot) bool {
	db := s.Cluster.DB()
	sameSpec := db != nil && db.UID == step.DB.UID && db.Generation == step.DB.Generation
	samePause := s.Cluster.PauseID() == began.Cluster.PauseID()
	for kind, op := range s.Cluster.Requests.Operations {
		if op.ID != began.Cluster.Requests.Operations[kind].ID {
			return false
		}
	}
	if !sameSpec || !samePause {
		return false
	}
	// Replay may need another step: a restart with higher limits, or a reload without recovery_min_apply_delay.
	delaysCommits := s.Instance.ReplayWait == cluster.ReplayDelayed && conf.CommitsNeed(s.Cluster.Data, db)
	if s.Instance.LimitsTooLow || delaysCommits {
		return false
	}
	// A WAL receiver appears briefly at each attempt to stream WAL that the followed DB has removed.
	streams := s.Instance.ReceiverUp && s.Instance.Position >= step.Missing.Until
	return s.Instance.IsStandby() && !streams
}

package execute

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

func (r *rejoiner) estimateSpace(ctx context.Context, from postgresql.Source) (postgresql.Space, error) {
	return r.dataDir.EstimateSpace(ctx, r.credentials.AsSuperuser(from))
}

// ensureSpace makes space for a base backup beside the old data or, if the operator allows that or the data is
// disposable, in its place. If that is impossible it returns an error, before the base backup could fill the disk.
func (r *rejoiner) ensureSpace(
	ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source,
) (postgresql.Space, error) {
	space, err := r.estimateSpace(ctx, from)
	if err != nil {
		return space, err
	}
	if space.Needed > space.Free && !space.Estimated && len(space.Asides) > 0 {
		if _, err := r.oldData.removeRedundant(ctx, followedData(in, step), 0); err != nil {
			return space, err
		}
		if space, err = r.estimateSpace(ctx, from); err != nil {
			return space, err
		}
	}

	var note state.AsideNote
	var disposable, rewindable bool
	if space.Needed > space.Free {
		if note, disposable, err = r.isDisposable(ctx, in, step); err != nil {
			return space, err
		}
		rewindable = reconcile.LacksUsePgrewind(in, step) && r.dataDir.CheckRewind(ctx, step.Fork.Master) == nil
	}
	operatorAllows := r.withoutAside && !r.stored.State().Rejoin.KeepOldData
	removeFirst, err := planSpace(space, disposable || operatorAllows, rewindable)
	if err != nil {
		r.memory.apply(reconcile.StepBlocked(&event.Problem{Code: event.KeeperRefuses, Text: err.Error()}))
		return space, err
	}
	r.memory.apply(reconcile.StepBlocked(nil))
	if !removeFirst {
		return space, nil
	}

	log := r.log.With(zap.Uint64("needed", space.Needed), zap.Uint64("free", space.Free), zap.Uint64("old", space.Current))
	if !disposable {
		log.Warn("removing the old data directory before the base backup, as --resync-without-aside allows")
		return space, r.oldData.removeCurrent(ctx)
	}

	// With its note, the directory is still removed if the keeper is interrupted in between.
	log.Warn("removing the old data before the base backup: the master has all that pg_rewind would keep")
	if err := r.oldData.moveAside(ctx, note); err != nil {
		return space, err
	}
	_, err = r.oldData.removeRedundant(ctx, followedData(in, step), 0)
	return space, err
}

// isDisposable reports whether the data may be removed before its replacement is complete, because it was rewound, or
// is replaced in place of a rewind (protocol.md K9). If so, note describes the data.
func (r *rejoiner) isDisposable(
	ctx context.Context, in reconcile.Input, step reconcile.Resync,
) (note state.AsideNote, disposable bool, err error) {
	if !r.stored.State().IsRewound() && !step.DiscardsDiverged {
		return note, false, nil
	}
	if note, err = r.describeReplaced(ctx, step); err != nil {
		return note, false, err
	}
	if !step.DiscardsDiverged {
		disposable, err = r.mayOverwrite(ctx, in, step, note)
		return note, disposable, err
	}

	// The note ends where a rewind would have cut the data. No other standby is required: after a failover, the source
	// is often the only other instance, and commits may wait for this one.
	own := step.Found.Own
	if common := wal.CommonEnd(own, step.Found.Source); common != 0 {
		note.Timeline = own.TimelineAt(common - 1)
		note.Position = common
	}
	if in.Data.DBs[step.FollowedDB].Status.Healthy {
		disposable, err = r.oldData.isRedundant(ctx, note, followedData(in, step))
	}
	return note, disposable, err
}

// planSpace reports whether the old data must be removed before a base backup, or returns why the
// backup doesn't fit. rewindable means that usePgrewind would make the backup unnecessary.
//
// Data that was set aside earlier never counts as free space, because it may be the only copy of some
// transactions. Nor does the old data while the source doesn't respond: it may be the last copy.
func planSpace(s postgresql.Space, mayRemoveOldData, rewindable bool) (removeFirst bool, err error) {
	fitsInPlace := s.Needed <= s.Free+s.Current
	switch {
	case s.Needed <= s.Free:
		return false, nil
	case mayRemoveOldData && s.Current == 0:
		return false, nil // the backup may fit on a file system that compresses, and there is no data to lose
	case s.Estimated:
		return false, fmt.Errorf("no space for a base backup: %s has %s free, less than the old data takes (%s), "+
			"and nothing is removed while the superuser cannot query the source",
			s.Path, megabytes(s.Free), megabytes(s.Current))
	case mayRemoveOldData && fitsInPlace:
		return true, nil
	}

	message := fmt.Sprintf("no space for a base backup: it needs %s beside the old data, and %s has %s free; "+
		"free some space there", megabytes(s.Needed), s.Path, megabytes(s.Free))
	if len(s.Asides) > 0 {
		var asides []string
		for _, a := range s.Asides {
			asides = append(asides, a.Name+" ("+megabytes(a.Bytes)+")")
		}
		message += ", for example by removing data that was set aside, unless you need the transactions " +
			"in it that the cluster may lack: " + strings.Join(asides, ", ")
	}
	if fitsInPlace {
		message += fmt.Sprintf(", or start the keeper with --resync-without-aside, "+
			"which removes the old data (%s) before the base backup", megabytes(s.Current))
	} else if s.Current == 0 {
		message += ", or start the keeper with --resync-without-aside to try anyway"
	}
	if rewindable {
		message += ", or set usePgrewind in the cluster spec, which needs no second copy, " +
			"but discards the diverged commits that only the old data has"
	}
	return false, errors.New(message)
}

func megabytes(n uint64) string { return fmt.Sprintf("%.1f MB", float64(n)/1e6) }

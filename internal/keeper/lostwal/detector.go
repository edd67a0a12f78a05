// Package lostwal finds out whether a keeper's data has lost WAL, as when its disk was restored
// from an older state (doc/protocol.md K14).
package lostwal

import (
	"context"
	"encoding/json"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/publish"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

// Detector notes how far the data was published to have replayed, and finds out whether it
// still reaches that.
type Detector struct {
	opts Options
	*log.Transitions

	// sem is held while what is noted is read and changed.
	sem chan struct{}
	// checked is the revision of the last publication before the last start: what it told
	// of the data is checked already. Below sem.
	checked int64
}

// Options is what a Detector needs.
type Options struct {
	Transitions *log.Transitions
	Store       *store.Client
	Cluster     *clusterview.Reader
	Saved       *statefile.Store
	Publisher   *publish.Publisher
	Published   mono.Signal // rings after each publication
	// Reaches reports whether the data directory, which no postmaster uses, holds every record
	// that ends at or before position.
	HasWALUpTo func(ctx context.Context, position wal.LSN) (bool, error)
}

// New returns a Detector that has noted nothing yet.
func New(o Options) *Detector {
	return &Detector{opts: o, Transitions: o.Transitions, sem: make(chan struct{}, 1)}
}

// LostPosition returns the position that the db was published to have replayed, when the
// data directory doesn't reach it any more: its disk was restored from an older state,
// or has lost writes (doc/protocol.md K14). It returns 0 when all is there. The
// keeper's own files may have gone back together with the data, so what the sentinels
// have recorded is compared as well.
func (d *Detector) LostPosition(ctx context.Context, run reconcile.Run, master bool) (wal.LSN, error) {
	if c := run.Config.Recovery; c != nil && c.RestoreCommand != nil && *c.RestoreCommand != "" {
		return 0, nil // an archive has the rest
	}
	select {
	case d.sem <- struct{}{}:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	defer func() { <-d.sem }()
	d.checked = d.opts.Publisher.Last().Revision
	known, stored := d.opts.Saved.State().Reached, cluster.Replayed{}
	if known.DB != run.DB.UID {
		known = state.Reached{DB: run.DB.UID}
	}
	stored, err := d.stored(ctx, run.DB.UID)
	if err != nil {
		return 0, err
	}
	if next := withoutRecorded(known, stored); next != known {
		known = next
		if err := d.opts.Saved.Update(func(s *state.State) { s.Reached = known }); err != nil {
			return 0, err
		}
	}
	position := max(known.Position, stored.Position, stored.Attested)
	if position == 0 {
		return 0, nil
	}
	complete, err := d.opts.HasWALUpTo(ctx, position)
	if err != nil && ctx.Err() == nil {
		d.Logger.Warn("cannot tell whether the data directory is complete, taking it for so", zap.Error(err))
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if complete {
		if known.Lost != 0 && position >= known.Lost {
			known.Lost, known.Losses = 0, 0 // it is all there, be it again
			return 0, d.opts.Saved.Update(func(s *state.State) { s.Reached = known })
		}
		return 0, nil
	}
	d.Logger.Error("the data directory has lost WAL: its disk was restored from an older state, or has lost writes",
		zap.String("db", run.DB.UID), zap.Stringer("reported", position))
	known.Lost, known.Losses = position, stored.Losses
	if !master {
		known.Position = 0 // from here on it counts from the beginning
	}
	return position, d.opts.Saved.Update(func(s *state.State) { s.Reached = known })
}

// stored returns what the sentinels recorded of the db.
func (d *Detector) stored(ctx context.Context, dbUID string) (cluster.Replayed, error) {
	kv, err := d.opts.Cluster.ReadKey(ctx, d.opts.Store.ExtKey(cluster.ExtReplayed))
	if err != nil || kv == nil {
		return cluster.Replayed{}, err
	}
	var all cluster.ReplayedRecord
	if err := json.Unmarshal(kv.Value, &all); err != nil {
		return cluster.Replayed{}, fmt.Errorf("read how far the dbs had come: %w", err)
	}
	master := ""
	if cd := d.opts.Cluster.View().Data; cd != nil {
		master = cd.Cluster.Status.Master
	}
	return all.ValidUnder(master)[dbUID], nil
}

// Run records after each publication what was published last. No publication waits
// for it: a disk that stalls would silence the keeper.
func (d *Detector) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.opts.Published:
		}
		d.recordPublished(ctx)
	}
}

// recordPublished records what was published last, for the next start.
func (d *Detector) recordPublished(ctx context.Context) {
	select {
	case d.sem <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() { <-d.sem }()
	published := d.opts.Publisher.Last()
	if published.Revision <= d.checked {
		return
	}
	st, cd := published.Info.PostgresState, d.opts.Cluster.View().Data
	if st == nil || st.ReplayPos == 0 || cd != nil && clusterview.RouteCut(cd) {
		return // an election must not wait for the disk
	}
	known, err := d.withPublished(ctx, st)
	if err == nil {
		err = d.opts.Saved.Update(func(s *state.State) { s.Reached = known })
	}
	if err != nil && ctx.Err() == nil {
		d.LogTransition("reached", err.Error(), zap.WarnLevel, "cannot note how far the data has come", zap.Error(err))
	}
}

// withPublished adds what was published to what is known. A loss is published until
// a sentinel has recorded it.
func (d *Detector) withPublished(ctx context.Context, st *cluster.PostgresState) (state.Reached, error) {
	known := d.opts.Saved.State().Reached
	if known.DB != st.UID {
		known = state.Reached{DB: st.UID}
	}
	known.Position = max(known.Position, st.ReplayPos)
	if known.Lost != 0 && st.LostWAL != 0 {
		stored, err := d.stored(ctx, st.UID)
		if err != nil {
			return known, err
		}
		known = withoutRecorded(known, stored)
	}
	return known, nil
}

// withoutRecorded returns known without a loss that a sentinel has recorded. Told again it
// would count as another one.
func withoutRecorded(known state.Reached, stored cluster.Replayed) state.Reached {
	if stored.Losses > known.Losses {
		known.Lost, known.Losses = 0, 0
	}
	return known
}

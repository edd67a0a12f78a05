package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/archive/policy"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// standbyInterval is the shortest time between two passes over a standby's pg_wal.
const standbyInterval = 100 * time.Millisecond

var errSpoolFull = errors.New("the WAL spool has reached half of the free disk space")

// Preserve spools the files of the stopped instance that may be missing from the archive, and takes them from its
// own archiver. Call it before the instance is started as a standby or, with resync, turned into another DB's.
// Don't continue after an error. It doesn't wait for the archive, and does nothing for the master.
func (a *Archiver) Preserve(ctx context.Context, resync bool) error {
	if a.opts.WAL == nil {
		return nil
	}
	s := a.opts.State()
	if !s.archives() || s.isMaster() {
		return nil
	}
	if s.isStandbyCluster() && !resync {
		return nil // with archive_mode=always each standby keeps what it has not archived itself
	}

	a.collecting.Lock()
	defer a.collecting.Unlock()
	if err := a.collectStopped(ctx, s); err != nil {
		return fmt.Errorf("spool unarchived WAL: %w", err)
	}
	return nil
}

// collect is one pass over the files of an instance that the keeper isn't about to change. It returns the
// pause before the next one.
func (a *Archiver) collect(ctx context.Context) (pause time.Duration, err error) {
	a.collecting.Lock()
	defer a.collecting.Unlock()

	pause = interval
	switch s := a.opts.State(); { // not before the lock: the data may be rewound as soon as Preserve returns
	case !s.archives():
	case s.Sample != nil:
		pause, err = a.collectRunning(ctx, s)
	case !s.Running && s.Data.DBOf(a.opts.KeeperUID) == nil: // a spare, which may never be started
		err = a.collectStopped(ctx, s)
	}
	a.updateStatus(func(status *cluster.ArchiveStatus) { status.SpoolFull = errors.Is(err, errSpoolFull) })
	return pause, err
}

// ownsData reports whether the data directory is that of one of this cluster's DBs. While it is being turned into
// another DB's, it gets only WAL that its source has.
func (s State) ownsData() bool {
	return s.Local.Origin.ClusterUID == s.Data.Cluster.UID && s.Local.DB.UID != "" && !s.Local.DB.Initializing
}

// source returns the DB whose history the data has.
func (s State) source() string {
	if s.Local.Promotion.DB == s.Local.DB.UID {
		return s.Local.DB.UID
	}
	return cmp.Or(s.Local.Followed.DB, s.Local.DB.UID)
}

func (s State) keepSize() uint64 {
	return policy.KeepSize(cmp.Or(s.parameter("wal_keep_size"), conf.DefaultKeepSize))
}

// collectStopped spools the files of a stopped instance. The caller holds a.collecting.
func (a *Archiver) collectStopped(ctx context.Context, s State) error {
	if !s.ownsData() {
		return nil
	}
	listing, err := a.opts.WAL.List()
	if err != nil {
		return err
	}
	promotedByHand := s.Local.Followed.Standby && !listing.Standby // its data is kept (doc/protocol.md K9)
	if listing.Unrecovered || promotedByHand {
		return nil
	}
	ledger, err := a.ledger.get(ctx, s.Data.Cluster.UID)
	if err != nil {
		return err
	}

	stopped := policy.Stopped{WasPrimary: !listing.Standby, Redo: listing.Redo, KeepSize: s.keepSize()}
	return a.apply(ctx, s, listing, ledger, policy.WhileStopped(listing.Directory, ledger, stopped))
}

// collectRunning spools the files of an instance that has a Sample, and returns the pause before the next pass.
// The caller holds a.collecting.
func (a *Archiver) collectRunning(ctx context.Context, s State) (pause time.Duration, err error) {
	replacedPrimary := s.Sample.Primary && !s.isMaster()
	if !s.ownsData() || replacedPrimary {
		return interval, nil
	}
	listing, err := a.opts.WAL.List()
	if err != nil {
		return interval, err
	}
	ledger, err := a.ledger.get(ctx, s.Data.Cluster.UID)
	if err != nil {
		return interval, err
	}

	running := policy.Running{
		Primary:     s.Sample.Primary,
		Timeline:    s.Sample.TimelineID,
		Position:    s.Sample.Position,
		Replayed:    s.Sample.Replayed,
		KeepSize:    s.keepSize(),
		HasArchiver: s.hasArchiver(),
	}
	if master := s.routed(); master != nil {
		running.MasterTimeline = master.Status.TimelineID
	}
	if err := a.apply(ctx, s, listing, ledger, policy.WhileRunning(listing.Directory, ledger, running)); err != nil {
		return interval, err
	}
	if running.Primary {
		return interval, nil
	}
	// A standby that keeps few segments recycles them sooner, and one that keeps many makes a pass expensive.
	return standbyInterval * time.Duration(1+len(listing.Entries)/128), nil
}

// apply carries out the actions in order.
func (a *Archiver) apply(
	ctx context.Context, s State, listing postgresql.WALListing, ledger policy.Ledger, actions []policy.Action,
) error {
	if len(actions) == 0 {
		return nil
	}
	spool := spoolOf(a.opts.DataDir, s.Data.Cluster.UID)
	spooled, err := spool.list()
	if err != nil {
		return err
	}
	var size uint64
	present := map[string]bool{}
	for _, f := range spooled {
		size += uint64(f.End - f.Start)
		if f.Source == s.source() || slices.Contains(ledger.Masters, f.Source) { // else it may be another timeline's
			present[f.Name] = true
		}
	}

	for _, action := range actions {
		if err := ctx.Err(); err != nil {
			return err
		}
		if action.Transfer != policy.None && !present[action.Name] {
			free, err := freeSpace(a.opts.DataDir)
			if err != nil {
				return err
			}
			if s.Running && !policy.HasRoom(action.File, size, free) {
				return errSpoolFull
			}
			err = a.transfer(spool, s.source(), listing.SegmentSize, action)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			size += uint64(action.End - action.Start)
		}
		if action.MarkDone {
			if err := a.opts.WAL.MarkDone(action.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *Archiver) transfer(spool spool, source string, segmentSize uint64, action policy.Action) error {
	f := policy.Spooled{Entry: wal.Entry{File: action.File}, Source: source}
	return spool.add(f, segmentSize, func(path string) error {
		switch action.Transfer {
		case policy.Record:
			return spool.setStatus(f, wal.Done)
		case policy.Move:
			return a.opts.WAL.Move(f.File, path)
		}
		return a.opts.WAL.Copy(f.File, path)
	})
}

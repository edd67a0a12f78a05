package archive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/archive/policy"
	"stolon/internal/mono"
)

const (
	// missingTimeout is how long other keepers have to spool and report missing files before they are a gap.
	missingTimeout = 10 * time.Second
	// recheckInterval is how often a standby's keeper checks that the master's keeper has not been downgraded.
	recheckInterval = 30 * time.Second
)

// recorder keeps the ledger in step with the master's archiver. It is not safe for concurrent use.
type recorder struct {
	*Archiver
	missing      int
	missingSince mono.Time // when missing last changed
	recheckAt    mono.Time // by Transitions.Clock
}

// record is one pass of the recorder.
func (r *recorder) record(ctx context.Context) error {
	s := r.opts.State()
	switch {
	case s.Data == nil || s.routed() == nil:
		return nil
	case !s.isMaster():
		r.publish(cluster.ArchiveStatus{})
		return r.checkMaster(ctx, s)
	case s.Sample == nil || !s.Sample.Primary:
		return nil
	case !s.archives() || !s.hasArchiver():
		r.publish(cluster.ArchiveStatus{})
		return r.ledger.update(ctx, s, deactivate)
	}

	listing, err := r.opts.WAL.List()
	if err != nil || listing.Newest.Timeline != s.Sample.TimelineID || listing.Standby {
		return err
	}
	spooled, err := spoolOf(r.opts.DataDir, s.Data.Cluster.UID).list()
	if err != nil {
		return err
	}
	primary := policy.Primary{
		DB: s.Local.DB.UID, Position: s.Sample.Position, WAL: listing.Directory, Spool: spooled, Backup: listing.Backup,
	}
	updateErr := r.ledger.update(ctx, s, func(l policy.Ledger) policy.Ledger { return l.WithPrimary(primary) })
	ledger, err := r.ledger.get(ctx, s.Data.Cluster.UID)
	if err != nil {
		return err
	}

	now := r.opts.Transitions.Clock()
	var found cluster.ArchiveStatus
	found.Missing, found.FirstMissing = ledger.Missing(listing.Newest, listing.SegmentSize)
	if found.Missing != r.missing {
		r.missing = found.Missing
		r.missingSince = now
	}
	found.Stalled = found.Missing > 0 && now.Sub(r.missingSince) >= missingTimeout
	r.publish(found)
	return updateErr
}

// publish sets the part of the status that only the master has.
func (r *recorder) publish(found cluster.ArchiveStatus) {
	r.updateStatus(func(status *cluster.ArchiveStatus) {
		status.Missing = found.Missing
		status.FirstMissing = found.FirstMissing
		status.Stalled = found.Stalled
	})
}

// checkMaster deactivates the ledger if the master's keeper is of a version that doesn't keep it. All its WAL
// would otherwise be spooled, and later count as missing.
func (r *recorder) checkMaster(ctx context.Context, s State) error {
	master := s.routed()
	ledger, err := r.ledger.get(ctx, s.Data.Cluster.UID)
	if err != nil || !ledger.Active() {
		return err
	}
	now := r.opts.Transitions.Clock()
	if slices.Contains(ledger.Masters, master.UID) && now < r.recheckAt {
		return nil
	}
	r.recheckAt = now.Add(recheckInterval)

	limited, cancel := context.WithTimeout(ctx, r.opts.StoreTimeout)
	defer cancel()
	info, err := r.opts.Store.KeeperRecord(master.Spec.KeeperUID).Get(limited)
	if err != nil {
		return fmt.Errorf("read the info of the master's keeper: %w", err)
	}
	if info.Value == nil || !info.Value.Protocol.IsLegacy() {
		return nil
	}
	return r.ledger.update(ctx, s, deactivate)
}

// deactivate returns l such that it expects no further files.
func deactivate(l policy.Ledger) policy.Ledger {
	l.Since = policy.Point{}
	return l
}

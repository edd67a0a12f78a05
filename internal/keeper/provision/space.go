package provision

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
)

// makeRoom makes sure that there is space for a copy beside the old data or, where the
// operator allows that, in its place. Otherwise it refuses the copy before that fills the
// disk. It returns the source with what the copy must know of it, and the size of its databases,
// "" if that isn't known.
func (m *Provisioner) makeRoom(ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source) (_ postgresql.Source, size string, _ error) {
	s, err := m.opts.DataDirectory.EstimateSpace(ctx, m.opts.Credentials.AsSuperuser(from))
	if err == nil && s.Needed > s.Free && !s.Estimated && len(s.Asides) > 0 {
		s, err = m.clearAsides(ctx, in, step, from)
	}
	if err != nil {
		return from, "", err
	}
	if from.Tablespaces = s.Tablespaces; !s.Estimated {
		size = megabytes(s.Needed)
	}
	removeFirst, why := planCopySpace(s, m.opts.WithoutAside && !m.opts.Saved.State().Rejoin.KeepsOldData())
	m.opts.Runner.Refuse(why)
	if why != "" {
		return from, "", errors.New(why)
	}
	if !removeFirst {
		return from, size, nil
	}
	m.Logger.Warn("removing the old data directory before the copy is made, as --resync-without-aside allows",
		zap.Uint64("needed", s.Needed), zap.Uint64("free", s.Free), zap.Uint64("old", s.Current))
	name, err := m.opts.DataDirectory.SetAside(ctx, "")
	if err != nil || name == "" {
		return from, size, err
	}
	return from, size, m.opts.DataDirectory.DropAside(ctx, name)
}

// CheckSpace returns nil when a copy of the source could be made now. The old data makes room
// for it only if it may go.
func (m *Provisioner) CheckSpace(ctx context.Context, from postgresql.Source, mayGo bool) error {
	s, err := m.opts.DataDirectory.EstimateSpace(ctx, m.opts.Credentials.AsSuperuser(from))
	if err != nil {
		return err
	}
	if _, why := planCopySpace(s, m.opts.WithoutAside && mayGo); why != "" {
		return errors.New(why)
	}
	return nil
}

// clearAsides removes what was set aside before and the followed db holds too.
// It returns the space that there is now.
func (m *Provisioner) clearAsides(ctx context.Context, in reconcile.Input, step reconcile.Resync, from postgresql.Source) (postgresql.Space, error) {
	followed := in.Data.DBs[step.FollowedDB]
	r := in.FollowedReport(followed)
	l := lineage{
		systemID: followed.Status.SystemID, timeline: r.TimelineID, position: r.XLogPos, history: r.TimelinesHistory,
	}
	if err := m.asides.dropExpendable(ctx, in.Data.Cluster.UID, l, func(string, aside) {}); err != nil {
		return postgresql.Space{}, err
	}
	return m.opts.DataDirectory.EstimateSpace(ctx, m.opts.Credentials.AsSuperuser(from))
}

// planCopySpace returns whether the old data must be removed before a copy is made, and
// why the copy can't be made, "" when it can. What was set aside before may be the only
// copy of something, so it makes no room. Nor does the old data for a source that
// doesn't answer: it may be the last copy.
func planCopySpace(s postgresql.Space, withoutAside bool) (removeFirst bool, why string) {
	inPlace := s.Needed <= s.Free+s.Current
	switch {
	case s.Needed <= s.Free:
		return false, ""
	case s.Estimated:
		return false, fmt.Sprintf("not copying: the db to copy does not answer the superuser, so nothing is removed for the copy, and %s has %s free, less than the old data takes (%s)", s.Path, megabytes(s.Free), megabytes(s.Current))
	case withoutAside && inPlace:
		return true, ""
	}
	why = fmt.Sprintf("not copying: the copy needs %s beside the old data, and %s has %s free; make room there", megabytes(s.Needed), s.Path, megabytes(s.Free))
	if len(s.Asides) > 0 {
		why += fmt.Sprintf(", as by removing what was set aside before and may hold transactions that the cluster has not, if they are not needed: %s", names(s.Asides))
	}
	if inPlace {
		why += fmt.Sprintf(", or start the keeper with --resync-without-aside, which removes the old data (%s) before the copy is there", megabytes(s.Current))
	}
	return false, why
}

func megabytes(n uint64) string { return fmt.Sprintf("%.1f MB", float64(n)/1e6) }

package keeper

import (
	"context"

	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

// newArchiver returns the keeper's archiver, which reads the other parts only once it runs.
func newArchiver(p *parts) *archive.Archiver {
	return archive.New(archive.Options{
		Transitions:  p.Transitions,
		KeeperUID:    p.uid,
		DataDir:      p.opts.DataDir,
		WAL:          p.opts.WAL,
		Store:        p.opts.Store,
		StoreTimeout: p.opts.StoreTimeout,
		Changed:      p.news,
		State: func() archive.State {
			s := p.snapshot()
			state := archive.State{Data: s.Data, Revision: s.Revision, Local: s.local, Running: s.Report.DataDir.Running}
			if state.Running && s.Report.DBUID == s.local.DB.UID {
				state.Sample = s.Report.Sample
			}
			return state
		},
		Ambiguous: func(ctx context.Context, clusterUID string, timeline uint64) (bool, error) {
			return p.timelines.Ambiguous(ctx, clusterUID, timeline, timeline, state.Promotion{})
		},
	})
}

// preserveWAL spools the unarchived WAL before each step that may recycle, rewind or delete it
// (doc/protocol.md K18). InitNew and Restore set the old data aside, with its WAL.
func (c *converger) preserveWAL(ctx context.Context, step reconcile.Step) error {
	var resync bool
	switch step.(type) {
	case reconcile.Start:
	case reconcile.FindEnd, reconcile.Resync:
		resync = true
	default:
		return nil
	}
	return c.runLongStep(ctx, func(ctx context.Context) error { return c.archiver.Preserve(ctx, resync) })
}

// holdArchive empties the archive_command of a standby that is about to be promoted. If it fails before it has
// clients, its successor creates files with the same names, which the archive would refuse (doc/protocol.md K18).
func (c *converger) holdArchive(ctx context.Context) error {
	applied := c.applied.config
	if c.applied.archiveHeld || applied == nil || applied.Parameters["archive_command"] == "" {
		return nil
	}
	err := c.opts.Postmaster.Reload(ctx, reconcile.WithoutArchiveCommand(applied.Config))
	c.applied.archiveHeld = err == nil
	return err
}

// releaseArchive ends the hold once clients are routed to the instance, or it is not the master any more.
// The next step then finds that archive_command differs, and reloads the configuration.
func (c *converger) releaseArchive() {
	if !c.applied.archiveHeld || reconcile.AwaitsRoute(c.snapshot().Data, c.uid) {
		return
	}
	c.applied.archiveHeld = false
	if c.applied.config != nil {
		applied := *c.applied.config
		applied.Config = reconcile.WithoutArchiveCommand(applied.Config)
		c.applied.config = &applied
	}
}

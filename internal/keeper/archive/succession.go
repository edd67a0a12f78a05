package archive

import (
	"context"

	"stolon/internal/postgresql/wal"
)

// trackUnarchived publishes from where a master's WAL is not archived. A new master first takes over what its
// predecessor had not archived, because the sentinel then replaces the predecessor's position with its own.
func (a *Archiver) trackUnarchived(ctx context.Context) {
	from, err := a.firstUnarchived(ctx)
	a.logOutcome(ctx, "cannot take over the WAL that the previous master has not archived", err)

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unarchivedFrom != from {
		a.unarchivedFrom = from
		a.opts.Changed.Notify()
	}
}

// firstUnarchived returns 0 unless the instance is a master that serves clients, and only it archives.
func (a *Archiver) firstUnarchived(ctx context.Context) (wal.LSN, error) {
	cd, own := a.opts.Data(), a.opts.Branch()
	if archiveMode(cd) != "on" || own.Timeline == 0 || !a.opts.IsPrimary() || !cd.IsMasterRouted() {
		return 0, nil
	}
	master := cd.Master()
	usesLibrary := cd.Cluster.Spec.Settings().PGParameters["archive_library"] != "" // only PostgreSQL can call it
	if master.Spec.KeeperUID != a.opts.KeeperUID() || usesLibrary {
		return 0, nil
	}

	if from := master.Status.UnarchivedFrom; from != 0 && a.inheritedBy != own.Timeline {
		if err := a.opts.Backlog.Inherit(ctx, cd.Cluster.UID, own, from); err != nil {
			return 0, err
		}
	}
	a.inheritedBy = own.Timeline

	from, err := a.opts.Backlog.FirstUnarchived(cd.Cluster.UID, own)
	if err != nil {
		return 0, err
	}
	return from, nil
}

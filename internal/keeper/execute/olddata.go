package execute

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// RemovalTimeSlice is for how long the removal of old data may keep the loop from inspecting the instance.
const RemovalTimeSlice = time.Second

var errRemovalInterrupted = errors.New("the removal of old data was interrupted")

// oldData sets data directories aside, and deletes them (protocol.md K9). No other unit can call SetAside or DropAside.
// Data is deleted or overwritten only in these cases:
//
//   - removeRedundant deletes a directory that was set aside, if isRedundant proves that the cluster has all of its
//     transactions. That happens once the standby streams (removeOnceStreaming), or earlier if a base backup or a
//     restore needs the space (rejoiner.ensureSpace). Rewound data that doesn't stream, and a standby's data that is
//     replaced in place of a rewind, are deleted in this way before they have a replacement, if rejoiner.isDisposable
//     allows it.
//   - removeCurrent deletes the data directory itself: after an initdb whose first start has failed, after a failed
//     restore of a standby (rejoiner.discardRestored), and before a base backup or a restore that only fits in its
//     place, if the keeper runs with --resync-without-aside (rejoiner.ensureSpace).
//   - Package provision deletes what a failed initdb, restore command or base backup has written. If the keeper was
//     killed meanwhile, SetAside deletes the remains of an initdb or a restore instead of keeping them.
//   - pg_rewind changes the data in place, and so do the removal of leftover files that precedes it, and the restore of
//     a standby if rejoiner.mayOverwrite allows it.
//   - The task reconcile.RemoveOldVersion deletes the data of the previous major version when an upgrade is finished.
//     On the master that data is unusable from upgrade.Upgrader.Install on. The task reconcile.RemovePrepared deletes
//     the unused data directory of the new version.
//
// A base backup, a point-in-time recovery and the rollback of an upgrade also set data aside, within the packages
// provision and upgrade. Only an operator deletes a directory that was set aside and that isRedundant rejects.
type oldData struct {
	dataDir interface {
		Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
		LastRecord(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error)
		SetAside(ctx context.Context, note string) (name string, err error)
		Asides(ctx context.Context) ([]postgresql.Aside, error)
		DropAside(ctx context.Context, name string) error
	}
	parent    string // the keeper's data directory; absolute
	timelines timelineReader
	stored    *statefile.Store
	monitor   *monitor.Monitor
	log       *zap.Logger
}

// describe returns the note for the current data, which the DB's data is about to replace.
func (o *oldData) describe(ctx context.Context, dbUID string) (state.AsideNote, error) {
	status, err := o.dataDir.Inspect(ctx)
	if err != nil {
		return state.AsideNote{}, err
	}
	if !status.Initialized {
		return state.AsideNote{DB: dbUID}, nil
	}

	note := state.AsideNote{
		DB:        dbUID,
		SystemID:  status.SystemID,
		Timeline:  status.CheckpointTimeline,
		Position:  status.Checkpoint,
		Exact:     status.State == postgresql.ShutDown,
		Promotion: o.stored.State().Promotion,
	}
	if o.stored.State().IsRewound() {
		return o.describeFromFiles(ctx, note, status), nil
	}
	if crash := o.stored.State().Crash; crash.Happened() { // neither its recovery nor pg_rewind adds transactions
		note.Exact = crash.End != 0
		note.Timeline = cmp.Or(crash.Timeline, note.Timeline)
		note.Position = cmp.Or(crash.End, note.Position)
		return note, nil
	}
	if status.SharedTablespace.Location != "" && status.InRecovery() && o.stored.State().DataPhase() != state.Rewriting {
		return o.describeFromFiles(ctx, note, status), nil
	}
	return note.WithEnd(o.monitor.Observation().WALEnd), nil
}

// describeFromFiles completes the note of data that can't be asked for the end of its WAL: rewound data may never
// accept a connection, and a standby that shares a tablespace must not run. The end stays unknown if the files are
// unreadable, or if an operator has taken the data out of recovery.
func (o *oldData) describeFromFiles(
	ctx context.Context, note state.AsideNote, status postgresql.DataDirStatus,
) state.AsideNote {
	note.Exact = false
	if status.State != postgresql.InArchiveRecovery && status.State != postgresql.ShutDownInRecovery {
		return note
	}
	timeline, end, err := o.dataDir.LastRecord(ctx, 0)
	if err != nil {
		o.log.Warn("cannot read the end of the old data's WAL", zap.Error(err))
		return note
	}

	note.Timeline = timeline
	note.Position = max(note.Position, end)
	note.Exact = true
	return note
}

// setAside sets the data aside before an initdb, a point-in-time recovery or a change of version. The directory is
// kept until an operator removes it, because the new data need not contain its transactions, whatever the positions.
func (o *oldData) setAside(ctx context.Context, dbUID string) error {
	note, err := o.describe(ctx, dbUID)
	if err != nil {
		return err
	}
	note.Exact = false
	return o.moveAside(ctx, note)
}

func (o *oldData) moveAside(ctx context.Context, note state.AsideNote) error {
	name, err := o.dataDir.SetAside(ctx, note.Encode())
	if name != "" {
		o.log.Info("old data directory set aside", zap.String("directory", o.path(name)))
	}
	return err
}

func (o *oldData) path(name string) string { return filepath.Join(o.parent, name) }

// removeCurrent deletes the stopped data directory without keeping it.
func (o *oldData) removeCurrent(ctx context.Context) error {
	name, err := o.dataDir.SetAside(ctx, "")
	if err != nil || name == "" {
		return err
	}
	return o.dataDir.DropAside(ctx, name)
}

// liveData identifies the data of a DB that the cluster uses, with which old data is compared.
type liveData struct {
	clusterUID string
	systemID   string
	branch     wal.Branch
}

// followedData returns the data of the DB that the step follows.
func followedData(in reconcile.Input, step reconcile.Resync) liveData {
	followed := in.Data.DBs[step.FollowedDB]
	return liveData{in.Data.Cluster.UID, followed.Status.SystemID, reconcile.SourceBranch(in.FollowedReport(followed))}
}

// isRedundant reports whether the live data contains everything that the described data does.
func (o *oldData) isRedundant(ctx context.Context, note state.AsideNote, live liveData) (bool, error) {
	sameSystem := note.SystemID != "" && note.SystemID == live.systemID
	if !sameSystem || !live.branch.Relate(note.Timeline, note.Position, note.Exact).IsContained() {
		return false, nil
	}
	// Positions prove nothing on a timeline that several DBs may have created.
	creators, err := o.timelines.read(ctx, live.clusterUID)
	return err == nil && !creators.Ambiguous(note.Timeline, note.Timeline, note.Promotion), err
}

// removeRedundant removes the directories whose content the live data contains, and returns the notes of the others by
// their names. A removal that exceeds the timeout is continued by the next call. A timeout of 0 means no limit.
func (o *oldData) removeRedundant(
	ctx context.Context, live liveData, timeout time.Duration,
) (kept map[string]state.AsideNote, err error) {
	asides, err := o.dataDir.Asides(ctx)
	if err != nil {
		return nil, err
	}

	kept = map[string]state.AsideNote{}
	for _, aside := range asides {
		note := state.DecodeAsideNote(aside.Note)
		redundant, err := o.isRedundant(ctx, note, live)
		if err != nil {
			return nil, err
		}
		if !redundant && !aside.PartlyRemoved {
			kept[aside.Name] = note
			continue
		}

		dropCtx, cancel := mono.WithTimeout(ctx, timeout)
		err = o.dataDir.DropAside(dropCtx, aside.Name)
		interrupted := dropCtx.Err() != nil
		cancel()
		if err != nil && interrupted {
			return nil, errRemovalInterrupted
		}
		if err != nil {
			return nil, err
		}
		o.log.Info("old data directory removed",
			zap.String("directory", o.path(aside.Name)), zap.String("why", "the cluster has all of its transactions"))
	}
	return kept, nil
}

// removeOnceStreaming calls removeRedundant with the data of the streaming standby, for at most RemovalTimeSlice.
func (o *oldData) removeOnceStreaming(ctx context.Context, in reconcile.Input) error {
	s := in.Observed
	branch := wal.Branch{Timeline: s.TimelineID, Position: s.Position, History: s.History}
	live := liveData{in.Data.Cluster.UID, s.ServerSystemID, branch}
	kept, err := o.removeRedundant(ctx, live, RemovalTimeSlice)
	for _, name := range cluster.SortedKeys(kept) {
		note := kept[name]
		fork := live.branch.End(note.Timeline)
		o.log.Warn("keeping the old data directory: it may hold transactions that the cluster lacks. "+
			"Remove it when they are not needed",
			zap.String("directory", o.path(name)), zap.Uint64("timeline", note.Timeline), zap.Stringer("lsn", note.Position),
			zap.Stringer("fork", fork), zap.Uint64("bytes", wal.Lag(fork, note.Position)))
	}
	return err
}

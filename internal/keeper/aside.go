package keeper

import (
	"context"
	"encoding/json"
	"path/filepath"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// oldData manages the data directories that were set aside (doc/protocol.md K9).
type oldData struct {
	opts provisionOptions
	log  *zap.Logger
	// checked is set when all redundant directories have been removed since the last resync.
	checked bool
}

// asideNote describes data that is set aside. Its JSON is stored in the directory itself.
type asideNote struct {
	DB       string  `json:"db"` // the DB that replaced the data
	SystemID string  `json:"systemID"`
	Timeline uint64  `json:"timeline"`
	Position wal.LSN `json:"position"` // a lower bound of the end of its WAL
	Exact    bool    `json:"exact"`    // the WAL ends exactly there
	// Promotion is the last promotion of the data.
	Promotion state.Promotion `json:"promotion"`
}

// withEnd returns the note with the end of the WAL, if that is known to be beyond the last checkpoint.
// A standby may have followed timeline switches since that checkpoint.
func (n asideNote) withEnd(end postgresql.WALEnd) asideNote {
	if end.Timeline >= n.Timeline && end.Position > n.Position {
		n.Timeline = end.Timeline
		n.Position = end.Position
		n.Exact = end.Exact
	}
	return n
}

func (n asideNote) encode() string {
	b, _ := json.Marshal(n) // can't fail for these types
	return string(b)
}

// describe returns the note for the current data, which the DB's data is about to replace.
func (o *oldData) describe(ctx context.Context, dbUID string) (asideNote, error) {
	status, err := o.opts.DataDirectory.Inspect(ctx)
	if err != nil {
		return asideNote{}, err
	}
	if !status.Initialized {
		return asideNote{DB: dbUID}, nil
	}

	note := asideNote{
		DB:        dbUID,
		SystemID:  status.SystemID,
		Timeline:  status.CheckpointTimeline,
		Position:  status.Checkpoint,
		Exact:     status.State == postgresql.ShutDown,
		Promotion: o.opts.Saved.State().Promotion,
	}
	return note.withEnd(o.opts.Monitor.Observation().WALEnd), nil
}

// setAside sets the data aside before an initdb or a restore. It is kept until an operator removes it:
// whatever the positions say, the new data need not contain it.
func (o *oldData) setAside(ctx context.Context, dbUID string) error {
	note, err := o.describe(ctx, dbUID)
	if err != nil {
		return err
	}
	note.Exact = false
	return o.moveAside(ctx, note)
}

func (o *oldData) moveAside(ctx context.Context, note asideNote) error {
	name, err := o.opts.DataDirectory.SetAside(ctx, note.encode())
	if name != "" {
		o.log.Info("old data directory set aside", zap.String("directory", o.path(name)))
	}
	return err
}

func (o *oldData) path(name string) string { return filepath.Join(o.opts.DataDir, name) }

// lineage is the history of a DB, up to its last known position.
type lineage struct {
	systemID string
	timeline uint64
	position wal.LSN
	history  []cluster.TimelineHistory
}

// lineageOf returns the history of the DB that the step follows.
func lineageOf(in reconcile.Input, step reconcile.Resync) lineage {
	followed := in.Data.DBs[step.FollowedDB]
	r := in.FollowedReport(followed)
	return lineage{
		systemID: followed.Status.SystemID, timeline: r.TimelineID, position: r.XLogPos, history: r.TimelinesHistory,
	}
}

// endOf returns how much of a timeline the history contains, or 0 if it isn't known to contain any.
func (l lineage) endOf(timeline uint64) wal.LSN {
	if timeline == l.timeline {
		return l.position
	}
	for _, h := range l.history {
		if h.TimelineID == timeline {
			return h.SwitchPoint
		}
	}
	return 0
}

// isRedundant reports whether the history contains everything that the described data does.
func (o *oldData) isRedundant(ctx context.Context, clusterUID string, note asideNote, l lineage) (bool, error) {
	sameSystem := note.SystemID != "" && note.SystemID == l.systemID
	if !sameSystem || !note.Exact || note.Position > l.endOf(note.Timeline) {
		return false, nil
	}
	// Positions prove nothing on a timeline that several DBs may have created.
	ambiguous, err := o.opts.Timelines.Ambiguous(ctx, clusterUID, note.Timeline, note.Timeline, note.Promotion)
	return !ambiguous, err
}

// removeRedundant removes the directories whose content the history contains, and calls kept for each
// of the others.
func (o *oldData) removeRedundant(
	ctx context.Context, clusterUID string, l lineage, kept func(name string, note asideNote),
) error {
	asides, err := o.opts.DataDirectory.Asides(ctx)
	if err != nil {
		return err
	}
	for _, aside := range asides {
		var note asideNote
		if json.Unmarshal([]byte(aside.Note), &note) != nil {
			note = asideNote{} // nothing is known about it
		}
		redundant, err := o.isRedundant(ctx, clusterUID, note, l)
		if err != nil {
			return err
		}
		if !redundant {
			kept(aside.Name, note)
			continue
		}

		if err := o.opts.DataDirectory.DropAside(ctx, aside.Name); err != nil {
			return err
		}
		o.log.Info("old data directory removed",
			zap.String("directory", o.path(aside.Name)), zap.String("why", "the cluster has all of its transactions"))
	}
	return nil
}

// removeOnceStreaming calls removeRedundant with the instance's own history, once after each resync.
func (o *oldData) removeOnceStreaming(ctx context.Context, clusterUID string) error {
	r := o.opts.Monitor.Observation()
	isStreaming := r.HasSample() && r.ReceiverUp
	if o.checked || !r.HasAsides || !isStreaming {
		return nil
	}

	s := r.Sample
	l := lineage{systemID: s.ServerSystemID, timeline: s.TimelineID, position: s.Position, history: s.History}
	err := o.removeRedundant(ctx, clusterUID, l, func(name string, note asideNote) {
		fork := l.endOf(note.Timeline)
		o.log.Warn("keeping the old data directory: it may hold transactions that the cluster lacks. "+
			"Remove it when they are not needed",
			zap.String("directory", o.path(name)), zap.Uint64("timeline", note.Timeline), zap.Stringer("lsn", note.Position),
			zap.Stringer("fork", fork), zap.Uint64("bytes", uint64(note.Position-min(fork, note.Position))))
	})
	o.checked = err == nil
	return err
}

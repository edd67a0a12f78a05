package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// removalTimeSlice is for how long the removal of old data may keep the reconciler from inspecting the instance.
const removalTimeSlice = time.Second

var errRemovalInterrupted = errors.New("the removal of old data was interrupted")

// oldData manages the data directories that were set aside (protocol.md K9).
type oldData struct {
	dataDir   DataDirectory
	parent    string // the keeper's data directory; absolute
	timelines *timelineRegistry
	stored    *stateStore
	monitor   *monitor.Monitor
	log       *zap.Logger
	// removeFirst allows the old data to be removed before a base backup if both don't fit.
	removeFirst bool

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

// decodeAsideNote returns the zero value, which says nothing about the data, if the text is malformed.
func decodeAsideNote(text string) asideNote {
	var note asideNote
	if json.Unmarshal([]byte(text), &note) != nil {
		return asideNote{}
	}
	return note
}

// describe returns the note for the current data, which the DB's data is about to replace.
func (o *oldData) describe(ctx context.Context, dbUID string) (asideNote, error) {
	status, err := o.dataDir.Inspect(ctx)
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
		Promotion: o.stored.State().Promotion,
	}
	if o.stored.State().IsRewound() {
		return o.describeRewound(ctx, note, status), nil
	}
	return note.withEnd(o.monitor.Observation().WALEnd), nil
}

// describeRewound completes the note of rewound data. That data may never accept a connection, so the end of its WAL is
// read from its files. The end stays unknown if that fails, or if an operator has taken the data out of recovery.
func (o *oldData) describeRewound(ctx context.Context, note asideNote, status postgresql.DataDirStatus) asideNote {
	note.Exact = false
	if status.State != postgresql.InArchiveRecovery && status.State != postgresql.ShutDownInRecovery {
		return note
	}
	timeline, end, err := o.dataDir.LastRecord(ctx, 0)
	if err != nil {
		o.log.Warn("cannot read the end of the rewound data's WAL", zap.Error(err))
		return note
	}

	note.Timeline = timeline
	note.Position = max(note.Position, end)
	note.Exact = true
	return note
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
	name, err := o.dataDir.SetAside(ctx, note.encode())
	if name != "" {
		o.log.Info("old data directory set aside", zap.String("directory", o.path(name)))
	}
	return err
}

func (o *oldData) path(name string) string { return filepath.Join(o.parent, name) }

// lineage is the history of a DB, up to its last known position.
type lineage struct {
	systemID string
	timeline uint64
	position wal.LSN
	history  []cluster.TimelineHistory
	// segmentSize is in bytes. Only lineageOf sets it.
	segmentSize uint64
}

// lineageOf returns the history of the DB that the step follows.
func lineageOf(in reconcile.Input, step reconcile.Resync) lineage {
	followed := in.Data.DBs[step.FollowedDB]
	r := in.FollowedReport(followed)
	return lineage{
		systemID: followed.Status.SystemID, timeline: r.TimelineID, position: r.XLogPos, history: r.TimelinesHistory,
		segmentSize: in.Records.Followed.SegmentSize(),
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
	creators, err := o.timelines.read(ctx, clusterUID)
	return err == nil && !creators.Ambiguous(note.Timeline, note.Timeline, note.Promotion), err
}

// removeRedundant removes the directories whose content the history contains, and returns the notes of the others by
// their names. If a removal takes longer than the timeout, unless that is 0, the next call continues it.
func (o *oldData) removeRedundant(
	ctx context.Context, clusterUID string, l lineage, timeout time.Duration,
) (kept map[string]asideNote, err error) {
	asides, err := o.dataDir.Asides(ctx)
	if err != nil {
		return nil, err
	}

	kept = map[string]asideNote{}
	for _, aside := range asides {
		note := decodeAsideNote(aside.Note)
		redundant, err := o.isRedundant(ctx, clusterUID, note, l)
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

// removeOnceStreaming calls removeRedundant with the instance's own history, until that has succeeded once after the
// last resync.
func (o *oldData) removeOnceStreaming(ctx context.Context, in reconcile.Input) error {
	s := in.Observed
	if o.checked || !s.HasAsides || !s.ReceiverUp {
		return nil
	}

	l := lineage{systemID: s.ServerSystemID, timeline: s.TimelineID, position: s.Position, history: s.History}
	kept, err := o.removeRedundant(ctx, in.Data.Cluster.UID, l, removalTimeSlice)
	for _, name := range cluster.SortedKeys(kept) {
		note := kept[name]
		fork := l.endOf(note.Timeline)
		o.log.Warn("keeping the old data directory: it may hold transactions that the cluster lacks. "+
			"Remove it when they are not needed",
			zap.String("directory", o.path(name)), zap.Uint64("timeline", note.Timeline), zap.Stringer("lsn", note.Position),
			zap.Stringer("fork", fork), zap.Uint64("bytes", uint64(note.Position-min(fork, note.Position))))
	}
	o.checked = err == nil
	return err
}

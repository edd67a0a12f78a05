package provision

import (
	"context"
	"encoding/json"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// asides are the old data directories, which are kept beside the present one.
type asides struct {
	*log.Transitions
	opts Options
	done bool // there are none that could go
}

// aside is what is known of data that is set aside. It is kept in the directory
// itself.
type aside struct {
	DB       string  `json:"db"` // that took its place
	SystemID string  `json:"systemID"`
	Timeline uint64  `json:"timeline"`
	Position wal.LSN `json:"position"` // that it reaches at least
	Exact    bool    `json:"exact"`    // and at most
	// Promotion is the last one that the data went through.
	Promotion state.Promotion `json:"promotion"`
}

// describe returns the note for the present data, which is about to be set aside for
// the db.
func (o *asides) describe(ctx context.Context, dbUID string) (aside, error) {
	look, err := o.opts.DataDirectory.Inspect(ctx)
	if err != nil {
		return aside{}, err
	}
	a := aside{DB: dbUID}
	if !look.Initialized {
		return a, nil
	}
	a.Promotion = o.opts.Saved.State().Promotion
	a.SystemID, a.Timeline = look.SystemID, look.CheckpointTimeline
	a.Position, a.Exact = look.Checkpoint, look.State == postgresql.ShutDown
	return a.upTo(o.opts.Monitor.Observation().Report.WALEnd), nil
}

// upTo returns the note with the end of the data, if that is known to lie behind the last
// checkpoint. A standby may have followed changes of master since that one.
func (a aside) upTo(e monitor.WALEnd) aside {
	if e.Timeline >= a.Timeline && e.Position > a.Position {
		a.Timeline, a.Position, a.Exact = e.Timeline, e.Position, e.Exact
	}
	return a
}

func (a aside) encode() string {
	b, err := json.Marshal(a)
	if err != nil {
		panic("keeper: note of old data: " + err.Error())
	}
	return string(b)
}

// setAside sets the data aside for a db that is not a copy, as an operator has
// asked for. It is kept until a person removes it: what it holds need not be in
// the new data, whatever the positions say.
func (o *asides) setAside(ctx context.Context, dbUID string) error {
	a, err := o.describe(ctx, dbUID)
	if err != nil {
		return err
	}
	a.Exact = false
	name, err := o.opts.DataDirectory.SetAside(ctx, a.encode())
	if name != "" {
		o.Logger.Info("old data directory set aside", zap.String("directory", o.beside(name)))
	}
	return err
}

// beside is the path of what lies beside the data directory.
func (o *asides) beside(name string) string { return filepath.Join(o.opts.DataDir, name) }

// lineage is the history of a db, up to where it was last seen.
type lineage struct {
	systemID string
	timeline uint64
	position wal.LSN
	history  []cluster.TimelineHistory
}

// leftAt returns where the history left the timeline; 0 when it wasn't on it, as
// far as is known.
func (l lineage) leftAt(timeline uint64) wal.LSN {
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

// expendable reports whether the history holds all that the data set aside
// holds (doc/protocol.md K9).
func (o *asides) expendable(ctx context.Context, clusterUID string, a aside, l lineage) (bool, error) {
	if a.SystemID == "" || a.SystemID != l.systemID || !a.Exact || a.Position > l.leftAt(a.Timeline) {
		return false, nil
	}
	// A timeline that two may have created tells nothing by its number.
	apart, err := o.opts.Timelines.Ambiguous(ctx, clusterUID, a.Timeline, a.Timeline, a.Promotion)
	return !apart, err
}

// dropExpendable removes the directories that were set aside and whose content the
// history holds, and reports the others to kept.
func (o *asides) dropExpendable(ctx context.Context, clusterUID string, l lineage, kept func(name string, a aside)) error {
	asides, err := o.opts.DataDirectory.Asides(ctx)
	if err != nil {
		return err
	}
	for _, x := range asides {
		var a aside
		if json.Unmarshal([]byte(x.Note), &a) != nil {
			a = aside{} // nothing is known of it
		}
		ok, err := o.expendable(ctx, clusterUID, a, l)
		if err != nil {
			return err
		}
		if !ok {
			kept(x.Name, a)
			continue
		}
		if err := o.opts.DataDirectory.DropAside(ctx, x.Name); err != nil {
			return err
		}
		o.Logger.Info("old data directory removed", zap.String("directory", o.beside(x.Name)), zap.String("why", "it holds nothing that the cluster has not"))
	}
	return nil
}

// removeUnneeded removes old data directories once the new copy streams, if nothing
// in them can be missing from the cluster's history (doc/protocol.md K9).
func (o *asides) removeUnneeded(ctx context.Context, in reconcile.Input) error {
	r := o.opts.Monitor.Observation().Report
	if o.done || !r.DataDir.HasAsides || r.Sample == nil || !r.Sample.ReceiverUp {
		return nil
	}
	l := lineage{systemID: r.Sample.SystemID, timeline: r.Sample.TimelineID, position: r.Sample.Position, history: r.Sample.History}
	err := o.dropExpendable(ctx, in.Data.Cluster.UID, l, func(name string, a aside) {
		left := l.leftAt(a.Timeline)
		o.Logger.Warn("keeping the old data directory: it may hold transactions that the cluster has not. Remove it when they are not needed",
			zap.String("directory", o.beside(name)), zap.Uint64("timeline", a.Timeline), zap.Stringer("lsn", a.Position),
			zap.Stringer("fork", left), zap.Uint64("bytes", uint64(a.Position-min(left, a.Position))))
	})
	o.done = err == nil
	return err
}

// names returns the directories and how much space they take, for a message.
func names(asides []postgresql.AsideSize) string {
	var out []string
	for _, a := range asides {
		out = append(out, a.Name+" ("+megabytes(a.Bytes)+")")
	}
	return strings.Join(out, ", ")
}

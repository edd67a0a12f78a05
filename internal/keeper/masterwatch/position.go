package masterwatch

import (
	"cmp"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// A reading is a position of the master, and when the ping was sent that returned it (protocol.md S22).
type reading struct {
	position  wal.LSN
	at        mono.Time
	inherited bool // an earlier process of the keeper has read the position
}

// positionTracker has what the keeper knows of one master's position. The tracker outlives a link, which ends when the
// master's keeper is restarted.
type positionTracker struct {
	db string
	// published is the latest reading that a sample of the standby has followed. Compared with a later reading, the
	// standby of a busy master would always seem to lag.
	latest, published reading
	// downSince is the time since which the master has refused connections, or a suspicion has been in the store. It is
	// zero if neither is the case.
	downSince mono.Time
	// confirmedDown is false until such a suspicion is confirmed.
	confirmedDown bool
}

// report returns what is published at that time, or nil if there is no reading.
func (t positionTracker) report(now mono.Time) *cluster.MasterPosition {
	r := t.published
	if r.position == 0 {
		return nil
	}

	p := &cluster.MasterPosition{DB: t.db, Position: r.position, Age: now.Sub(r.at), Inherited: r.inherited}
	if t.confirmedDown {
		p.DownFor = now.Sub(t.downSince)
	}
	return p
}

// MasterPosition returns the position that the keeper last read from the master, or nil. It is safe for concurrent
// use. The standby's own position must be fetched afterwards, so that its lag is not overstated.
func (w *Watcher) MasterPosition() *cluster.MasterPosition {
	return w.sharedPosition.Load().report(w.clock())
}

// trackPosition updates the published position. sampleBegan is when the standby's latest sample began.
func (w *Watcher) trackPosition(now mono.Time, view clusterview.View, sampleBegan mono.Time) {
	if view.Data == nil || view.Data.Master() == nil {
		return
	}

	t := &w.position
	if master := view.Data.Master().UID; master != t.db {
		isFirst := t.db == ""
		*t = positionTracker{db: master}
		if saved := w.opts.SavedPosition(); isFirst && saved.DB == master {
			t.latest = reading{position: saved.Position, at: now, inherited: true}
		}
	}
	if t.latest.inherited || t.latest.at <= sampleBegan {
		t.published = t.latest
	}

	lost, suspicions := !w.loss().Since.IsZero(), w.counter.Count()
	refused := lost && w.link.evidence.Closed()
	if refused || (lost && suspicions > 0) {
		t.downSince = cmp.Or(t.downSince, now)
	} else {
		t.downSince = 0
	}
	t.confirmedDown = refused || (lost && suspicions == cluster.ConfirmedCount)

	w.sharedPosition.Store(new(*t))
	if !clusterview.ProxiesFenced(view.Data) { // a promotion must not wait for the disk
		w.savePosition(now, view.Settings())
	}
}

// savePosition keeps the position on disk for as long as it is current, so that a standby can be elected after a power
// failure. It writes at most once per sleepInterval, and doesn't wait for the disk.
func (w *Watcher) savePosition(now mono.Time, settings cluster.Settings) {
	var next state.MasterPosition
	p := w.position.report(now)
	if isCurrent := p != nil && p.Age-p.DownFor <= settings.MaxPositionAge(); isCurrent && !settings.Synchronous() {
		next = state.MasterPosition{DB: p.DB, Position: p.Position}
	}

	tooSoon := !w.savedAt.IsZero() && now.Sub(w.savedAt) < settings.SleepInterval.Duration
	if next == w.opts.SavedPosition() || tooSoon || w.saving {
		return
	}

	w.saving, w.savedAt = true, now
	w.calls.Go(func() {
		err := w.opts.SavePosition(next)
		if err != nil {
			w.opts.Transitions.LogTransition("master position", "failing", zap.WarnLevel,
				"cannot store the master's position", zap.Error(err))
		}
		w.deliver(func(mono.Time) { w.saving = false })
	})
}

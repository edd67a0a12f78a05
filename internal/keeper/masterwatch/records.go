package masterwatch

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/masterwatch/suspicion"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// Topics of the log.
const (
	suspicionTopic = "suspicion"
	storeTopic     = "suspicion store"
)

// suspect starts the store call that is due on the keeper's own suspicion, and returns when the next call is due.
func (w *Watcher) suspect(ctx context.Context, now mono.Time, view clusterview.View, t suspicion.Timing) mono.Time {
	var loss suspicion.Loss
	s := cluster.Suspicion{BootUUID: view.BootUUID}
	if l := w.link; l != nil && l.refutes && view.Settings().FastFailover {
		loss = l.evidence.Loss()
		s.Cause, s.Lost = loss.Cause, now.Sub(loss.Since)
		s.ClusterUID, s.DB, s.MasterBootUUID = l.clusterUID, l.db, l.bootUUID
		s.Generation = view.Data.Master().Generation
	}

	call, next := w.counter.Next(now, loss, s.Generation, t)
	s.Count = call.Count
	switch call.Kind {
	case suspicion.Advance:
		w.call(func() (result, error) {
			revision, err := w.opts.Store.AdvanceSuspicion(ctx, view.KeeperUID, s, call.Previous)
			return func(now mono.Time) { w.advanced(now, loss, s, revision) }, err
		})
	case suspicion.Read:
		w.call(func() (result, error) {
			stored, err := w.opts.Store.SuspicionRecord(view.KeeperUID).Get(ctx)
			if v := stored.Value; v.BootUUID != s.BootUUID || v.DB != s.DB || v.MasterBootUUID != s.MasterBootUUID {
				stored.Value.Count = 0
			}
			return func(now mono.Time) {
				w.counter.Stored(now, stored.Value.Count, stored.Revision)
				w.probeNow()
			}, err
		})
	case suspicion.Withdraw:
		w.call(func() (result, error) {
			return func(mono.Time) { w.counter.Withdrawn() }, w.opts.Store.RefuteSuspicions(ctx, view.KeeperUID)
		})
	case suspicion.NoCall:
	}
	return next
}

// call makes a store call for the counter in a new goroutine. The result of do is recorded only if there is no error.
func (w *Watcher) call(do func() (result, error)) {
	w.calls.Go(func() {
		succeeded, err := do()
		if err == nil {
			w.deliver(succeeded)
			w.logStoreError(nil)
			return
		}

		conflict := errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrOutcomeUnknown)
		w.deliver(func(now mono.Time) { w.counter.Failed(now, conflict) })
		if !conflict {
			w.logStoreError(err)
		}
	})
}

func (w *Watcher) logStoreError(err error) {
	switch {
	case err == nil:
		w.opts.Transitions.LogTransition(storeTopic, "", zap.InfoLevel, "")
	case !errors.Is(err, context.Canceled):
		w.opts.Transitions.LogTransition(storeTopic, "failing", zap.WarnLevel,
			"cannot write or delete a suspicion against the master, retrying", zap.Error(err))
	}
}

// advanced records that a suspicion was written.
func (w *Watcher) advanced(now mono.Time, loss suspicion.Loss, s cluster.Suspicion, revision int64) {
	w.counter.Advanced(now, revision)
	w.probeNow()
	w.metrics.suspicions.WithLabelValues(string(s.Cause)).Inc()
	if w.suspectedAt < loss.Since {
		w.suspectedAt = now
		w.opts.Monitor.RequestRefresh()
	}
	if s.Count > 1 { // each restart of the master causes a first suspicion
		w.opts.Transitions.LogTransition(suspicionTopic, string(s.Cause), zap.WarnLevel, "suspecting the master",
			zap.String("db", s.DB), zap.String("keeper", w.opts.Cluster.View().Data.KeeperOf(s.DB)),
			zap.String("cause", string(s.Cause)))
	}
}

func (w *Watcher) probeNow() {
	if w.link != nil {
		w.link.evidence.ProbeNow()
	}
}

// watchSuspicions passes the suspicions of other keepers to the refuter, and the deletions of the keeper's own to the
// counter, until ctx ends.
func (w *Watcher) watchSuspicions(ctx context.Context) {
	ownWasStored := false
	for suspicions := range w.opts.Store.WatchSuspicions(ctx) {
		records := map[string]suspicion.Record{}
		for uid, s := range suspicions {
			records[uid] = suspicion.Record{Suspicion: s.Value, Revision: s.Revision}
		}

		own := w.opts.Cluster.View().KeeperUID
		_, ownIsStored := records[own]
		ownDeleted := ownWasStored && !ownIsStored
		ownWasStored = ownIsStored
		delete(records, own)

		w.deliver(func(now mono.Time) {
			if ownDeleted {
				w.counter.Deleted()
			}
			if w.refuter.Observe(now, records) {
				w.probeNow()
			}
		})
	}
}

// refute deletes the suspicions that the keeper knows to be wrong, and returns when to try again.
func (w *Watcher) refute(ctx context.Context, now mono.Time, view clusterview.View) mono.Time {
	known := suspicion.Knowledge{KeeperUID: view.KeeperUID, Data: view.Data}
	if w.link != nil {
		known.HeardAt = w.link.evidence.HeardAt()
	}

	deletion, next := w.refuter.Next(now, known)
	if keepers := cluster.SortedKeys(deletion); len(keepers) > 0 {
		w.calls.Go(func() {
			err := w.opts.Store.RefuteSuspicions(ctx, keepers...)
			w.deliver(func(now mono.Time) { w.refuter.Finish(now, deletion, err == nil) })
			w.logStoreError(err)
			if err == nil {
				w.metrics.refutations.Add(float64(len(keepers)))
				w.opts.Transitions.Logger.Debug("refuted suspicions against the master", zap.Strings("keepers", keepers))
			}
		})
	}
	return next
}

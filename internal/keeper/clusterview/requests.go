package clusterview

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// watchRequests follows the pause and the operations. A watch event revokes a permission at once, but every action
// is decided on a linearizable read (protocol.md C6).
func (r *Reader) watchRequests(ctx context.Context) {
	for requests, reset := range r.store.WatchRequests(ctx) {
		r.setRequests(requests, reset)
	}
}

// ReadRequests reads the pause and the operations linearizably.
func (r *Reader) ReadRequests(ctx context.Context) error {
	requests, err := r.store.Requests(ctx)
	if err != nil {
		return err
	}
	r.setRequests(requests, false)
	return nil
}

// setRequests records next and reports what has changed. It ignores requests that are older than the known ones,
// except after a reset of the watch, because the store may have been restored.
func (r *Reader) setRequests(next store.Requests, reset bool) {
	r.mu.Lock()
	before := r.view
	if next.Revision < before.Requests.Revision && !reset {
		r.mu.Unlock()
		return
	}
	r.view.Requests = next
	after := r.view
	r.mu.Unlock()

	// Only changes are reported: the executor calls ReadRequests itself, so a report after each read would cause a
	// busy loop.
	for _, kind := range cluster.OperationKinds() {
		was, is := before.Requests.Operations[kind], next.Operations[kind]
		changed := was.ID != is.ID || was.Target != is.Target
		if changed && !kind.IsForLeader() {
			for _, f := range r.onOperation {
				f()
			}
		}
	}

	switch after.PauseID() {
	case before.PauseID():
		return
	case "":
		r.log.Logger.Info("the cluster is no longer paused")
	default:
		r.log.Logger.Info("the cluster is paused, PostgreSQL is left alone", zap.String("by", next.Pause.By))
	}
	r.updated(Update{Changed: true})
}

// IsPaused reads whether the cluster is paused, in which case PostgreSQL must outlive this keeper: the keeper's next
// process adopts the instance (protocol.md K3, S18). If the store is unreachable, it returns the last known state.
func (r *Reader) IsPaused(ctx context.Context) bool {
	if err := r.ReadRequests(ctx); err != nil {
		r.log.Logger.Debug("cannot read whether the cluster is paused", zap.Error(err))
	}
	return r.View().PauseID() != ""
}

package keeper

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
)

// addToHistory publishes an event of the instance, which the leading sentinel adds to the cluster's history.
func (r *reconciler) addToHistory(code event.Code, why string) {
	entry := cluster.HistoryEntry{
		Time:   cluster.Published(time.Now()),
		What:   code,
		Keeper: r.keeperUID,
		DB:     r.stored.State().DB.UID,
		Why:    why,
		By:     "keeper " + r.keeperUID,
	}

	entries := append(slices.Clone(r.conditions.history.get()), entry)
	r.conditions.history.set(entries[max(0, len(entries)-cluster.MaxPublishedEvents):])
	r.statusChanged.Notify()
}

// closeOutage adds an outage to the history if it is over. The instance must accept connections.
func (r *reconciler) closeOutage(primary bool) {
	if s := r.state.get(); s.OutageIsOver() {
		r.apply(reconcile.OutageClosed)
		r.addToHistory(s.Outage.Code, s.Outage.Summary(time.Now(), primary))
	}
}

package sentinel

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

// historyTimeout is the time, beyond the store's present delay, that an optional write may take. It is short because
// the next decision waits for that write.
const historyTimeout = 200 * time.Millisecond

// nextHistory returns the history of st with the events that keepers and proxies have reported, and then those events
// of a decision that belong in it. It returns nil if there is nothing to add.
func (s *Sentinel) nextHistory(st *store.State, events []event.Event, at time.Time) cluster.History {
	history := st.History()
	history, changed := history.Merge(append(keeperEvents(st.Keepers), proxyEvents(st.Proxies, history)...))
	for _, e := range events {
		if !e.Code.IsHistory() {
			continue
		}
		e = withKeeper(e, st.Data)
		entry := cluster.HistoryEntry{
			Time: at, What: e.Code, Keeper: e.Keeper, DB: e.DB, Why: e.Explanation(), By: "sentinel " + s.opts.UID,
		}
		history = history.Record(entry, e.Evidence)
		changed = true
	}

	if !changed {
		return nil
	}
	return history
}

// keeperEvents returns the events that the keepers have reported, ordered by keeper.
func keeperEvents(keepers map[string]cluster.KeeperInfo) []cluster.HistoryEntry {
	var events []cluster.HistoryEntry
	for _, uid := range cluster.SortedKeys(keepers) {
		events = append(events, keepers[uid].Events...)
	}
	return events
}

// proxyEvents returns the events that the proxies have reported and history lacks. After an outage of the store every
// proxy reports the same event, so those of one kind within a minute count as one.
func proxyEvents(proxies map[string]cluster.ProxyInfo, history cluster.History) []cluster.HistoryEntry {
	var events []cluster.HistoryEntry
	for _, uid := range cluster.SortedKeys(proxies) {
		for _, e := range proxies[uid].Events {
			duplicate := func(other cluster.HistoryEntry) bool {
				return other.What == e.What && other.Time.Sub(e.Time).Abs() < time.Minute
			}
			if !slices.ContainsFunc(history, duplicate) && !slices.ContainsFunc(events, duplicate) {
				events = append(events, e)
			}
		}
	}
	return events
}

// saveReportedEvents adds the events of keepers and proxies to the history when there is no decision to write them
// with. If another writer overwrites the history, the next reconciliation adds the events again.
func (s *Sentinel) saveReportedEvents(ctx context.Context, st *store.State) {
	if st.Data.IsFenced() {
		return // clients are waiting for the next decision
	}
	history := s.nextHistory(st, nil, time.Time{})
	if history == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, historyTimeout+s.evidence.Store.Delay(1))
	defer cancel()
	if err := s.session.candidate.SaveHistory(ctx, st, history); err != nil {
		s.log.Debug("cannot add the reported events to the history", zap.Error(err))
	}
}

// publishMasterChanges publishes the events of a change of master to the store's platform, if that has events. cd is
// the cluster data that was written with them.
func publishMasterChanges(client *store.Client, cd *cluster.ClusterData, events []event.Event) {
	for _, e := range events {
		message := e.Code.Text() + ": keeper " + withKeeper(e, cd).Keeper
		if e.Why != "" {
			message += ": " + e.Why
		}

		switch {
		case e.Code == event.MasterElected:
			client.RecordEvent("MasterElected", message)
		case e.Code.Fences():
			client.RecordEvent("MasterFenced", message)
		}
	}
}

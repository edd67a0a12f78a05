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

// historyOps returns the write that adds the events of a decision, and those of keepers that are
// missing, to the cluster's history; none if there is nothing to add. st must be the state on which
// the decision is based.
func (s *Sentinel) historyOps(st *store.State, at time.Time, events []event.Event) []store.Op {
	var entries []cluster.HistoryEntry
	for _, e := range events {
		if e.Code.Class() == event.ClassHistory {
			entries = append(entries, cluster.HistoryEntry{
				Time: at, What: e.Code, Keeper: keeperOf(st.Data, e), DB: e.DB, Why: e.Explanation(), By: "sentinel " + s.opts.UID, Evidence: e.Evidence,
			})
		}
	}
	reported := append(keeperEvents(st), proxyEvents(st, st.History())...)
	if len(entries)+len(reported) == 0 {
		return nil
	}
	h, more := st.History().Merge(reported)
	if len(entries) == 0 && !more {
		return nil
	}
	return []store.Op{s.opts.Store.AddHistory(h, entries...)}
}

// keeperEvents returns what the keepers have published for the history, in the order of their
// names.
func keeperEvents(st *store.State) []cluster.HistoryEntry {
	var out []cluster.HistoryEntry
	for _, uid := range cluster.SortedKeys(st.Keepers) {
		out = append(out, st.Keepers[uid].Events...)
	}
	return out
}

// proxyEvents returns what the proxies have published for the history. If the store was away, each
// of them has disconnected its clients, and the history gets that only once.
func proxyEvents(st *store.State, h cluster.History) []cluster.HistoryEntry {
	var out []cluster.HistoryEntry
	for _, uid := range cluster.SortedKeys(st.Proxies) {
		for _, e := range st.Proxies[uid].Events {
			same := func(o cluster.HistoryEntry) bool { return o.What == e.What && o.Time.Sub(e.Time).Abs() < time.Minute }
			if !slices.ContainsFunc(h, same) && !slices.ContainsFunc(out, same) {
				out = append(out, e)
			}
		}
	}
	return out
}

// historyLimit is how long a write of the history alone may take, because decisions wait for it.
const historyLimit = 200 * time.Millisecond

// saveKeeperEvents adds to the history what keepers have published, if there was no decision with
// which it could be written. Other writers don't notice this write, because the cluster data stays
// the same, and may write over it. Then the next pass repeats it.
func (s *Sentinel) saveKeeperEvents(ctx context.Context, st *store.State) {
	if !leadsToMaster(st.Data) {
		return
	}
	ops := s.historyOps(st, time.Time{}, nil)
	if ops == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyLimit)
	defer cancel()
	// If it arrives late, it must not replace a later history.
	conds := []store.Condition{s.candidacy.Leading(), {Key: s.opts.Store.ClusterDataKey(), Revision: st.DataRevision}, {Key: ops[0].Key, Revision: st.Ext[cluster.ExtHistory].Revision}}
	if _, err := s.opts.Store.Commit(ctx, conds, ops); err != nil {
		s.log.Debug("could not add what keepers report to the history", zap.Error(err))
	}
}

// recordMasterChanges publishes the events of a change of master, if the store has events. cd is
// the cluster data that was written with them.
func recordMasterChanges(b store.Backend, cd *cluster.ClusterData, events []event.Event) {
	recorder, ok := b.(store.EventRecorder)
	if !ok {
		return
	}
	for _, e := range events {
		message := e.Code.Text() + ": keeper " + keeperOf(cd, e)
		if e.Why != "" {
			message += ": " + e.Why
		}
		switch {
		case e.Code == event.MasterElected:
			recorder.RecordEvent("MasterElected", message)
		case e.Code.Fences():
			recorder.RecordEvent("MasterFenced", message)
		}
	}
}

// keeperOf returns the keeper that an event is about.
func keeperOf(cd *cluster.ClusterData, e event.Event) string {
	if db := cd.DBs[e.DB]; e.Keeper == "" && db != nil {
		return db.Spec.KeeperUID
	}
	return e.Keeper
}

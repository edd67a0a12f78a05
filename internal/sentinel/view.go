package sentinel

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// This file adapts package plan to cluster.View and cluster.Records, until it uses them itself.

// View returns the input of package plan for a state that has cluster data.
func View(st *store.State) plan.View {
	return plan.View{
		Newest: st.Newest, Data: st.Data, Keepers: st.Keepers, Proxies: st.Proxies, Withdrawn: st.Withdrawn,
		Election: (*plan.ElectionRecord)(st.Election), LastRoute: (*plan.LastRoute)(st.LastRoute),
		Forked: cluster.SortedKeys(st.Forked), CopyAnew: cluster.SortedKeys(st.ForceResync),
		Init: st.Init, Replayed: st.Replayed, NewFields: st.NewFields, Request: st.Request, Switchover: st.Switchover,
		Planned: st.Planned, Scheduled: st.Scheduled, Pause: st.Pause, Reinit: st.Reinit,
	}
}

func recordsAfter(before cluster.Records, d plan.Decision) cluster.Records {
	r := before.Clone()
	for _, w := range d.Ext {
		switch v := w.Value.(type) {
		case plan.ElectionRecord:
			r.Election = new(cluster.ElectionRecord(v))
		case plan.ForkedRecord:
			r.Forked[v.DB] = cluster.ForkedRecord(v)
		case plan.LastRoute:
			r.LastRoute = new(cluster.LastRoute(v))
		case cluster.ReplayedRecord:
			r.Replayed = v
		case cluster.NewFields:
			r.NewFields = &v
		case cluster.Switchover:
			r.Switchover = &v
		case cluster.SwitchoverOutcome:
			r.SwitchoverOutcome = &v
		case cluster.PlannedSwitchover:
			r.Planned = &v
		case cluster.ReinitOutcome:
			r.ReinitOutcome = &v
		case cluster.ForceResync:
			r.ForceResync[v.DB] = v
		case nil:
			deleteRecord(&r, w.Name)
		default:
			panic("sentinel: unknown record " + w.Name)
		}
	}
	return r
}

func deleteRecord(r *cluster.Records, name string) {
	switch name {
	case plan.ExtElection:
		r.Election = nil
	case plan.ExtLastRoute:
		r.LastRoute = nil
	case cluster.ExtSwitchover:
		r.Switchover = nil
	case cluster.ExtSwitchoverRequest:
		r.Request = nil
	case cluster.ExtReinitRequest:
		r.Reinit = nil
	case cluster.ExtPlanned:
		r.Planned = nil
	case cluster.ExtScheduled:
		r.Scheduled = nil
	case cluster.ExtPause:
		r.Pause = nil
	default:
		delete(r.Forked, strings.TrimPrefix(name, plan.ExtForked))
		delete(r.ForceResync, strings.TrimPrefix(name, cluster.ExtForceResync))
	}
}

package plan

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

func TestWhatIsStoredBesideTheClusterDataIsRead(t *testing.T) {
	bad := []byte(`{"id":`)
	for name, tt := range map[string]struct {
		value any
		has   func(View) bool
	}{
		ExtElection:                  {ElectionRecord{DB: "a"}, func(v View) bool { return v.Election != nil && v.Election.DB == "a" }},
		ExtLastRoute:                 {LastRoute{DB: "a"}, func(v View) bool { return v.LastRoute != nil && v.LastRoute.DB == "a" }},
		cluster.ExtReplayed:          {cluster.ReplayedRecord{ClusterUID: "c", Master: "a"}, func(v View) bool { return v.Replayed.Master == "a" }},
		cluster.ExtNewFields:         {cluster.NewFields{ClusterUID: "c"}, func(v View) bool { return v.NewFields != nil && v.NewFields.ClusterUID == "c" }},
		cluster.ExtInit:              {cluster.InitRecord{ClusterUID: "c"}, func(v View) bool { return v.Init != nil && v.Init.ClusterUID == "c" }},
		cluster.ExtPlanned:           {cluster.PlannedSwitchover{ID: "p"}, func(v View) bool { return v.Planned != nil && v.Planned.ID == "p" }},
		cluster.ExtSwitchoverRequest: {cluster.SwitchoverRequest{ID: "r"}, func(v View) bool { return v.Request != nil && v.Request.ID == "r" }},
		cluster.ExtScheduled:         {cluster.ScheduledSwitchover{ClusterUID: "c"}, func(v View) bool { return v.Scheduled != nil }},
		cluster.ExtReinitRequest:     {cluster.ReinitRequest{ClusterUID: "c"}, func(v View) bool { return v.Reinit != nil }},
		cluster.ExtPause:             {cluster.Pause{ClusterUID: "c"}, func(v View) bool { return v.Pause != nil }},
		cluster.ExtSwitchover:        {cluster.Switchover{ID: "r"}, func(v View) bool { return v.Switchover != nil && v.Switchover.ID == "r" }},
	} {
		view := func(value []byte) View {
			v := View{Data: onlyDB(nil, 0).Data}
			v.AddRecord(name, value)
			return v
		}
		if !tt.has(view(store.Encode(tt.value))) {
			t.Errorf("%s is not read", name)
		}
		for _, none := range [][]byte{bad, []byte("null"), []byte("{}")} {
			if tt.has(view(none)) {
				t.Errorf("%s is read from %s", name, none)
			}
		}
	}
	v := View{Data: onlyDB(nil, 0).Data}
	v.AddRecord(cluster.ExtReplayed, store.Encode(cluster.ReplayedRecord{ClusterUID: "old", Master: "a"}))
	v.AddRecord(cluster.ExtSwitchoverRequest, []byte("{}"))
	v.AddRecord(cluster.ExtSwitchover, []byte("{}"))
	v.AddRecord("other/x", nil)
	if v.Replayed.Master != "" || v.Request != nil || v.Switchover != nil || v.Forked != nil || v.Withdrawn != nil {
		t.Errorf("of another cluster, of nothing and of something else is read: %+v", v)
	}
	v.AddRecord(ExtElection, []byte(`{"db":"a","generation":"one"}`))
	if v.Election != nil {
		t.Errorf("a record that is partly nonsense is read as %+v", v.Election)
	}
	v.AddRecord(ExtForked+"a", nil)
	v.AddRecord(cluster.ExtWithdrawn+"p", nil)
	v.AddRecord(cluster.ExtForceResync+"b", nil)
	if !slices.Equal(v.Forked, []string{"a"}) || !slices.Equal(v.Withdrawn, []string{"p"}) || !slices.Equal(v.CopyAnew, []string{"b"}) {
		t.Errorf("marks are read as %q, %q and %q", v.Forked, v.Withdrawn, v.CopyAnew)
	}
	v.write([]ExtWrite{{Name: ExtForked + "b", Value: ForkedRecord{}}, {Name: ExtForked + "a"}, {Name: ExtElection, Value: ElectionRecord{DB: "b"}}})
	if len(v.Forked) != 2 || v.Election == nil {
		t.Errorf("what a decision writes is read as %+v", v)
	}
	if v.write([]ExtWrite{{Name: ExtElection}}); v.Election != nil {
		t.Error("a record that a decision deletes stays")
	}
}

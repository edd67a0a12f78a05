package reconcile

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// recordedSlots returns the record of a slot "app" of the observed primary.
func recordedSlots(in *Input, state cluster.SlotState) cluster.LogicalSlots {
	o := in.Observed
	return cluster.LogicalSlots{
		Primary: cluster.PrimaryID{DB: o.DBUID, SystemID: o.ServerSystemID, Timeline: o.TimelineID},
		States:  map[string]cluster.SlotState{"app": state},
	}
}

func TestStatesOfLogicalSlots(t *testing.T) {
	const dropped = cluster.SlotState("")
	logical, physical := []postgresql.Slot{{Name: "app", Logical: true}}, []postgresql.Slot{{Name: "app"}}
	invalid := []postgresql.Slot{{Name: "app", Logical: true, Lost: true}}
	full := make([]postgresql.Slot, 20)
	for name, tt := range map[string]struct {
		recorded  cluster.SlotState
		inherited bool
		slots     []postgresql.Slot
		want      cluster.SlotState
	}{
		"dropped":                     {cluster.SlotValid, false, nil, dropped},
		"replaced by a physical slot": {cluster.SlotValid, false, physical, dropped},
		"invalidated":                 {cluster.SlotValid, false, invalid, cluster.SlotInvalidated},
		"copied":                      {cluster.SlotValid, true, logical, cluster.SlotValid},
		"not copied":                  {cluster.SlotValid, true, nil, cluster.SlotMissing},
		"invalidated and not copied":  {cluster.SlotInvalidated, true, nil, cluster.SlotMissing},
		"marked before the promotion": {cluster.SlotValid, true, physical, cluster.SlotMarked},
		"still missing":               {cluster.SlotMissing, false, nil, cluster.SlotMissing},
		"marked later":                {cluster.SlotMissing, false, physical, cluster.SlotMarked},
		"marker of an earlier master": {cluster.SlotMarked, true, nil, cluster.SlotMissing},
		"marker dropped":              {cluster.SlotMarked, false, nil, dropped},
		"marker has made room":        {cluster.SlotMarked, false, full, cluster.SlotMissing},
		"created again":               {cluster.SlotMarked, false, logical, cluster.SlotValid},
	} {
		in := masterInput()
		record := recordedSlots(&in, tt.recorded)
		if tt.inherited {
			record.Primary.SystemID = "before an upgrade"
		}
		in.Data.Cluster.Status.LogicalSlots, in.Observed.Slots = record, tt.slots
		if got := LogicalSlots(in.Data, in.Observed).States["app"]; got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestMarkersPrecedeTheRoute(t *testing.T) {
	promoted := func(edit func(*Input)) Input {
		in := masterInput()
		in.Data.DBs["db1"].Generation++
		in.Data.Cluster.Status.LogicalSlots = recordedSlots(&in, cluster.SlotMissing)
		edit(&in)
		return in
	}
	marks := is(func(s MarkLostSlots) bool { return slices.Equal(s.Names, []string{"app"}) })

	checkNext(t, []nextCase{
		{"a slot is missing", promoted(func(*Input) {}), marks},
		{"the slots are unknown", promoted(func(in *Input) { in.Observed.Slots = nil }), marks},
		{"the attempt has failed", promoted(func(in *Input) {
			in.State = Apply(in.State, SlotsMarked(in.DB(), in.Now))
		}), is[RecordGeneration]()},
	})
}

// A stored spec has syncLogicalSlots alone, and its standbys' queries may rely on the feedback.
func TestOnlyTheDefaultWaitsForALogicalSlot(t *testing.T) {
	for name, tt := range map[string]struct {
		onDemand, hasSlot bool
		role              cluster.Role
		want              string
	}{
		"stored":                     {false, false, cluster.RoleMaster, "on"},
		"stored, standby cluster":    {false, false, cluster.RoleStandby, "on"},
		"on demand":                  {true, false, cluster.RoleMaster, ""},
		"on demand, with a slot":     {true, true, cluster.RoleMaster, "on"},
		"on demand, standby cluster": {true, true, cluster.RoleStandby, ""},
	} {
		in := standby(syncLogicalSlots)
		in.Data.Cluster.Spec.SyncLogicalSlotsOnDemand, in.Data.Cluster.Spec.Role = &tt.onDemand, &tt.role
		in.Observed.Slots = []postgresql.Slot{}
		if !tt.hasSlot {
			in.Data.Cluster.Status.LogicalSlots = cluster.LogicalSlots{}
		}

		parameters := in.Renderer(in.DB()).Render(conf.Standby, conf.AllUsers).Parameters
		for _, parameter := range []string{"hot_standby_feedback", "sync_replication_slots"} {
			if got := parameters[parameter]; got != tt.want {
				t.Errorf("%s: %s is %q, want %q", name, parameter, got, tt.want)
			}
		}
	}
}

package reconcile

import (
	"reflect"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

func TestPlanReload(t *testing.T) {
	promoted := func(in *Input) { in.Stored.Promotion.StaleSenders = true }
	newMaster := func(in *Input) { in.Stored.Followed.DB = "db0" }
	tests := []struct {
		name string
		in   Input
		want ReloadPlan
	}{
		{"converged primary", masterInput(), ReloadPlan{}},
		{"converged standby", standbyInput(), ReloadPlan{}},
		{"another list", master(func(in *Input) { setActiveList(in, "other") }), ReloadPlan{ChangesSyncList: true}},
		{
			"the monitor has no list", master(func(in *Input) { in.State.SyncList.Active = false }),
			ReloadPlan{ChangesSyncList: true},
		},
		{"end of a lockout", master(func(in *Input) { in.State.UsersLockedOut = true }), ReloadPlan{AdmitsUsers: true}},
		{"first real list after a promotion", master(promoted), ReloadPlan{TerminateStaleSenders: true}},
		{
			"placeholder after a promotion", master(func(in *Input) {
				promoted(in)
				setTimeline(in, 2)
				in.Observed.Joined = nil
				setActiveList(in, conf.FakeStandby)
			}),
			ReloadPlan{},
		},
		{
			"empty list after a promotion", master(func(in *Input) { promoted(in); async(in); setActiveList(in, "") }),
			ReloadPlan{},
		},
		{"another master", standby(newMaster), ReloadPlan{TerminateReceiver: true}},
		{"no receiver", standby(func(in *Input) { newMaster(in); in.Observed.ReceiverUp = false }), ReloadPlan{}},
		{"replay needs WAL", standby(func(in *Input) { newMaster(in); in.Observed.AwaitsWAL = true }), ReloadPlan{}},
		{"unknown previous master", standby(func(in *Input) { in.Stored.Followed.DB = "" }), ReloadPlan{}},
	}
	for _, tt := range tests {
		db := tt.in.DB()
		mode := conf.ModeOf(tt.in.Data, db)
		run := Run{DB: db, Mode: mode, Config: tt.in.Renderer(db).Render(mode, conf.AllUsers)}

		got := PlanReload(tt.in, Reload{Run: run})
		if got.Config = (conf.Config{}); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

func TestValidationBefore(t *testing.T) {
	params := map[string]string{"work_mem": "8MB"}
	run := runWith(params)
	validated := Apply(State{}, ParametersChecked(params, nil))
	tests := []struct {
		name     string
		step     Step
		observed postgresql.Observation
		state    State
		want     bool
	}{
		{"start", Start{Run: run}, postgresql.Observation{}, State{}, true},
		{"start with validated parameters", Start{Run: run}, postgresql.Observation{}, validated, false},
		{"start with other parameters", Start{Run: runWith(nil)}, postgresql.Observation{}, validated, true},
		{"first start of the process", Start{Run: run}, postgresql.Observation{}, State{LastGood: validated.LastGood}, true},
		{"reload", Reload{Run: run}, running(true), State{}, true},
		{"step without a configuration", DropMasterSlots{}, postgresql.Observation{}, State{}, false},
	}
	for _, tt := range tests {
		if _, got := ValidationBefore(Input{Observed: tt.observed, State: tt.state}, tt.step); got != tt.want {
			t.Errorf("%s: needed = %t, want %t", tt.name, got, tt.want)
		}
	}
}

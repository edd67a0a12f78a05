package reconcile

import (
	"reflect"
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

func maintains(task MaintenanceTask) matcher {
	return is(func(s Maintain) bool { return s.Task == task })
}

func changePasswords(in *Input) { in.Process.PasswordsVersion = 1 }
func enableTLS(in *Input)       { in.Observed.FileParameters = map[string]string{"ssl": "on"} }
func addOldData(in *Input)      { in.Observed.HasAsides = true }

func TestMaintenanceIsDue(t *testing.T) {
	checkNext(t, []nextCase{
		{"changed passwords", master(changePasswords), maintains(SetPasswords)},
		{"changed passwords on a standby", standby(changePasswords), is[Done]()},
		{"passwords that were set", master(func(in *Input) {
			changePasswords(in)
			in.State = Apply(in.State, PasswordsSet(1))
		}), is[Done]()},
		{"TLS", standby(enableTLS), maintains(ReloadCertificates)},
		{"TLS during a pause", master(func(in *Input) { enableTLS(in); in.PauseID = "p" }), maintains(ReloadCertificates)},
		{"old data", standby(addOldData), maintains(RemoveOldData)},
		{"no streaming", standby(func(in *Input) { addOldData(in); in.Observed.ReceiverUp = false }), is[Done]()},
		{"old data that is kept", standby(func(in *Input) { addOldData(in); OldDataChecked(&in.State) }), is[Done]()},
		{"an election comes first", standby(func(in *Input) { addOldData(in); enableTLS(in); elect(in) }), is[Promote]()},
	})
}

func TestFailingMaintenanceIsAttemptedOncePerPass(t *testing.T) {
	in := master(func(in *Input) { changePasswords(in); enableTLS(in) })
	for i, want := range slices.Repeat([]matcher{maintains(SetPasswords), maintains(ReloadCertificates), is[Done]()}, 2) {
		step := Next(in)
		if !want.matches(step) {
			t.Fatalf("step %d = %#v, want another %s", i, step, want.kind)
		}
		in.State = Apply(in.State, Settled(in, step))
		if maintain, ok := step.(Maintain); ok {
			in.State = Apply(in.State, MaintenanceAttempted(maintain.Task))
		}
	}
}

func TestMaintenanceErrorsEndWhenTheTaskIsNoLongerDue(t *testing.T) {
	failed := applyAll(State{}, PasswordsNotSet("denied"), CertificatesChecked("expired"))
	due := master(func(in *Input) { changePasswords(in); enableTLS(in) })
	if got := Apply(failed, Settled(due, Done{})).Maintenance; !reflect.DeepEqual(got, failed.Maintenance) {
		t.Errorf("while the tasks are due: got %+v, want %+v", got, failed.Maintenance)
	}
	if got := Apply(failed, Settled(standbyInput(), Done{})).Maintenance; !reflect.DeepEqual(got, Maintenance{}) {
		t.Errorf("on a standby without TLS: got %+v, want no errors", got)
	}
}

func TestMaintenanceThatBecomesDueDuringAPassIsNotPostponed(t *testing.T) {
	in := master(enableTLS)
	in.State = Apply(in.State, MaintenanceAttempted(ReloadCertificates))
	changePasswords(&in)
	if step := Next(in); !maintains(SetPasswords).matches(step) {
		t.Errorf("got %#v, want the passwords to be set", step)
	}
}

func TestConsumerIsDisconnectedOnlyForAStandbyAndOnlyAFewTimes(t *testing.T) {
	in := master(func(in *Input) {
		in.Data.Cluster.Spec.SyncLogicalSlots = new(true)
		in.Observed.MajorVersion = postgresql.SlotSyncMajor
		in.Observed.Slots = []postgresql.Slot{{Name: "active", Logical: true, Active: true}, {Name: "idle", Logical: true}}
	})
	want := func(when string, names ...string) {
		t.Helper()
		if got := SlotsToMakeFailover(in); !slices.Equal(got, names) {
			t.Errorf("%s: got %v, want %v", when, got, names)
		}
	}
	own := in.DB()
	in.Data.DBs = map[string]*cluster.DB{own.UID: own}
	want("without a standby", "idle")

	in.Data.DBs["other"] = &cluster.DB{}
	for range maxSlotDisconnections {
		want("with a standby", "active", "idle")
		in.State = applyAll(in.State, SlotFailoverNotSet("active"), SlotFailoverNotSet("idle"))
	}
	want("after the failures", "idle")
}

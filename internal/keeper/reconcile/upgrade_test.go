package reconcile

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// See protocol.md U3.
func TestNextInUpgrade(t *testing.T) {
	at := func(phase cluster.UpgradePhase, edit func(*Input, *cluster.Upgrade)) func(*Input) {
		return func(in *Input) {
			u := &cluster.Upgrade{
				ID: "u", Phase: phase, Master: in.Data.TargetOf(in.Data.Master()), BootUUID: in.Process.BootUUID,
			}
			in.Data.Cluster.Status.Upgrade = u
			down(in)
			edit(in, u)
		}
	}
	nothing := func(*Input, *cluster.Upgrade) {}
	begun := func(in *Input, _ *cluster.Upgrade) { in.Stored.Upgrading = "u" }
	replaced := func(in *Input, u *cluster.Upgrade) {
		in.Stored.Origin.ClusterUID, u.ClusterUIDs = "old", []string{"old"}
	}
	by := func(method SwitchMethod) func(SwitchVersion) bool {
		return func(s SwitchVersion) bool { return s.Method == method }
	}

	checkNext(t, []nextCase{
		{"the master runs pg_upgrade", master(at(cluster.UpgradeRunning, nothing)), is[RunUpgrade]()},
		{"it does so only once", master(at(cluster.UpgradeRunning, begun)), is[Idle]()},
		{"an abort undoes it", master(at(cluster.UpgradeStopping, begun)), is[UndoUpgrade]()},
		{"so does the loss of the record", master(func(in *Input) { in.Stored.Upgrading = "u" }), is[UndoUpgrade]()},
		{"the master installs the result", master(at(cluster.UpgradeStarting, replaced)), is(by(InstallUpgraded))},
		{"a standby keeps its data", standby(at(cluster.UpgradeServed, func(in *Input, u *cluster.Upgrade) {
			replaced(in, u)
			u.Standbys = []string{in.Stored.DB.UID}
		})), is(by(KeepOldVersion))},
		{"other data is set aside", standby(at(cluster.UpgradeServed, replaced)), is(by(SetOldVersionAside))},
		{"a rollback restores it", master(at(cluster.UpgradeReverting, func(in *Input, u *cluster.Upgrade) {
			replaced(in, u)
			u.Abort = "why"
		})), is(by(RevertToOldVersion))},
	})
}

// A client that bypasses the proxies would lose its commits in an automatic rollback (protocol.md U2).
func TestUsersAreLockedOutWhileAnUpgradeCanBeRolledBack(t *testing.T) {
	for phase, want := range map[cluster.UpgradePhase]bool{cluster.UpgradeStarting: false, cluster.UpgradeServed: true} {
		in := master(func(in *Input) {
			async(in) // so that nothing else locks them out
			in.Data.Cluster.Status.Upgrade = &cluster.Upgrade{Phase: phase, Master: in.Data.TargetOf(in.Data.Master())}
			setApplied(in, conf.Primary, true)
		})
		if step := Next(in); admitsUsers(runOf(step).Config) != want {
			t.Errorf("%s: the running master gets %T, want users to be admitted: %t", phase, step, want)
		}

		down(&in)
		if start, ok := Next(in).(Start); !ok || admitsUsers(start.Config) != want {
			t.Errorf("%s: the stopped master gets %T, want a start that admits users: %t", phase, Next(in), want)
		}
	}
}

func TestRejectedParametersAreTriedAgainWithAnotherVersion(t *testing.T) {
	for major, want := range map[int]bool{17: true, 15: false} {
		s := State{DataMajor: 17}
		ParametersChecked(nil, map[string]conf.RejectedValue{"vacuum_defer_cleanup_age": {Value: "0"}})(&s)
		var inspected Inspected
		inspected.Observed.MajorVersion = major
		inspected.Record(&s)
		if _, got := s.Rejected.Parameter("vacuum_defer_cleanup_age", "0"); got != want {
			t.Errorf("with data of version %d: rejected: got %t, want %t", major, got, want)
		}
	}
}

package cluster

import "testing"

func TestAssess(t *testing.T) {
	hangingCommit := Stages{{Kind: StageCommit, State: Stalled, CommitsStalled: true}}
	unwritable := func(states ...DiskState) (disks []DegradedDisk) {
		for _, state := range states {
			disks = append(disks, DegradedDisk{State: state, Unwritable: true})
		}
		return disks
	}

	for name, tt := range map[string]struct {
		report PostgresState
		disks  []DegradedDisk
		want   Service
	}{
		"a primary":        {report: PostgresState{Healthy: true, Primary: true}, want: Service{State: Serving}},
		"before promotion": {report: PostgresState{Healthy: true}, want: Service{State: Unpromoted}},
		"slow": {
			report: PostgresState{OnlySlow: true, SamplesTimeOut: true},
			want:   Service{State: Slow, Cause: SamplesLate},
		},
		"one failed start": {
			report: PostgresState{StartFailures: 1, StartError: "why"},
			want:   Service{State: Down, Cause: StartFailed, Detail: "why"},
		},
		"two failed starts": {report: PostgresState{StartFailures: 2}, want: Service{State: Broken, Cause: CannotStart}},
		"a login outranks earlier starts": {
			report: PostgresState{StartFailures: 2, Login: Login{Failure: LoginRejected}},
			want:   Service{State: Refusing, Cause: LoginRejected},
		},
		"a missing standby": {
			report: PostgresState{Healthy: true, Primary: true, NoSender: []string{"standby"}},
			want:   Service{State: Serving, Commits: CommitsWait, WaitsFor: WaitsForStandby},
		},
		"a nearly full disk": {
			report: PostgresState{Healthy: true, Primary: true},
			disks:  []DegradedDisk{{State: DiskFull}},
			want:   Service{State: Serving},
		},
		"a full disk": {
			report: PostgresState{Healthy: true, Primary: true},
			disks:  unwritable(DiskFull),
			want:   Service{State: Serving, Commits: CommitsAbort, Disk: DiskFull},
		},
		"nothing hides a failed disk": {
			report: PostgresState{Login: Login{Failure: LoginFull}, Stages: hangingCommit},
			disks:  unwritable(DiskHanging, DiskFailing, DiskHanging),
			want:   Service{State: Refusing, Cause: LoginFull, Commits: CommitsStall, Disk: DiskFailing},
		},
	} {
		db := &DB{Spec: &DBSpec{Role: RoleMaster, SynchronousReplication: true, SynchronousStandbys: []string{"standby"}}}
		info := KeeperInfo{Protocol: CurrentProtocol, PostgresState: &tt.report, DegradedDisks: tt.disks}
		if got := Assess(info, db); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}

package unblock

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// standby returns the input of db2, the synchronous standby of db1, after the edit.
func standby(edit func(*reconcile.Input)) reconcile.Input {
	cd := cluster.New("c", &cluster.Spec{SynchronousReplication: new(true)}, time.Time{})
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "db1"}
	cd.DBs["db1"] = &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{
		KeeperUID: "keeper1", Role: cluster.RoleMaster, SynchronousReplication: true, SynchronousStandbys: []string{"db2"},
	}}
	cd.DBs["db2"] = &cluster.DB{UID: "db2", Spec: &cluster.DBSpec{
		KeeperUID: "keeper2", Role: cluster.RoleStandby,
		FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db1"},
	}}

	in := reconcile.Input{Now: mono.Time(time.Hour), Data: cd, Process: reconcile.Process{KeeperUID: "keeper2"}}
	in.Observed.Running = true
	in.Observed.Queried = true
	in.Observed.Sample = postgresql.Sample{ReceiverUp: true, TimelineID: 1, Position: 100}
	edit(&in)
	return in
}

// master returns the input of db1 after the edit.
func master(edit func(*reconcile.Input)) reconcile.Input {
	return standby(func(in *reconcile.Input) {
		in.Process.KeeperUID = "keeper1"
		in.Observed.Primary = true
		edit(in)
	})
}

func TestReplayIsResumedForASwitchoverOfAnyPurpose(t *testing.T) {
	for _, purpose := range []cluster.Purpose{cluster.ForSwitchover, cluster.ForUpgrade, "maintenance", ""} {
		in := standby(func(in *reconcile.Input) {
			in.Observed.ReplayWait = cluster.ReplayPaused
			in.Switchover = &cluster.Switchover{Purpose: purpose, Target: in.DB().UID, Phase: cluster.Replaying}
		})
		if got := next(in); !got.ResumeReplay {
			t.Errorf("purpose %q: got %+v, want the replay to be resumed", purpose, got)
		}
	}
}

func TestOnlyAStalledSenderThatHasKeptItsPriorityIsTerminated(t *testing.T) {
	for _, tt := range []struct {
		name, list, syncState string
		flush                 cluster.StageState
		want                  int
	}{
		{"it is blocked", "stolon_db3", "sync", cluster.Stalled, 1},
		{"it is listed", "2 (stolon_db2,stolon_db3)", "sync", cluster.Stalled, 0},
		{"it has reloaded", "stolon_db3", "async", cluster.Stalled, 0},
		{"it is about to reload", "stolon_db3", "sync", cluster.Steady, 0},
	} {
		in := master(func(in *reconcile.Input) {
			in.Observed.SyncNames = tt.list
			in.Observed.Standbys = []postgresql.ReplicationRow{
				{ApplicationName: "stolon_db2", Slot: "stolon_db2", SyncState: tt.syncState},
			}
			in.Observed.Stages = cluster.Stages{{Kind: cluster.StageFlush, DB: "db2", State: tt.flush}}
		})
		if got := next(in).Blocked; len(got) != tt.want {
			t.Errorf("%s: got %+v, want %d senders", tt.name, got, tt.want)
		}
	}
}

// protocol.md K21
func TestClientsAreTerminatedOnlyIfANeededReplayStandsStill(t *testing.T) {
	waitsFor := func(cause cluster.StallCause) func(*reconcile.Input) {
		return func(in *reconcile.Input) {
			in.Observed.ReplayWait = cause
			in.Observed.Startup.Sleeps = true
		}
	}
	for _, tt := range []struct {
		name string
		edit func(*reconcile.Input) // of each sample
		want bool
	}{
		{"an unknown wait", waitsFor(""), true},
		{"a conflict that cancellations don't end", waitsFor(cluster.ReplayConflict), true},
		{"the disk", waitsFor(cluster.WaitsForDisk), false},
		{"the CPU, or a disk without a wait event", func(in *reconcile.Input) { in.Observed.Startup.Sleeps = false }, false},
		{"its I/O advances", func(in *reconcile.Input) { in.Observed.Startup.IO += postgresql.PageSize }, false},
		{"it only receives signals", func(in *reconcile.Input) { in.Observed.Startup.IO += 128 }, true},
		{"a pause", waitsFor(cluster.ReplayPaused), false},
		{"restore_command", waitsFor(cluster.WaitsForCommand), false},
		{"no WAL to replay", func(in *reconcile.Input) { in.Observed.AwaitsWAL = true }, false},
		{"replay advances", func(in *reconcile.Input) { in.Observed.Replayed++ }, false},
		{"nothing needs it", func(in *reconcile.Input) { in.Switchover = nil }, false},
	} {
		in := standby(func(in *reconcile.Input) {
			in.Observed.AwaitsWAL = false
			in.Observed.Replayed = 100
			in.Observed.Startup.Sleeps = true
			in.Switchover = &cluster.Switchover{Target: in.DB().UID, Phase: cluster.Replaying}
		})
		var s standstill
		for _, elapsed := range []time.Duration{0, standstillTimeout - 1, standstillTimeout} {
			tt.edit(&in)
			in.Observed.Began = in.Now.Add(elapsed)
			in.Observed.At = in.Observed.Began

			var got *postgresql.Termination
			s, got = s.Observe(in, next(in))
			if want := tt.want && elapsed == standstillTimeout; (got != nil) != want {
				t.Errorf("%s, after %s: got %+v, want a termination: %t", tt.name, elapsed, got, want)
			}
		}
	}
}

// A record may keep the CPU or the disk busy for a long time, and then wait briefly for the backends. A replay that
// polls for a backend's exit, on the other hand, is now and then seen running.
func TestOnlyTheTimeThatReplaySleepsIsAStandstill(t *testing.T) {
	for samples, want := range map[string]bool{ // one in each second: s sleeps, r runs
		"rrrrrrs": false, "rsrsrsrsrs": false, "sssrrrs": false, "ssssr": false, "rrssss": true, "sssrss": true,
	} {
		in := standby(func(in *reconcile.Input) {
			in.Observed.AwaitsWAL = false
			in.Observed.Replayed = 100
			in.Switchover = &cluster.Switchover{Target: in.DB().UID, Phase: cluster.Preparing}
		})
		var s standstill
		var got *postgresql.Termination
		for i, state := range samples {
			in.Observed.Startup.Sleeps = state == 's'
			in.Observed.Began = in.Now.Add(time.Duration(i) * time.Second)
			in.Observed.At = in.Observed.Began
			s, got = s.Observe(in, next(in))
		}
		if (got != nil) != want {
			t.Errorf("%s: got %+v, want a termination: %t", samples, got, want)
		}
	}
}

// protocol.md K21
func TestBackendsAreNotKilledForASwitchoverThatCanBeRolledBack(t *testing.T) {
	const target, other = "db2", "db3"
	for _, tt := range []struct {
		name       string
		sw         *cluster.Switchover
		receiverUp bool // otherwise commits wait for this synchronous standby, if the master runs
		want       bool
	}{
		{"a request", &cluster.Switchover{Target: target, Phase: cluster.Preparing}, true, false},
		{"an upgrade", &cluster.Switchover{Target: target, Purpose: cluster.ForUpgrade}, true, false},
		{"the master is stopped", &cluster.Switchover{Target: target, Phase: cluster.Replaying}, false, false},
		{"it is stopped for another standby", &cluster.Switchover{Target: other, Phase: cluster.Stopping}, false, false},
		{"commits wait meanwhile", &cluster.Switchover{Target: target, Phase: cluster.Preparing}, false, true},
		{"commits wait after a rollback", &cluster.Switchover{Target: target, Phase: cluster.RollingBack}, false, true},
		{"commits wait after an election", &cluster.Switchover{Target: other, Phase: cluster.Electing}, false, true},
		{"commits wait without a switchover", nil, false, true},
		{"the master can't serve", &cluster.Switchover{Target: target, Automatic: true}, true, true},
		{"failkeeper", &cluster.Switchover{Target: target, Purpose: cluster.ForFailover}, true, true},
	} {
		in := standby(func(in *reconcile.Input) {
			in.Observed.AwaitsWAL = false
			in.Observed.Replayed = 100
			in.Observed.DBUID = in.DB().UID
			in.Observed.ReceiverUp = tt.receiverUp
			in.Switchover = tt.sw
		})
		if got := next(in); got.Replaying == 0 || got.MayKill != tt.want {
			t.Errorf("%s: got Replaying = %s and MayKill = %t, want a position and %t",
				tt.name, got.Replaying, got.MayKill, tt.want)
		}
	}
}

func TestStandbyWhoseReplayMayBeStuckIsNotSignaled(t *testing.T) {
	in := standby(func(*reconcile.Input) {})
	in.Observed.DBUID, in.Observed.ReceiverUp = in.DB().UID, false
	followed := conf.Followed(in.Data, in.DB())
	followed.Status.ListenAddress, followed.Status.Port = "db1", "5432"
	if next(in).Reconnect == "" {
		t.Fatal("a standby without a WAL receiver is not made to reconnect")
	}
	in.Observed.LockedWithoutReceiver, in.Observed.RecoverySegment = true, "000000010000000000000003"
	if address := next(in).Reconnect; address != "" {
		t.Errorf("a locked standby is made to reconnect to %s", address)
	}
}

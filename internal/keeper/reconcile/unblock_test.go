package reconcile

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

func TestReplayIsResumedForASwitchoverOfAnyPurpose(t *testing.T) {
	for _, purpose := range []cluster.Purpose{cluster.ForSwitchover, cluster.ForUpgrade, "maintenance", ""} {
		in := standby(func(in *Input) {
			in.Observed.ReplayWait = cluster.ReplayPaused
			in.Switchover = &cluster.Switchover{Purpose: purpose, Target: in.DB().UID, Phase: cluster.Replaying}
		})
		if got := NextUnblock(in); !got.ResumeReplay {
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
		in := master(func(in *Input) {
			in.Observed.SyncNames = tt.list
			in.Observed.Standbys = []postgresql.ReplicationRow{
				{ApplicationName: "stolon_db2", Slot: "stolon_db2", SyncState: tt.syncState},
			}
			in.Observed.Stages = cluster.Stages{{Kind: cluster.StageFlush, DB: "db2", State: tt.flush}}
		})
		if got := NextUnblock(in).Blocked; len(got) != tt.want {
			t.Errorf("%s: got %+v, want %d senders", tt.name, got, tt.want)
		}
	}
}

// protocol.md K21
func TestClientsAreTerminatedOnlyIfANeededReplayStandsStill(t *testing.T) {
	waitsFor := func(cause cluster.StallCause) func(*Input) {
		return func(in *Input) { in.Observed.ReplayWait = cause }
	}
	for _, tt := range []struct {
		name string
		edit func(*Input) // of each sample
		want bool
	}{
		{"an unknown wait", waitsFor(""), true},
		{"a conflict that cancellations don't end", waitsFor(cluster.ReplayConflict), true},
		{"the disk", waitsFor(cluster.WaitsForDisk), true},
		{"a pause", waitsFor(cluster.ReplayPaused), false},
		{"restore_command", waitsFor(cluster.WaitsForCommand), false},
		{"no WAL to replay", func(in *Input) { in.Observed.AwaitsWAL = true }, false},
		{"replay advances", func(in *Input) { in.Observed.Replayed++ }, false},
		{"nothing needs it", func(in *Input) { in.Switchover = nil }, false},
	} {
		in := standby(func(in *Input) {
			in.Observed.AwaitsWAL = false
			in.Observed.Replayed = 100
			in.Switchover = &cluster.Switchover{Target: in.DB().UID, Phase: cluster.Replaying}
		})
		var standstill Standstill
		for _, elapsed := range []time.Duration{0, standstillTimeout - 1, standstillTimeout} {
			tt.edit(&in)
			in.Observed.Began = in.Now.Add(elapsed)
			in.Observed.At = in.Observed.Began

			var got *postgresql.Termination
			standstill, got = standstill.Observe(in, NextUnblock(in))
			if want := tt.want && elapsed == standstillTimeout; (got != nil) != want {
				t.Errorf("%s, after %s: got %+v, want a termination: %t", tt.name, elapsed, got, want)
			}
		}
	}
}

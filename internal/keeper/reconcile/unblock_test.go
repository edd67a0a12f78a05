package reconcile

import (
	"testing"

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

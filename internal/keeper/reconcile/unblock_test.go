package reconcile

import (
	"testing"

	"stolon/internal/cluster"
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

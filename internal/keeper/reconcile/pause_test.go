package reconcile

import (
	"testing"

	"stolon/internal/cluster"
)

func TestWhatAPauseLeavesOfAStep(t *testing.T) {
	restartDue := func(in *Input) {
		on := true
		in.Data.Cluster.Spec.AutomaticPgRestart, in.Observed.PendingRestart = &on, true
		in.Data.DBs["db2"].Status.CurrentGeneration = in.Data.DBs["db2"].Generation
	}
	for name, tt := range map[string]struct {
		in     func() Input
		edit   func(*Input)
		before string // without the pause
		want   string
	}{
		"all is well":                     {world, func(*Input) {}, kind(Done{}), kind(Done{})},
		"the master is down":              {world, down, kind(Start{}), kind(Idle{})},
		"down by this keeper's own doing": {world, func(in *Input) { down(in); in.State.StopCause = StoppedByStep }, kind(Start{}), kind(Start{})},
		"another db is the master":        {world, elect, kind(Stop{}), kind(Idle{})},
		"a stop for a switchover that hangs": {world, func(in *Input) { in.State.StopCause = StoppedForSwitchover },
			kind(Stop{}), kind(Stop{})},
		"elected before":        {standbyWorld, elect, kind(Promote{}), kind(Promote{})},
		"to become a standby":   {world, func(in *Input) { assignResync(in); ends(in, 100) }, kind(Resync{}), kind(Idle{})},
		"another list to await": {world, func(in *Input) { inForce(in, "stolon_db9") }, kind(Reload{}), kind(Reload{})},
		"a new generation":      {world, func(in *Input) { in.Stored.DB.Generation-- }, kind(RecordGeneration{}), kind(RecordGeneration{})},
		"a restart is due":      {world, restartDue, kind(Restart{}), kind(Done{})},
		"a switchover": {world, func(in *Input) { in.Switchover = handingOver(in.Data.DBs["db1"], cluster.Stopping) },
			kind(StopForSwitchover{}), kind(Idle{})},
	} {
		in := tt.in()
		tt.edit(&in)
		if got := kind(Next(in)); got != tt.before {
			t.Errorf("%s: %s without a pause, want %s", name, got, tt.before)
		}
		in.PauseID = "pause1"
		if got := kind(Next(in)); got != tt.want {
			t.Errorf("%s: %s while paused, want %s", name, got, tt.want)
		}
	}
}

func TestARestartThatIsAskedFor(t *testing.T) {
	for name, tt := range map[string]struct {
		in   func() Input
		edit func(*Input)
		want string
	}{
		"of a standby":                              {standbyWorld, func(*Input) {}, kind(Restart{})},
		"of a master, its standby in sync":          {world, func(*Input) {}, kind(Restart{})},
		"of a master that would keep its users out": {world, func(in *Input) { in.Observed.InSync = nil }, kind(Refuse{})},
		"while the cluster is paused":               {world, func(in *Input) { in.PauseID = "pause1" }, kind(Done{})},
	} {
		in := tt.in()
		request(&in, cluster.OpRestart)
		tt.edit(&in)
		if got := kind(Next(in)); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

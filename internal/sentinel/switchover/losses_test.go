package switchover

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/fixture"
)

func withLogicalSlot(f *fixture.Cluster) {
	f.Records.Switchover.RefusesLoss = true
	f.M.Heartbeat.Info.SwitchoverProgress.Inventory = &cluster.Inventory{LogicalSlots: []string{"app"}}
}

func lossAccepted(f *fixture.Cluster)  { f.Records.Switchover.RefusesLoss = false }
func targetHasCopy(f *fixture.Cluster) { f.A.Heartbeat.Info.SyncedSlots = []string{"app"} }

func TestLossEndsTheSwitchover(t *testing.T) {
	p := fixture.Check(t, enters(""), prepared, withLogicalSlot)
	p.True("before the fence")
	p.False("accepted", lossAccepted)
	p.False("the target has a copy", targetHasCopy)
	p.True("another standby has a copy", func(f *fixture.Cluster) { f.B.Heartbeat.Info.SyncedSlots = []string{"app"} })

	p = fixture.Check(t, enters(cluster.RollingBack), shutDown(cluster.Stopping), withLogicalSlot)
	p.True("after the shutdown")
	p.False("accepted", lossAccepted)
	p.False("the target has a copy", targetHasCopy)

	hasSchedule := func(f *fixture.Cluster) bool { return advance(f).Records.Scheduled != nil }
	p = fixture.Check(t, hasSchedule, prepared, scheduled, withLogicalSlot)
	p.False("a refusal ends the schedule")
	p.True("another obstacle doesn't", lossAccepted, fixture.Forked("a"))
}

func TestOnlyTheFlagOrAStoppingKeeperAcceptsALoss(t *testing.T) {
	refuses := func(f *fixture.Cluster) bool { return advance(f).Records.Switchover.RefusesLoss }
	request := func(args cluster.OperationArgs) fixture.Edit {
		return func(f *fixture.Cluster) {
			submitRequest(f, "")
			op := f.Records.Operations[cluster.OpSwitchover]
			op.Args = args
			f.Records.Operations[cluster.OpSwitchover] = op
		}
	}

	p := fixture.Check(t, refuses, fixture.Streaming("a", "b"), fixture.Serving)
	p.True("requested", request(cluster.OperationArgs{}))
	p.True("forced", request(cluster.OperationArgs{Force: true}))
	p.False("with the flag", request(cluster.OperationArgs{DiscardUnreplicated: true}))
	p.False("stopping keeper", request(cluster.OperationArgs{Stopping: true}))
	p.True("scheduled", scheduledIn(0, ""))
	p.False("scheduled with the flag", scheduledIn(0, ""), func(f *fixture.Cluster) {
		f.Records.Scheduled.DiscardUnreplicated = true
	})
}

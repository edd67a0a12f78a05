//go:build integration

package integration

import (
	"testing"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// A container runtime has stopped reading the logs. PostgreSQL writes to its keeper's pipe, and logs when it is
// promoted or follows a new master.
func TestFailoverWhileNoLogIsRead(t *testing.T) {
	t.Parallel()
	var pipes []*harness.LogPipe
	c := harness.Start(t, harness.Options{
		Keepers: 3, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
		Keeper: func(k *harness.Keeper) { pipes = append(pipes, k.PipeLog()) },
	})
	proxy := c.AddProxy()
	c.Sentinels[0].Stop()
	pipes = append(pipes, c.Sentinels[0].PipeLog(), proxy.PipeLog())
	c.Sentinels[0].Start()
	proxy.Start()
	c.AwaitSynchronous(waitTimeout)
	master, _ := c.Roles()
	successor := c.SyncStandby()
	c.AwaitRoute(waitTimeout, master)
	writer := harness.StartWriter(proxy.SQL())
	defer writer.Stop()
	writer.AwaitRows(t, waitTimeout, 5)

	for _, pipe := range pipes {
		pipe.Stall()
	}
	master.KillBoth()
	c.AwaitRoute(waitTimeout, successor)
	writer.AwaitRows(t, waitTimeout, 5)
	writer.WantAll(t, successor.SQL())

	for _, name := range []string{"keeper " + successor.UID, "sentinel " + c.Sentinels[0].UID(), "proxy " + proxy.UID()} {
		c.AwaitProblem(waitTimeout, "status", "log of "+name)
	}
	proxy.Stop()

	for _, pipe := range pipes {
		pipe.Resume()
	}
	c.AwaitResolved(waitTimeout, "status", event.LogStalled)
}

// Go's runtime ends a program that writes to a standard error without a reader.
func TestKeeperOutlivesTheReaderOfItsLog(t *testing.T) {
	t.Parallel()
	pipes := map[*harness.Keeper]*harness.LogPipe{}
	c := harness.Start(t, harness.Options{
		Keepers: 2, Metrics: true, Keeper: func(k *harness.Keeper) { pipes[k] = k.PipeLog() },
	})
	master, standby := pair(c)
	c.AwaitCaughtUp(waitTimeout, master, standby)

	pipes[standby].Break()
	master.KillBoth()
	c.AwaitMaster(waitTimeout, standby)
	if dropped := standby.Metric("stolon_log_dropped_lines_total"); dropped == 0 {
		t.Error("the keeper counts no dropped line")
	}
}

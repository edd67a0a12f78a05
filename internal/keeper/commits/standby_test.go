package commits

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

func TestStandbyAwaitsDisk(t *testing.T) {
	now := mono.Time(0).Add(time.Hour)
	sample := func(age, receiverIdle time.Duration) postgresql.Observation {
		var o postgresql.Observation
		o.At, o.Queried = now.Add(-age), true
		o.Stages = cluster.Stages{{Kind: cluster.StageReceive, Idle: receiverIdle}}
		return o
	}
	for _, tt := range []struct {
		name            string
		instance        postgresql.Observation
		usesDisk, wants bool
	}{
		{"a short flush", sample(0, 0), true, false},
		{"a long flush", sample(0, time.Second/2), true, true},
		{"a stopped WAL receiver", sample(0, time.Minute), false, false},
		{"a flush that holds up the samples", sample(time.Second, 0), true, true},
		{"a sample that has timed out for the disk", postgresql.Observation{}, true, true},
		{"a server that hangs", sample(time.Minute, 0), false, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var disk standbyDisk
			activity := func() postgresql.Activity { return postgresql.Activity{AwaitsDisk: tt.usesDisk} }
			if got := disk.observe(now, tt.instance, activity); got != tt.wants {
				t.Errorf("got %t, want %t", got, tt.wants)
			}

			// The master's report of the silence may be older than the standby's next one.
			idle := func() postgresql.Activity { return postgresql.Activity{} }
			if got := disk.observe(now.Add(time.Second), tt.instance, idle); got != tt.wants {
				t.Errorf("got %t just after the wait, want %t", got, tt.wants)
			}
			if disk.observe(now.Add(cluster.SteadyAfter), tt.instance, idle) {
				t.Error("the wait is still reported long after its end")
			}
		})
	}
}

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
	var idle postgresql.Activity
	other := postgresql.Activity{AwaitsDisk: true}
	receiver := postgresql.Activity{AwaitsDisk: true, ReceiverAwaitsDisk: true}
	for _, tt := range []struct {
		name     string
		instance postgresql.Observation
		activity postgresql.Activity
		wants    bool
	}{
		{"a short flush", sample(0, 0), receiver, false},
		{"a long flush", sample(0, time.Second/2), receiver, true},
		{"a stopped WAL receiver", sample(0, time.Minute), idle, false},
		{"a stopped WAL receiver beside a report", sample(0, time.Minute), other, false},
		{"a flush that holds up the samples", sample(time.Second, 0), other, true},
		{"a sample that has timed out for the disk", postgresql.Observation{}, other, true},
		{"a server that hangs", sample(time.Minute, 0), idle, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var disk standbyDisk
			activity := func() postgresql.Activity { return tt.activity }
			if got := disk.observe(now, tt.instance, activity); got != tt.wants {
				t.Errorf("got %t, want %t", got, tt.wants)
			}

			// The master's report of the silence may be older than the standby's next one.
			tt.activity = idle
			if got := disk.observe(now.Add(time.Second), tt.instance, activity); got != tt.wants {
				t.Errorf("got %t just after the wait, want %t", got, tt.wants)
			}
			if disk.observe(now.Add(cluster.SteadyAfter), tt.instance, activity) {
				t.Error("the wait is still reported long after its end")
			}
		})
	}
}

package reconcile

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// protocol.md K25. db2 has replayed timeline 1 up to 100, and follows db1, which has just been elected.
func TestStandbyWithIncompleteRecord(t *testing.T) {
	history := []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 100}}
	atBoundary := func(in *Input) { in.Observed.EndBoundary = 200 }
	routed := func(in *Input) { in.Data.Proxy.Spec.MasterDBUID = "db1" }
	converged := func(in *Input) { in.Data.Master().Status.CurrentGeneration = in.Data.Master().Generation }
	promoted := func(in *Input) {
		in.Data.Master().Status.TimelineID, in.Data.Master().Status.TimelinesHistory = 2, history
	}
	paused := func(in *Input) { in.Observed.ReplayWait = cluster.ReplayPaused }
	restartedFor := func(d time.Duration) func(*Input) {
		return func(in *Input) { in.State.StartedWithHistory, in.State.StartedAt = history, in.Now.Add(-d) }
	}
	receivesFor := func(d time.Duration) func(*Input) {
		return func(in *Input) { in.State.LaterTimelineSince = in.Now.Add(-d) }
	}

	const connected, disconnects, waits, stops = "connected", "disconnects", "waits", "stops"
	for name, tt := range map[string]struct {
		edits []func(*Input)
		want  string
	}{
		"no boundary":                       {nil, connected},
		"before the promotion":              {[]func(*Input){atBoundary}, disconnects},
		"under a master that has clients":   {[]func(*Input){atBoundary, routed}, connected},
		"under a master that has restarted": {[]func(*Input){atBoundary, converged}, connected},
		"after the promotion":               {[]func(*Input){atBoundary, promoted}, stops},
		"the master has completed the record": {
			[]func(*Input){promoted, func(in *Input) { in.Observed.Replayed, in.Observed.EndBoundary = 50, 80 }}, connected,
		},
		"replayed past the fork": {
			[]func(*Input){atBoundary, promoted, func(in *Input) { in.Observed.Replayed = 150 }}, connected,
		},
		"just restarted for this fork":     {[]func(*Input){atBoundary, promoted, restartedFor(time.Second)}, connected},
		"the restart has not helped":       {[]func(*Input){atBoundary, promoted, restartedFor(forkRetryInterval)}, stops},
		"about to replay the new timeline": {[]func(*Input){promoted, receivesFor(time.Millisecond)}, waits},
		"not replaying the new timeline":   {[]func(*Input){promoted, receivesFor(2 * forkStallTimeout)}, stops},
		"paused at the fork": {
			[]func(*Input){promoted, receivesFor(time.Minute), paused}, connected,
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := standbyInput()
			in.Observed.Replayed = 100
			for _, edit := range tt.edits {
				edit(&in)
			}

			var got string
			switch step := Next(in).(type) {
			case Done:
				got = connected
			case Wait:
				got = waits
			case Stop:
				got = stops
			case Reload:
				if step.Config.Recovery.PrimaryConninfo == "" {
					got = disconnects
				}
			}
			if got != tt.want {
				t.Errorf("the step is %#v, want that the standby is %q", Next(in), tt.want)
			}
		})
	}
}

// protocol.md K25.
func TestStandbyStartsWithItsUpstreamsHistory(t *testing.T) {
	in := standbyInput()
	down(&in)
	in.Data.Master().Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 100}}
	if start, ok := Next(in).(Start); !ok || start.Mode != conf.Standby || len(start.UpstreamHistory) != 1 {
		t.Errorf("the step is %#v, want a start with the master's history", Next(in))
	}
}

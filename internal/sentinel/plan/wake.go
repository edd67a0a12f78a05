package plan

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/judge"
	"stolon/internal/sentinel/switchover"
	"stolon/internal/sentinel/syncrep"
)

// nextWake returns when a pass may decide differently although nothing is observed, or zero for never. The result
// doesn't depend on which conditions the pass has evaluated. A deadline that is missing here takes effect up to one
// sleepInterval late, which makes the scripts in testdata fail.
func nextWake(d *draft) mono.Time {
	deadlines := d.detector.Deadlines()
	if pause := d.in.Pause; pause != nil && !pause.Until.IsZero() {
		deadlines = append(deadlines, d.timer.InstantOf(pause.Until))
	}
	if d.data.Master() == nil || d.data.Cluster.Status.Phase != cluster.Normal {
		return d.timer.NextExpiry(deadlines)
	}

	c := d.members()
	deadlines = append(deadlines, firstSyncStandbyDeadline(c), restartDeadline(d))
	for _, m := range c.Members {
		deadlines = append(deadlines, stuckDeadline(d, m.DB), unusableDeadline(c, m))
	}
	deadlines = slices.Concat(deadlines,
		election.Deadlines(c), judge.New(c).Deadlines(), syncrep.Deadlines(c), switchover.Deadlines(c, d.records))
	return d.timer.NextExpiry(deadlines)
}

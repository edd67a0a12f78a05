package commits

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// minWorkWAL is how many bytes of WAL are a sign of work. A primary that hangs still writes the test commit, and the
// background writer's list of running transactions.
const minWorkWAL = 64 << 10

// work follows the signs that a primary works at all. Unlike those of queue, they need not explain why the test waits.
// A primary whose test hangs without any such sign certainly hangs.
type work struct {
	// seenAt is when the primary last gave no reason for doubt, or showed a sign of work.
	seenAt     mono.Time
	observedAt mono.Time
	flushed    wal.LSN // the primary's position at seenAt
}

// observe updates seenAt. advancedAt is when the queue in which the test waits last advanced.
func (w *work) observe(in input, inDoubt bool, advancedAt mono.Time) {
	// If the keeper itself didn't run, its whole machine may have paused.
	hasPaused := in.hasLasted(w.observedAt, 2*maxUpdateInterval)
	w.observedAt = in.now

	usesDisk := in.walSaturated || in.processes.AwaitsDisk || in.instance.TestAwaitsIO
	writesWAL := wal.Lag(w.flushed, in.instance.Position) >= minWorkWAL
	switch {
	case hasPaused, usesDisk, writesWAL, in.processes.LacksCPU:
		advancedAt = in.now
	case !inDoubt:
		advancedAt = max(advancedAt, in.instance.At)
	}
	if advancedAt > w.seenAt {
		w.seenAt = advancedAt
		w.flushed = max(w.flushed, in.instance.Position)
	}
}

// hasCeased reports whether there has been no sign of work for so long that cluster.Stage.Hangs is due.
func (w *work) hasCeased(in input) bool {
	return in.hasLasted(w.seenAt, max(in.hangTimeout-cluster.HangConfirmation, cluster.TestCommitTimeout))
}

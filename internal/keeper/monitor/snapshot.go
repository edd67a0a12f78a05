package monitor

import (
	"context"
	"strconv"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// snapshotDelay is how long a standby must have exhausted its WAL without accepting connections before it counts as
// awaiting a snapshot.
const snapshotDelay = time.Second

// snapshotWait is the state of a postmaster that seems to await a snapshot.
type snapshotWait struct {
	pid    int
	since  mono.Time
	sample *postgresql.Sample
}

// sampleWithoutConnection returns the sample of a standby that awaits a snapshot, or the zero value
// (doc/protocol.md K23). The caller is Refresh.
func (m *Monitor) sampleWithoutConnection(ctx context.Context, dir postgresql.DataDirStatus) postgresql.Sample {
	w := &m.snapshotWait
	if w.pid != dir.PID || w.sample == nil {
		*w = snapshotWait{pid: dir.PID, since: m.clock()}
	}

	sample, err := m.opts.DataDirectory.SampleRecovery(ctx, w.sample)
	if err != nil {
		m.log.Debug("cannot read the position of the standby from its files", zap.Error(err))
		return postgresql.Sample{}
	}
	w.sample = sample
	if sample == nil || m.clock.Since(w.since) < snapshotDelay {
		return postgresql.Sample{}
	}
	m.opts.Transitions.LogTransition("snapshot", strconv.Itoa(dir.PID), zap.WarnLevel,
		"standby awaits a snapshot, reporting its position from its files")
	return *sample
}

package monitor

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// A standby that awaits a snapshot is reported from its files. A standby that is consistent and has exhausted its local
// WAL, but has accepted no connections for 1 s, is reported as healthy, with the end of the last valid record on its
// disk. That counts as replayed only if its startup process has asked for the last segment, so update_process_title is
// on until it accepts connections. It can be elected, adopted and rejoined. Why: after an overflowed snapshot only a
// primary can end that state, so without one there would never be a master.
//
// If its list of synchronous standbys is not known to be in force (protocol.md K5), it is restarted before its
// promotion. It fetches no WAL from other standbys (protocol.md K17). The master of a standby cluster is unhealthy
// in this state, because it has to serve clients, until the cluster is to be promoted: the sentinel promotes only a
// healthy master.

// snapshotDelay is how long a standby must have exhausted its WAL without accepting connections before it counts as
// awaiting a snapshot.
const snapshotDelay = time.Second

// snapshotWait is the state of a server that seems to await a snapshot.
type snapshotWait struct {
	server postgresql.Incarnation
	since  mono.Time
	sample *postgresql.Sample
}

// sampleWithoutConnection returns the sample of a standby that awaits a snapshot, or the zero value. The caller is
// Refresh.
func (m *Monitor) sampleWithoutConnection(ctx context.Context, dir postgresql.DataDirStatus) postgresql.Sample {
	w := &m.snapshotWait
	if w.server != dir.Incarnation() || w.sample == nil {
		*w = snapshotWait{server: dir.Incarnation(), since: m.clock()}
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
	m.opts.Transitions.LogTransition("snapshot", fmt.Sprint(w.server), zap.WarnLevel,
		"standby awaits a snapshot, reporting its position from its files")
	return *sample
}

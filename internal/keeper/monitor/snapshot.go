package monitor

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// snapshotDelay is how long a standby must have exhausted its WAL without accepting connections before it counts as
// awaiting a snapshot.
const snapshotDelay = time.Second

// snapshotWait is the state of a server that seems to await a snapshot.
type snapshotWait struct {
	server postgresql.Incarnation
	since  mono.Time          // since when its files have yielded a sample
	sample *postgresql.Sample // the last of those samples, or nil
}

// sampleWithoutConnection returns the sample of a standby that awaits a snapshot, read from its files, or the zero
// value. Only Refresh calls it.
//
// Such a standby is consistent and has exhausted its local WAL, but accepts no connections because its last snapshot of
// running transactions has overflowed, or because one of them has locked a system catalog. Only a primary can end that
// state, so the standby must be able to become the master: it is reported as healthy, and can be elected, adopted and
// rejoined. Its position is the end of the last valid record on its disk. That record counts as replayed only if the
// startup process has asked for the last segment, which is why update_process_title is on in every standby.
//
// If such a standby is elected, the keeper has no session for the promotion. So it fetches no WAL from other standbys
// (protocol.md K17), and restarts the standby first unless its list of synchronous standbys is known to be in force
// (K5).
//
// The master of a standby cluster has to serve clients, so it is reported as unhealthy in this state. Once the cluster
// is to be promoted, it is reported as healthy again, because the sentinel promotes only a healthy master.
func (m *Monitor) sampleWithoutConnection(ctx context.Context, dir postgresql.DataDirStatus) postgresql.Sample {
	w := &m.snapshotWait
	if w.server != dir.Incarnation() || w.sample == nil {
		*w = snapshotWait{server: dir.Incarnation(), since: m.clock()}
	}

	sample, err := m.opts.DataReader.SampleRecovery(ctx, w.sample)
	if err != nil {
		m.log.Debug("cannot read the position of the standby from its files", zap.Error(err))
		return postgresql.Sample{}
	}
	w.sample = sample
	if sample == nil || m.clock.Since(w.since) < snapshotDelay {
		return postgresql.Sample{}
	}
	m.opts.Transitions.LogTransition("snapshot", fmt.Sprint(w.server), zap.WarnLevel,
		"standby awaits a snapshot or a lock on a system catalog, reporting its position from its files")
	return *sample
}

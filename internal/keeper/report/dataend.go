package report

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// dataEndInterval is how often RunDataEndReader checks whether the end of the WAL must be read.
	dataEndInterval = time.Second
	// dataEndRetryInterval is added after a read has failed.
	dataEndRetryInterval = 5 * time.Second
)

// dataVersion changes whenever the WAL of an instance without a source may have changed.
type dataVersion struct {
	master     string // UID
	pid        int
	state      postgresql.ControlState
	stateTime  int64
	checkpoint wal.LSN
}

func versionOf(s snapshot.Snapshot) dataVersion {
	o := s.Instance
	return dataVersion{s.Cluster.Data.Cluster.Status.Master, o.PID, o.State, o.StateTime.Unix(), o.Checkpoint}
}

// readEnd is the result of RunDataEndReader. end is nil if the WAL has not been read.
type readEnd struct {
	version dataVersion
	end     *cluster.DataEnd
}

// needsDataEnd reports whether an operator may have to compare the local data with that of other keepers, although the
// keeper's report has no position: the instance is down, or doesn't answer while there is no master.
func needsDataEnd(s snapshot.Snapshot, now mono.Time) bool {
	if s.Cluster.Data == nil || s.Instance.At.IsZero() || s.MasterDB() != nil || s.Assessment(now).HasCurrentSample() {
		return false
	}
	master := s.Cluster.Data.Master()
	return master != nil && (!s.Instance.Running || !master.Status.Healthy)
}

// RunDataEndReader reads the end of the WAL from the files whenever that is needed, until ctx ends.
func (r *Reporter) RunDataEndReader(ctx context.Context) {
	for mono.Sleep(ctx, dataEndInterval) {
		s, now := r.opts.Snapshots.Load(), r.opts.Clock()
		if !needsDataEnd(s, now) || !s.Input(now).HasUsableData() {
			r.readEnd.Set(readEnd{})
			continue
		}
		if r.readEnd.Get().version == versionOf(s) {
			continue
		}

		timeline, position, err := r.opts.LastRecord(ctx, 0)
		if err != nil || position == 0 {
			r.opts.Log.Debug("cannot read the end of the WAL, retrying", zap.Error(err))
			mono.Sleep(ctx, dataEndRetryInterval)
			continue
		}
		wasPrimary := !s.Instance.StandbySignal || s.Stored.Crash.Happened()
		end := &cluster.DataEnd{SystemID: s.Instance.SystemID, Timeline: timeline, Position: position, Primary: wasPrimary}
		r.readEnd.Set(readEnd{versionOf(s), end})
		r.opts.Changed.Notify()
	}
}

// dataEnd returns cluster.KeeperInfo.DataEnd.
func (r *Reporter) dataEnd(s snapshot.Snapshot, now mono.Time) *cluster.DataEnd {
	switch read := r.readEnd.Get(); {
	case !needsDataEnd(s, now):
		return nil
	case !s.Input(now).HasUsableData():
		return &cluster.DataEnd{}
	case read.version == versionOf(s):
		return read.end
	}
	return nil
}

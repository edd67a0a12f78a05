// Package dataend reads where the WAL of an instance ends that can't be asked. "stolonctl status" needs that to name
// the keeper for a last resort. Start with Reader.Run.
package dataend

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// interval is how often Run checks whether the end of the WAL must be read.
	interval = time.Second
	// retryInterval is added after a read has failed.
	retryInterval = 5 * time.Second
)

// Options configures a Reader.
type Options struct {
	Transitions *log.Transitions
	Snapshots   snapshot.Source
	// LastRecord is datadir.Reader.LastRecord.
	LastRecord func(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error)
	// Changed is notified when there is a new result.
	Changed mono.Signal
}

// Reader reads the end of the WAL. It is safe for concurrent use.
type Reader struct {
	opts   Options
	latest snapshot.Latest[readEnd]
}

// New returns a Reader that is not running yet.
func New(o Options) *Reader { return &Reader{opts: o} }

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

// readEnd is the result of Run. end is nil if the WAL has not been read.
type readEnd struct {
	version dataVersion
	end     *cluster.DataEnd
}

// isNeeded reports whether an operator may have to compare the local data with that of other keepers, although the
// keeper's report has no position: the instance is down, or doesn't answer while there is no master.
func isNeeded(s snapshot.Snapshot, now mono.Time) bool {
	if s.Cluster.Data == nil || s.Instance.At.IsZero() || s.MasterDB() != nil || s.Assessment(now).HasCurrentSample() {
		return false
	}
	master := s.Cluster.Data.Master()
	return master != nil && (!s.Instance.Running || !master.Status.Healthy)
}

// Run reads the end of the WAL from the files whenever that is needed, until ctx ends.
func (r *Reader) Run(ctx context.Context) {
	for mono.Sleep(ctx, interval) {
		s, now := r.opts.Snapshots.Load(), r.opts.Transitions.Clock()
		if !isNeeded(s, now) || !s.Input(now).HasUsableData() {
			r.latest.Set(readEnd{})
			continue
		}
		if r.latest.Get().version == versionOf(s) {
			continue
		}

		timeline, position, err := r.opts.LastRecord(ctx, 0)
		if err != nil || position == 0 {
			r.opts.Transitions.Logger.Debug("cannot read the end of the WAL, retrying", zap.Error(err))
			mono.Sleep(ctx, retryInterval)
			continue
		}
		wasPrimary := !s.Instance.StandbySignal || s.Stored.Crash.Happened()
		end := &cluster.DataEnd{SystemID: s.Instance.SystemID, Timeline: timeline, Position: position, Primary: wasPrimary}
		r.latest.Set(readEnd{versionOf(s), end})
		r.opts.Changed.Notify()
	}
}

// Latest returns cluster.KeeperInfo.DataEnd for the snapshot.
func (r *Reader) Latest(s snapshot.Snapshot, now mono.Time) *cluster.DataEnd {
	switch read := r.latest.Get(); {
	case !isNeeded(s, now):
		return nil
	case !s.Input(now).HasUsableData():
		return &cluster.DataEnd{}
	case read.version == versionOf(s):
		return read.end
	}
	return nil
}

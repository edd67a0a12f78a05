package monitor

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// PostgreSQL takes a commit for confirmed when WAL senders with the listed
// application names say so, whatever client is behind them: a pg_receivewal, or a
// machine with a copied primary_conninfo. The standby is the one that holds its
// own replication slot. An impostor is a WAL sender that has a standby's name and
// not its slot.

// doubtLasts is how long a standby that commits don't wait for stays in doubt
// after its last impostor was seen. Most WAL clients connect again within seconds:
// the standby would be listed and dropped again each time.
const doubtLasts = time.Minute

// sample asks the instance for its state, and returns the impostors among its WAL
// senders. One that is just ending can look like an impostor, so the instance is asked
// again about these.
func (o *Monitor) sample(ctx context.Context) (*postgresql.Sample, []postgresql.ReplicationRow, error) {
	ctx, cancel := mono.WithTimeout(ctx, o.opts.Cluster.View().Settings().RequestTimeout.Duration)
	defer cancel()
	first, err := o.opts.Client.Sample(ctx)
	if err != nil {
		return nil, nil, err
	}
	suspects := impostors(&first)
	if len(suspects) == 0 {
		return &first, nil, nil
	}
	second, err := o.opts.Client.Sample(ctx)
	if err != nil {
		return nil, nil, err
	}
	found := slices.DeleteFunc(impostors(&second), func(row postgresql.ReplicationRow) bool {
		return !slices.ContainsFunc(suspects, func(s postgresql.ReplicationRow) bool { return s.PID == row.PID })
	})
	return &second, found, nil
}

// impostors returns the WAL senders that have the name of a standby that they don't
// belong to.
func impostors(s *postgresql.Sample) []postgresql.ReplicationRow {
	if !s.Primary {
		return nil
	}
	var out []postgresql.ReplicationRow
	for _, row := range s.Standbys {
		uid, ours := conf.DBUID(row.ApplicationName)
		if ours && row.Slot != conf.SlotName(uid) && (row.State == "streaming" || row.State == "catchup") {
			out = append(out, row)
		}
	}
	return out
}

// confirming returns the impostors whose confirmations PostgreSQL takes for those
// of a standby in its list.
func (r Report) confirming() []postgresql.ReplicationRow {
	if r.Sample == nil {
		return nil
	}
	listed, _ := conf.ParseSyncNames(r.Sample.SyncNames)
	return slices.DeleteFunc(slices.Clone(r.impostors), func(row postgresql.ReplicationRow) bool {
		return !slices.Contains(listed, row.ApplicationName)
	})
}

// findInSync finds out which standbys the sample r proves to be in sync, and which ones
// are in doubt. A standby is in doubt from when an impostor was seen until it has
// flushed a position that was read after the last impostor had gone: whatever the
// impostors confirmed alone lies below that.
func (s *Observation) findInSync(r *Report, sameList bool) {
	if r.Sample == nil || !r.Sample.Primary {
		return
	}
	confirming := r.confirming()
	for _, row := range confirming {
		if uid, _ := conf.DBUID(row.ApplicationName); !slices.Contains(s.Unverified, uid) {
			s.Unverified = append(slices.Clone(s.Unverified), uid)
			slices.Sort(s.Unverified)
		}
	}
	impostorsBefore := s.impostorsSeen
	s.impostorsSeen = len(confirming) > 0
	if len(r.impostors) > 0 {
		s.lastImpostor = r.At
	}
	if s.SyncList.State != pgconfig.ListActive || !sameList || r.Sample.SyncNames != s.SyncList.Names {
		return
	}
	if s.impostorsSeen || impostorsBefore {
		s.SyncList.Required = 0
		return
	}
	if s.SyncList.Required == 0 {
		s.SyncList.Required = r.Sample.Position
	}
	r.InSync = inSync(r.Sample, s.SyncList.Required)
	listed, _ := conf.ParseSyncNames(s.SyncList.Names)
	s.Unverified = slices.DeleteFunc(slices.Clone(s.Unverified), func(uid string) bool {
		return slices.Contains(r.InSync, uid) || !slices.Contains(listed, conf.ApplicationName(uid)) && r.At.Sub(s.lastImpostor) > doubtLasts
	})
}

// inSync returns the standbys that hold all that was ever acknowledged: PostgreSQL
// waits for them now, and they have flushed what was acknowledged before it did. "sync"
// alone doesn't say the latter (doc/protocol.md K8).
func inSync(s *postgresql.Sample, required wal.LSN) []string {
	out := []string{}
	for _, row := range s.Standbys {
		uid, ours := conf.DBUID(row.ApplicationName)
		if ours && row.Slot == conf.SlotName(uid) && row.SyncState == "sync" && row.State == "streaming" && row.Flush >= required {
			out = append(out, uid)
		}
	}
	slices.Sort(out)
	return out
}

// Joined returns the standbys that stream the timeline that the primary is on. Of an
// earlier one nothing is sent beyond the point where the primary left it; and a standby that
// has more of that tells a position that was never sent to it.
func (r Report) Joined() []string {
	s := r.Sample
	began := wal.LSN(0)
	if n := len(s.History); n > 0 {
		began = wal.LSN(s.History[n-1].SwitchPoint)
	}
	out := []string{}
	for _, row := range s.Standbys {
		if uid, ours := conf.DBUID(row.Slot); s.Primary && ours && row.Sent > began && row.Flush <= row.Sent {
			out = append(out, uid)
		}
	}
	slices.Sort(out)
	return out
}

// isJoining reports whether a standby that the db waits for is connected and has yet to
// come to its timeline: commits wait for that.
func isJoining(db *cluster.DB, s *postgresql.Sample) bool {
	if db == nil || s == nil || !s.Primary {
		return false
	}
	there := Report{Sample: s}.Joined()
	return slices.ContainsFunc(s.Standbys, func(row postgresql.ReplicationRow) bool {
		uid, ours := conf.DBUID(row.Slot)
		return ours && slices.Contains(db.Spec.SynchronousStandbys, uid) && !slices.Contains(there, uid)
	})
}

// endImpostors ends the WAL senders that could confirm commits in a standby's
// name. Their clients may come back at once, so this only shortens the time in
// which the standby is in doubt. Those of standbys that commits don't wait for do
// no harm.
func (o *Monitor) endImpostors(ctx context.Context, r Report) {
	for _, row := range r.confirming() {
		o.LogTransition("impostor "+row.ApplicationName, "there", zap.ErrorLevel, "a WAL client that is not the synchronous standby uses its application_name, ending its connection",
			zap.String("application_name", row.ApplicationName), zap.Int("pid", row.PID))
		ctx, cancel := context.WithTimeout(ctx, clearLimit)
		if err := o.opts.Client.TerminateWALSender(ctx, row.PID); err != nil {
			o.Logger.Debug("cannot end a WAL sender", zap.Int("pid", row.PID), zap.Error(err))
		}
		cancel()
	}
}

// followers remembers which of its followers the running instance has served.
type followers struct {
	pid    int       // of the postmaster
	since  mono.Time // when it was first seen
	served []string
	heard  []string // those that have said up to where they have flushed
}

// withoutStream returns the followers of the db that nothing is sent to any more. Those that
// have not connected since the instance was started are given a moment.
func (f *followers) withoutStream(r Report, db *cluster.DB, moment time.Duration) []string {
	if f.pid != r.DataDir.PID {
		*f = followers{pid: r.DataDir.PID, since: r.At}
	}
	if r.Sample == nil || !r.Sample.Primary || db == nil {
		return nil
	}
	var served, missing []string
	for _, uid := range db.Spec.Followers {
		switch {
		case slices.ContainsFunc(r.Sample.Standbys, func(row postgresql.ReplicationRow) bool {
			return row.Slot == conf.SlotName(uid) && (row.State == "streaming" || row.State == "catchup")
		}):
			served = append(served, uid)
		case slices.Contains(f.served, uid):
			served, missing = append(served, uid), append(missing, uid)
		case r.At.Sub(f.since) > moment:
			missing = append(missing, uid)
		}
	}
	f.served = served
	return missing
}

// Replayed returns how far the standbys say that they have replayed. One that says less
// later isn't the one that said this: a copy of it, with its slot and name, took its
// place.
func (r Report) Replayed() map[string]wal.LSN {
	s := r.Sample
	out := map[string]wal.LSN{}
	for _, row := range s.Standbys {
		if uid, ours := conf.DBUID(row.Slot); s.Primary && ours && row.Replay != 0 {
			out[uid] = row.Replay
		}
	}
	return out
}

// Delays returns the delays of the standbys that are worth reporting.
func (r Report) Delays() map[string]cluster.Delay {
	s := r.Sample
	out := map[string]cluster.Delay{}
	for _, row := range s.Standbys {
		d := cluster.Delay{Flush: row.FlushDelay.Round(100 * time.Millisecond), Replay: row.ReplayDelay.Round(100 * time.Millisecond)}
		if uid, ours := conf.DBUID(row.Slot); s.Primary && ours && d != (cluster.Delay{}) {
			out[uid] = d
		}
	}
	return out
}

// flushed returns up to where the standbys have flushed, also those that are gone. A
// slot begins at the primary's last checkpoint, which a standby that was away meanwhile
// has never reached: the slot tells nothing of it before the standby has connected.
func (f *followers) flushed(s *postgresql.Sample) map[string]wal.LSN {
	out := map[string]wal.LSN{}
	if s == nil || !s.Primary {
		return out
	}
	for _, row := range s.Standbys {
		if uid, ours := conf.DBUID(row.Slot); ours && row.Flush != 0 && !slices.Contains(f.heard, uid) {
			f.heard = append(slices.Clone(f.heard), uid)
		}
	}
	for slot, at := range s.Flushed {
		if uid, ours := conf.DBUID(slot); ours && slices.Contains(f.heard, uid) {
			out[uid] = at
		}
	}
	return out
}

// forgetSlot forgets what the slot told of its standby. One that is made again in its place
// tells nothing.
func (f *followers) forgetSlot(name string) {
	f.heard = slices.DeleteFunc(slices.Clone(f.heard), func(uid string) bool { return conf.SlotName(uid) == name })
}

// peerGone returns a channel that is closed when the instance that this one streamed
// from, or one of those that streamed from it, is lost; nil without any.
func (r Report) peerGone() <-chan struct{} {
	switch {
	case r.Sample == nil:
		return nil
	case r.Sample.Primary:
		return r.Sample.SenderExited
	case r.Sample.ReceiverUp:
		return r.Sample.ReceiverExited
	}
	return nil
}

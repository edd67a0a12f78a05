package keeper

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// A standby may get no WAL for a reason that no rule knows, such as damaged files. A
// copy mends that, but takes the standby away from its readers and loads the master.
// So it is asked for only after firstCopyAfter, when the master would serve it, and
// after each copy that didn't help twice as late, up to longestCopyAfter.
//
// Another reason is a master that has lost WAL and written other WAL in its place: then
// the data here may be the only one with what was lost, so it is kept (state.Rejoin.NoWAL).
const firstCopyAfter, longestCopyAfter = 10 * time.Minute, 24 * time.Hour

const (
	// steadyStream is how long a WAL receiver is up that is of use: where the master
	// refuses the WAL, there is one for a moment at each attempt.
	steadyStream = 10 * time.Second
	// askMasterPause is how soon to look again whether the master would serve a copy.
	askMasterPause = time.Minute
)

// walShortage is since when a standby has got no WAL.
type walShortage struct {
	db       string
	followed string
	since    time.Duration // it got WAL last, or was first seen; later by as long as it didn't wait for any
	seen     time.Duration // at the last sample
	up       time.Duration // since when there is a receiver; 0: there is none
	position wal.LSN
	copies   int           // that didn't end it
	asked    time.Duration // when the master was asked last
	over     bool          // only a copy helps
}

// addSample adds a sample of the instance as that db, which follows the other one.
func (d *walShortage) addSample(now time.Duration, db, followed string, m *postgresql.Sample) {
	if d.db != db || d.followed != followed || m.Primary || m.Position > d.position {
		d.db, d.followed, d.since, d.over = db, followed, now, false
	} else if !m.AwaitsWAL {
		d.since += now - d.seen
	}
	d.seen, d.position = now, m.Position
	switch {
	case !m.ReceiverUp:
		d.up = 0
	case d.up == 0:
		d.up = now
	case now-d.up > steadyStream:
		d.since, d.copies, d.over = now, 0, false
	}
}

// copyPause returns how long to wait for the next copy.
func (d *walShortage) copyPause() time.Duration {
	return min(firstCopyAfter<<min(d.copies, 10), longestCopyAfter)
}

// noteWALShortage finds out whether the standby, with which nothing else is wrong, has got
// no WAL for so long that it needs a new copy, and could have one.
func (c *converger) noteWALShortage(ctx context.Context, in reconcile.Input) {
	d, now := &c.applied.walShortage, c.opts.Clock()
	db := in.Data.DBOf(c.uid)
	if db == nil || db.UID != d.db || d.over || now-d.since <= d.copyPause() || d.asked != 0 && now-d.asked < askMasterPause {
		return
	}
	f := db.Spec.FollowConfig
	if f == nil || f.Type != cluster.FollowInternal || in.Data.DBs[f.DBUID] == nil || !in.Data.DBs[f.DBUID].Status.Healthy {
		return
	}
	d.asked = now
	followed := in.Data.DBs[f.DBUID]
	c.vitals.converge.Suspend() // the size of the data is asked for
	from := c.passwords.AsReplication(postgresql.Source{Host: followed.Status.ListenAddress, Port: followed.Status.Port, ApplicationName: "copy_" + conf.ApplicationName(db.UID)})
	err := c.runLongStep(ctx, func(ctx context.Context) error {
		if err := c.opts.Client.CheckReplicationLogin(ctx, from); err != nil {
			return err
		}
		return c.maker.CheckSpace(ctx, from, c.applied.walShortage.copies > 0)
	})
	if ctx.Err() != nil || errors.Is(err, clusterview.ErrNoLongerWanted) {
		return // it may have been elected
	}
	if err != nil {
		c.LogTransition("wal shortage", err.Error(), zap.ErrorLevel, "the standby gets no WAL, and could not be copied anew", zap.Duration("for", now-d.since), zap.Error(err))
		return
	}
	if d.copies == 0 { // later it is a copy that never streamed
		// On disk before the copy can be asked for, which another run of this
		// keeper may make.
		if err := c.saved.Update(func(s *state.State) { s.Rejoin.NoWAL = true }); err != nil {
			c.LogTransition("wal shortage", err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
			return
		}
	}
	d.over = true
	d.copies++
	c.wakeConverge.Notify()
}

package execute

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/report"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// maintenanceInterval is how often the keeper checks whether a maintenance command blocks it.
const maintenanceInterval = time.Second

// watchMaintenance terminates the maintenance commands that keep a catalog locked while commits wait for a silent
// standby. The keeper needs that catalog to replace the standby (protocol.md K21). It reports a lock that it
// can't release in this way, and returns when ctx ends.
//
// The commit of a terminated command takes effect locally, without an acknowledgement. That makes no unreplicated row
// visible, unless the command ends an implicit transaction that has written before.
//
// It waits for neither a sample nor a query, because the lock may block both.
func (u *unblocker) watchMaintenance(ctx context.Context) {
	var waits commitWaits
	var answeredAt mono.Time
	for mono.Sleep(ctx, maintenanceInterval) {
		found, now := u.sql.LockWait(), u.transitions.Clock()
		if len(found.Commits) == 0 {
			continue // waits is kept, because nothing is found between two blocked queries of the keeper
		}
		waits = waits.observe(found.Commits, now)
		if u.allAnswer(ctx, reconcile.StandbysToProbe(u.inputs.latest(), found)) {
			answeredAt = u.transitions.Clock()
		}

		waited := waits.longest(now)
		switch reconcile.RespondToLock(u.inputs.latest(), found, waited, answeredAt) {
		case reconcile.AwaitStandby:
		case reconcile.AwaitSlowStandby:
			u.standbyWait.Set(report.StandbyWait{Since: now.Add(-waited), SeenAt: now})
		case reconcile.TerminateMaintenance:
			u.terminateMaintenance(found.Maintenance)
		case reconcile.ReportLock:
			u.lockedAt.Set(now)
		}
	}
}

// allAnswer reports whether there are standbys, and PostgreSQL responds on each of them.
func (u *unblocker) allAnswer(ctx context.Context, standbys []postgresql.Source) bool {
	if u.prober == nil || len(standbys) == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, maintenanceInterval)
	defer cancel()
	var probes errgroup.Group
	for _, standby := range standbys {
		probes.Go(func() error { return u.prober.ProbePeer(ctx, standby, func() {}) })
	}
	return probes.Wait() == nil
}

func (u *unblocker) terminateMaintenance(backends []postgresql.Backend) {
	for _, backend := range backends {
		if u.sql.TerminateBackend(backend) {
			u.transitions.Logger.Warn(
				"terminated a maintenance command, because a system catalog is locked while commits wait for a standby",
				zap.Int("pid", backend.PID), zap.String("title", backend.Title))
		}
	}
}

// commitWaits has the time at which each backend was first seen to wait. A title includes the position of the commit,
// so a backend's next commit is another key.
type commitWaits map[postgresql.Backend]mono.Time

// observe returns the waits of those backends.
func (w commitWaits) observe(backends []postgresql.Backend, now mono.Time) commitWaits {
	next := commitWaits{}
	for _, backend := range backends {
		next[backend] = cmp.Or(w[backend], now)
	}
	return next
}

func (w commitWaits) longest(now mono.Time) (longest time.Duration) {
	for _, since := range w {
		longest = max(longest, now.Sub(since))
	}
	return longest
}

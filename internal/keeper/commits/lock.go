package commits

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// A commit keeps its locks while it waits for a standby. If it has locked a system catalog, the keeper can neither
// sample the instance nor replace the standby, so the wait would never end (protocol.md K21). This file finds such a
// commit without a query, and responds to it.

const (
	// lockInterval is how often the keeper checks whether a waiting commit blocks it.
	lockInterval = time.Second
	// lockExpiry is how long a lock counts after it was last seen. It is seen only while a query or a login of the keeper
	// waits, and up to 5 s pass between two logins.
	lockExpiry = 10 * time.Second
	// slowStandbyFactor is how many times failInterval a commit that has locked a catalog may wait for a slow standby.
	slowStandbyFactor = 3
)

// lockResponse is what the master's keeper does while it waits for a lock, and commits wait for a synchronous standby.
type lockResponse int

const (
	// awaitStandby means that the standby may still confirm the commits.
	awaitStandby lockResponse = iota
	// awaitSlowStandby means the same, and that all standbys answer. The commits then count as queued, and the master as
	// only slow, so that it is not replaced although it has no sample (see heldBySlowStandby).
	awaitSlowStandby
	// terminateMaintenance ends the commands of LockWait.Maintenance, which change no rows. Their commits take effect
	// locally, without an acknowledgement. That makes no unreplicated row visible, unless the command ends an implicit
	// transaction that has written before.
	terminateMaintenance
	// reportLock means that the operator must end the wait. Nothing excuses the lack of samples any more.
	reportLock
)

// respondToLock returns the response once a commit has waited that long. answeredAt is when all of standbysToProbe last
// answered, or zero.
func respondToLock(
	view clusterview.View, found postgresql.LockWait, waited time.Duration, answeredAt, now mono.Time,
) lockResponse {
	settings := view.Settings()
	standbysAnswer := !answeredAt.IsZero() && now.Sub(answeredAt) < settings.EffectiveSilenceTimeout()

	switch {
	case view.Data == nil:
		return awaitStandby
	case standbysAnswer && waited < slowStandbyFactor*settings.FailInterval.Duration:
		return awaitSlowStandby
	case waited < settings.EffectiveSilenceTimeout():
		return awaitStandby
	case view.PauseID() != "" || len(found.Maintenance) == 0:
		return reportLock
	}
	return terminateMaintenance
}

// standbysToProbe returns the standbys whose answers would show that the commits in found only wait for a slow one,
// or nil if nothing could show that.
//
// A flush or a replay on a standby's busy disk can delay a commit for longer than silenceTimeout. Without a session,
// the keeper doesn't know for which standby it waits. So all of them must be connected and answer.
func standbysToProbe(view clusterview.View, found postgresql.LockWait) (standbys []postgresql.Source) {
	db := view.DB()
	if db == nil || found.Streaming < len(db.Spec.Followers) {
		return nil
	}

	for _, uid := range db.Spec.Followers {
		follower := view.Data.DBs[uid]
		if follower == nil {
			return nil
		}
		standbys = append(standbys, postgresql.Source{Host: follower.Status.ListenAddress, Port: follower.Status.Port})
	}
	return standbys
}

// lockState has the last responses that outlast the observation. Each time is zero if there has been none.
type lockState struct {
	// slowSince is when the commits began to wait for which the response was awaitSlowStandby, and slowAt when it was.
	slowSince, slowAt mono.Time
	reportedAt        mono.Time
}

// standbyAwaitedSince returns slowSince, or zero if that response has expired.
func (l lockState) standbyAwaitedSince(now mono.Time) mono.Time {
	if now.Sub(l.slowAt) < lockExpiry {
		return l.slowSince
	}
	return 0
}

// CatalogLocked reports whether a waiting commit keeps a catalog locked, and only an operator can end that.
func (w *Watcher) CatalogLocked() bool {
	at := w.lock.Get().reportedAt
	return !at.IsZero() && w.opts.Transitions.Clock.Since(at) < lockExpiry
}

// watchLocks executes respondToLock until ctx ends. It waits for neither a sample nor a query, because the lock may
// block both.
func (w *Watcher) watchLocks(ctx context.Context) {
	clock := w.opts.Transitions.Clock
	var waits commitWaits
	var answeredAt mono.Time
	for mono.Sleep(ctx, lockInterval) {
		found, now := w.opts.Client.LockWait(), clock()
		if len(found.Commits) == 0 {
			continue // waits is kept, because nothing is found between two blocked queries of the keeper
		}
		waits = waits.observe(found.Commits, now)
		if w.allAnswer(ctx, standbysToProbe(w.opts.Snapshots.Cluster(), found)) {
			answeredAt = clock()
		}

		lock, waited := w.lock.Get(), waits.longest(now)
		switch respondToLock(w.opts.Snapshots.Cluster(), found, waited, answeredAt, clock()) {
		case awaitStandby:
		case awaitSlowStandby:
			lock.slowSince = now.Add(-waited)
			lock.slowAt = now
		case terminateMaintenance:
			w.terminate(found.Maintenance)
		case reportLock:
			lock.reportedAt = now
		}
		w.lock.Set(lock)
	}
}

// allAnswer reports whether there are standbys, and PostgreSQL responds on each of them.
func (w *Watcher) allAnswer(ctx context.Context, standbys []postgresql.Source) bool {
	if w.opts.Prober == nil || len(standbys) == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, lockInterval)
	defer cancel()
	var probes errgroup.Group
	for _, standby := range standbys {
		probes.Go(func() error { return w.opts.Prober.ProbePeer(ctx, standby, func() {}) })
	}
	return probes.Wait() == nil
}

func (w *Watcher) terminate(backends []postgresql.Backend) {
	for _, backend := range backends {
		if w.opts.Client.TerminateBackend(backend) {
			w.opts.Transitions.Logger.Warn(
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

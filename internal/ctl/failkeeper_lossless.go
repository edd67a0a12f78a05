package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/status"
	"stolon/internal/status/live"
	"stolon/internal/store"
)

// Without --force, failkeeper loses no commit of an asynchronous master that works. The leading sentinel ensures that,
// but it can only find out by disconnecting the clients, and a sentinel of 0.17 doesn't try. So the command first waits
// for a standby to catch up.

const failKeeperAdvice = `"stolonctl status" says why. ` +
	`With --force, the master is replaced and its last commits are lost`

// hasCommitsToLose reports whether the keeper has an asynchronous primary that commits, as far as is known.
func hasCommitsToLose(s live.Snapshot, uid string) bool {
	if s.Status.Master != uid || s.Status.StandbyCluster || s.State.Data.Master().Spec.SynchronousReplication {
		return false
	}
	if mark := s.State.Data.Keepers[uid].Status; mark.ForceFail && mark.ForceFailLossless {
		return true // an earlier command is the cause of any outage
	}

	switch s.Status.Outage {
	case cluster.NoOutage:
		return true
	case cluster.OutageNotReady, cluster.OutageUnreachable, cluster.OutageCommitsFail:
		return false
	}
	return !s.Status.Keeper(uid).IsAbsent() // it may commit for clients that use no proxy
}

// awaitCatchUp returns a later snapshot in which the keeper's master can be marked, or an error if the standbys lag.
func awaitCatchUp(e *env, s live.Snapshot, uid string) (live.Snapshot, error) {
	interval := s.State.Data.Cluster.Spec.Settings().SleepInterval.Duration
	leaderChecks := !errors.Is(e.checkLeader(), store.ErrOldLeader)

	// If this is the only check, it must cover every commit so far, and the master's present report may be older.
	currentAt := time.Now()
	if !leaderChecks {
		currentAt = currentAt.Add(interval * 3 / 2)
	}
	ctx, cancel := context.WithDeadline(context.Background(), currentAt.Add(2*interval))
	defer cancel()

	target := masterPosition(s)
	var lag uint64
	for range poll(ctx, snapshotPollInterval) {
		if next, err := e.loadSnapshot(); err == nil {
			s = next
		}
		if !hasCommitsToLose(s, uid) {
			return s, nil
		}
		if time.Now().Before(currentAt) {
			target = masterPosition(s)
			continue
		}

		var hasStandby bool
		lag, hasStandby = leastLag(s, target)
		if !hasStandby || lag == 0 || (leaderChecks && hasCloseStandby(s)) {
			return s, nil
		}
	}
	return s, fmt.Errorf("nothing was changed: keeper %s has an asynchronous master that works, and the best standby "+
		"lacks %s of its WAL; %s", uid, status.FormatBytes(lag), failKeeperAdvice)
}

// masterPosition returns the highest position that any keeper has reported for the master.
func masterPosition(s live.Snapshot) (position wal.LSN) {
	master := s.State.Data.Master()
	for _, info := range s.State.Keepers {
		if report := info.ReportAbout(master); report != nil {
			position = max(position, report.XLogPos)
		}
		if read := info.MasterPosition; read != nil && read.DB == master.UID {
			position = max(position, read.Position)
		}
	}
	return position
}

// possibleSuccessors returns the reports of the running standbys whose keepers may have the master, by DB UID.
func possibleSuccessors(s live.Snapshot) map[string]*cluster.PostgresState {
	reports := map[string]*cluster.PostgresState{}
	for uid, db := range s.State.Data.DBs {
		report := s.State.Keepers[db.Spec.KeeperUID].ReportAbout(db)
		mayBeMaster := s.State.Data.Keepers[db.Spec.KeeperUID].MayBeMaster()
		mayBeElected := mayBeMaster && db.Soundness(s.State.Data.Master(), nil).Severity() != cluster.GivesWrongResults
		if db.Spec.Role == cluster.RoleStandby && mayBeElected && report != nil && report.Healthy {
			reports[uid] = report
		}
	}
	return reports
}

// leastLag returns how much WAL before target the best of the possibleSuccessors lacks.
func leastLag(s live.Snapshot, target wal.LSN) (lag uint64, hasStandby bool) {
	var best wal.LSN
	for _, report := range possibleSuccessors(s) {
		best = max(best, report.XLogPos)
		hasStandby = true
	}
	return wal.Lag(best, target), hasStandby
}

// hasCloseStandby reports whether the master sees a possible successor that advances, and lags no more than is normal
// under load.
func hasCloseStandby(s live.Snapshot) bool {
	master := s.State.Data.Master()
	report := s.State.Keepers[master.Spec.KeeperUID].ReportAbout(master)
	if report == nil {
		return false
	}
	for uid := range possibleSuccessors(s) {
		flushed, streams := report.FlushPositions[uid]
		isClose := streams && wal.Lag(flushed, report.XLogPos) <= cluster.DefaultMaxStandbyLag
		if isClose && report.Stages.Flush(uid).State != cluster.Stalled {
			return true
		}
	}
	return false
}

// awaitFailover waits until the leading sentinel has removed the keeper's mark, and fails if the master has stayed.
func awaitFailover(e *env, uid string, settings cluster.Settings) error {
	timeout := switchoverProgressTimeout + settings.ProxyTimeout.Duration
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	for range pollWithBackoff(ctx, 20*time.Millisecond, snapshotPollInterval) {
		cd, err := e.readData()
		switch {
		case err != nil || cd.Master() == nil:
		case cd.Master().Spec.KeeperUID != uid:
			e.notef("keeper %s takes over\n", cd.Master().Spec.KeeperUID)
			return nil
		case !cd.Keepers[uid].Status.ForceFail:
			return fmt.Errorf("keeper %s keeps the master, because no standby has received all of its commits; %s",
				uid, failKeeperAdvice)
		}
	}
	return &store.UnknownOutcomeError{Cause: fmt.Errorf("the master has not been replaced within %s", timeout)}
}

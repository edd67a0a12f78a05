package election

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// All timeouts count from the fence.
const (
	// receiverTimeout is how long an election waits for the standbys' WAL receivers to end. Only then are their positions
	// final, and can be compared (protocol.md S9).
	receiverTimeout = 300 * time.Millisecond
	// silentStandbyTimeout is how long an election waits for a standby that may have died with a suspected master. If the
	// standby runs and only its keeper is late, the elected standby still fetches that standby's WAL (protocol.md K17).
	silentStandbyTimeout = 500 * time.Millisecond
	// lastWALTimeout is how long an election waits for the last WAL of a running master that an
	// operator has failed.
	lastWALTimeout = 5 * time.Second
	// followerTimeout is how long an election waits for reports of the winner's future synchronous
	// standbys. They report as soon as they see the fence.
	followerTimeout = 100 * time.Millisecond
)

// Choose returns the winner among the candidates, which must be sorted with the best first. While the election must
// wait, it returns nil and the events to report. If lossless is true, the winner must first receive all of the master's
// WAL. The proxies must be fenced.
func Choose(c *Cluster, candidates []*Member, lossless bool) (winner *Member, waiting []event.Event) {
	for _, m := range candidates {
		hadTimeToReplay := c.Timer.Expired(c.reportDeadline) && !c.positionPending(m)
		if hadTimeToReplay && isImpersonated(c, m) {
			waiting = append(waiting, m.Event(event.SyncStandbyIneligible, fmt.Sprintf(
				"it has replayed up to %s, but another client has confirmed %s in its name: is a copy of its machine running? "+
					"Only the master and that copy have the commits in between",
				m.ReplayPosition, confirmedReplay(c, m))))
		}
	}

	reported := comparableCandidates(c, candidates)
	if len(reported) == 0 {
		return nil, append(waiting, event.Event{Level: event.Debug, Message: "waiting for the standbys' final WAL positions"})
	}

	best := reported[0]
	awaitsWAL := awaitsLastWAL
	if lossless {
		awaitsWAL = awaitsAllWAL
	}
	if awaitsWAL(c, best) || wouldLoseCommits(c, best) {
		return nil, append(waiting, best.Notice(event.Info, "waiting for the last WAL of the failed master", ""))
	}
	if awaitsFollowers(c, best) || awaitsLeases(c, best) || awaitsServiceEnd(c, best) {
		return nil, waiting // too short to be worth a log line
	}
	return best, waiting
}

// comparableCandidates returns the candidates that have reported since the fence. It returns nil while waiting may
// produce a better candidate.
//
// For example, with asynchronous replication, let a be recorded at position 900 and b at 800:
//   - Both have reported, and have ended their replay. The result is [a, b] at once.
//   - Only a has reported. The result is [a] after receiverTimeout, because a was ahead anyway.
//   - Only b has reported. The result is nil, because a probably has more WAL. It becomes [b] at the report deadline,
//     or earlier if a seems to have died with the master.
//   - a is restarting and has no position yet, and b reports 950. The result is [b] after receiverTimeout, because b is
//     ahead of the last position of a.
//
// With synchronous replication every candidate has all acknowledged commits, so the election waits for the missing ones
// only until receiverTimeout.
func comparableCandidates(c *Cluster, candidates []*Member) []*Member {
	var (
		reported      []*Member
		pending       wal.LSN // the highest earlier position of the candidates whose current one is unknown
		allFinal      = true  // each of reported has ended its replay
		silentAreDead = true  // each candidate that has not reported seems to have died with the master
	)
	for _, m := range candidates {
		switch {
		case c.positionPending(m) || isImpersonated(c, m):
			pending = max(pending, m.Observed.Replay.Position)
		case m.ReportedSinceFence:
			reported = append(reported, m)
			allFinal = allFinal && hasEndedReplay(m)
		default:
			silentAreDead = silentAreDead && diedWithMaster(c, m)
		}
	}

	switch {
	case len(reported) == 0:
		return nil
	case len(reported) == len(candidates) && allFinal: // there is nothing to wait for
		return reported
	case c.Timer.Expired(c.reportDeadline): // a keeper that runs would have reported by now
		return reported
	case !c.Timer.Expired(c.receiverDeadline):
		return nil
	case c.Synchronous():
		return reported // each candidate has every acknowledged commit
	}

	best := reported[0]
	aheadOfPending := max(best.Position, best.ReplayPosition) >= pending
	aheadOfSilent := best == candidates[0] // the silent candidates are sorted by their last positions
	if aheadOfPending && (aheadOfSilent || silentAreDead) {
		return reported
	}
	return nil
}

// diedWithMaster reports whether a member that has not reported since the fence is presumed dead, and no longer
// awaited. A member whose keeper has written a suspicion has outlived the master, and is still awaited.
func diedWithMaster(c *Cluster, m *Member) bool {
	if !c.Detector.Suspected(c.Master.DB) || c.Detector.Suspects(m.KeeperUID) {
		return false
	}
	return c.Timer.Expired(c.fencedAt.Add(silentStandbyTimeout))
}

// isImpersonated reports whether a synchronous standby has replayed less than was confirmed in its name. Unless the
// standby is still replaying, a clone with the same replication slot has confirmed commits that the standby lacks.
func isImpersonated(c *Cluster, m *Member) bool {
	hasCurrentPosition := !m.MayBeLegacy && m.ReportedSinceFence // a keeper of 0.17 reports no replay position
	return c.Synchronous() && hasCurrentPosition && m.ReplayPosition < confirmedReplay(c, m)
}

// confirmedReplay returns the replay position that the master has last seen in the member's name, or 0.
//
// Either of the master's two reports may lack it. The latest one has no positions if the instance is down, and the last
// healthy one is dropped if another sentinel has recorded a later one.
func confirmedReplay(c *Cluster, m *Member) (position wal.LSN) {
	for _, report := range []*cluster.PostgresState{c.Master.Report, c.Master.Observed.LastHealthy} {
		if report != nil {
			position = max(position, report.ReplayPositions[m.UID])
		}
	}
	return position
}

// hasEndedReplay reports whether the member has no WAL receiver and has replayed all the WAL that it has received. The
// member must have a report.
func hasEndedReplay(m *Member) bool {
	return !m.Report.ReceiverUp && (m.MayBeLegacy || m.ReplayPosition >= m.Report.XLogPos)
}

// awaitsAllWAL reports whether a lossless failover must still wait, because best may lack commits that the master has
// acknowledged. A synchronous standby already has them. There is no timeout, because the master could continue instead.
func awaitsAllWAL(c *Cluster, best *Member) bool {
	position := best.Position
	if c.Master.Service.Cause == cluster.WALMissing {
		position = best.ReplayPosition // even a synchronous standby may have confirmed zeros
	} else if c.Synchronous() {
		return false
	}

	// A master that is recovering from a crash may have more WAL than it has last reported, so it must have been healthy
	// since the fence. Its position covers all commits if it writes no more, or if no proxy can have forwarded since.
	master := c.Master
	wasHealthySinceFence := master.Observed.HealthyAt >= c.fencedAt
	isIdle := master.ReportedHealthy() && !c.WritesWAL()
	positionIsFinal := wasHealthySinceFence && (isIdle || masterReportedAfterProxies(c))
	return !positionIsFinal || position < master.Position
}

// awaitsLastWAL reports whether an operator has failed a master that still runs, and best is still receiving commits
// that were acknowledged before the fence. A synchronous standby already has them. The operator wants this master
// replaced, so the wait ends after lastWALTimeout.
func awaitsLastWAL(c *Cluster, best *Member) bool {
	master := c.Master
	if !master.ForceFailed || c.Synchronous() || !master.ReportedSinceFence {
		return false
	}

	hasCaughtUp := master.Report.Healthy && best.Position >= master.Position
	if hasCaughtUp || !best.Report.ReceiverUp {
		return false
	}
	return !c.Timer.Expired(lastWALDeadline(c))
}

// lastWALDeadline returns until when awaitsLastWAL waits. The sentinel may first have tried to shut the master down by
// a switchover, and the time then counts from the end of that attempt.
func lastWALDeadline(c *Cluster) mono.Time {
	return max(c.fencedAt, c.Detector.State.Switchover.Since).Add(lastWALTimeout)
}

// masterReportedAfterProxies reports whether the master's position was observed no earlier than the evidence that each
// proxy is fenced. Until then a proxy may have acknowledged further commits.
func masterReportedAfterProxies(c *Cluster) bool {
	for _, p := range c.Detector.State.Proxies {
		// A proxy is fenced once it has confirmed the fence, or else once its lease has expired.
		fencedAt := p.HeartbeatAt
		if p.Info.Generation != c.Data.Proxy.Generation {
			fencedAt = c.Detector.FenceDeadline(p)
		}
		if c.Master.Observed.HealthyAt < fencedAt {
			return false
		}
	}
	return true
}

// awaitsFollowers reports whether a standby that is needed to confirm the commits of best has not reported since the
// fence. If best were elected without that standby, no commit would be acknowledged, and no DB could replace best,
// until another list of synchronous standbys is in force.
func awaitsFollowers(c *Cluster, best *Member) bool {
	var unreported, running int
	for _, m := range c.Standbys(Ready) {
		if m == best || !m.CanBeSynchronous {
			continue
		}
		if !m.ReportedSinceFence {
			unreported++
		} else if m.Service.Responds() {
			running++
		}
	}

	listHasRoom := c.Settings.Synchronous() && running < int(c.Settings.MaxSynchronousStandbys)
	return listHasRoom && unreported > 0 && !c.Timer.Expired(c.fencedAt.Add(followerTimeout))
}

// awaitsLeases reports whether the keeper of best runs 0.17, and has started or joined less than a lease ago. Such a
// keeper would promote without waiting for the proxies' leases to end, so the election waits instead (protocol.md L5).
func awaitsLeases(c *Cluster, best *Member) bool {
	since := best.Keeper.LegacySince
	return !since.IsZero() && !c.Timer.Expired(since.Add(cluster.GrantWait))
}

// AwaitsCatchUp reports whether a candidate may appear soon, although there is none now: an operator has just failed
// the master, and a standby may only seem to lag. Under load, every standby seems to lag until it has reported after
// the master.
func AwaitsCatchUp(c *Cluster) bool {
	if awaitsMarkedMaster(c) {
		return true
	}
	if c.Synchronous() || c.Timer.Expired(catchUpDeadline(c)) {
		return false
	}
	return slices.ContainsFunc(c.Standbys(Ready), func(m *Member) bool {
		return m.Promotable() && m.Timeline == c.Master.Timeline && !m.Forked
	})
}

// catchUpDeadline returns until when AwaitsCatchUp waits. It is zero unless an operator has failed the master.
func catchUpDeadline(c *Cluster) mono.Time {
	return c.Master.Keeper.ForceFailed.Deadline(2 * c.Settings.SleepInterval.Duration)
}

// Deadlines returns the instants at which the election may change although nothing is observed. They may have passed.
func Deadlines(c *Cluster) []mono.Time {
	deadlines := []mono.Time{catchUpDeadline(c), c.reportDeadline}
	for _, m := range c.Members {
		deadlines = append(deadlines, c.newWALExpiry(m))
	}
	if !c.Fenced() {
		return deadlines
	}

	for _, m := range c.Members {
		deadlines = append(deadlines, m.Keeper.LegacySince.Add(cluster.GrantWait))
	}
	if mustKeepCommits(c) {
		deadlines = append(deadlines, keepCommitsDeadline(c), returnDeadline(c))
	}
	return append(deadlines,
		c.receiverDeadline, lastWALDeadline(c), c.fencedAt.Add(silentStandbyTimeout), c.fencedAt.Add(followerTimeout))
}

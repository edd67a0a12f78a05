package syncrep

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/judge"
)

// reconnectTimeout is how long a standby that is in sync may have no WAL sender. Other standbys get
// one sleepInterval, because after an election they must connect to their new master first.
const reconnectTimeout = 300 * time.Millisecond

// shouldEvict reports whether the standby can't be in sync, or should be replaced by another one.
//
// While a listed standby confirms nothing, every commit waits, whether the standby has died, hangs or is partitioned.
// The master's keeper reports that the standby's WAL sender has ended, or that its flush position has stalled, so
// another standby can replace it long before failInterval or wal_sender_timeout has passed. The replacement is safe
// whatever the evicted standby does, because it goes through Transition. Desired never lets the list fall below
// minSynchronousStandbys; commits wait instead.
func shouldEvict(c *election.Cluster, uid string) bool {
	m := c.Member(uid)
	switch {
	case m == nil || !m.Healthy:
		return true
	case m.State == election.Failed || m.State == election.Invalid:
		return true
	case !m.CanBeSynchronous && c.Settings.MinSynchronousStandbys == 0:
		return true
	case isDisconnected(c, m) && alternatives(c, m) > 0:
		return true
	case isOutpaced(c, m), replayHoldsUpCommits(c, m), judge.ServesBetterWithout(c, m):
		return true
	case judge.ServesAfterDrain(c, m) && !awaitsReplacement(c, m):
		return true
	}

	// Such a standby still confirms commits, so it leaves only if that costs nothing.
	isUnwanted := m.Leaving || m.Unverified || !m.CanBeSynchronous
	return isUnwanted && EnoughWithout(c, m)
}

// awaitsReplacement reports whether a standby that is about to stop stays listed, because it still runs and another one
// may yet take its place as the master's successor.
func awaitsReplacement(c *election.Cluster, m *election.Member) bool {
	if m.Keeper.Info.Stopping || m.Keeper.Info.Downtime != "" {
		return false
	}
	return slices.ContainsFunc(c.Members, func(other *election.Member) bool {
		return other.IsStandby && other.Healthy && other.CanBeMaster && other.CanBeSynchronous && !other.Leaving
	})
}

// isDisconnected reports whether the standby has had no WAL sender for longer than it takes to reconnect, or no WAL
// receiver for failInterval. Such a standby is evicted only if another one is connected. Otherwise the master may be at
// fault, and the standby must stay electable.
func isDisconnected(c *election.Cluster, m *election.Member) bool {
	lacksSender := m.Observed.NoSender.HeldFor(senderTimeout(c, m), c.Timer)
	lacksReceiver := !m.Streaming && m.Observed.NoReceiver.HeldFor(c.Settings.FailInterval.Duration, c.Timer)
	return lacksSender || lacksReceiver
}

// senderTimeout returns how long the standby may have no WAL sender.
func senderTimeout(c *election.Cluster, m *election.Member) time.Duration {
	if c.Master.DB.KnowsInSync(m.UID) {
		return reconnectTimeout
	}
	return c.Settings.SleepInterval.Duration
}

// Deadlines returns the instants at which the list may change although nothing is observed. They may have passed.
func Deadlines(c *election.Cluster) []mono.Time {
	var deadlines []mono.Time
	for _, m := range c.Members {
		deadlines = append(deadlines,
			relistDeadline(m),
			steadyDeadline(c, m),
			m.Observed.NoSender.Deadline(senderTimeout(c, m)),
			m.Observed.NoReceiver.Deadline(c.Settings.FailInterval.Duration))
	}
	return deadlines
}

// isOutpaced reports whether the standby has stalled, while enough other standbys do better.
//
// If all standbys are slow, they must not keep replacing each other. So another one does better only if it has more WAL
// and has not stalled lately. Once the stall has lasted for failInterval, any standby that advances at all does better.
func isOutpaced(c *election.Cluster, m *election.Member) bool {
	if m.Flush.State != cluster.Stalled {
		return false
	}

	timeout := max(c.Settings.FailInterval.Duration, cluster.SteadyAfter)
	better := 0
	for _, other := range c.Standbys(election.Ready) {
		isAhead := isSteady(other) && other.Flush.Backlog < m.Flush.Backlog
		outlasts := m.Flush.Idle >= timeout && other.Flush.Idle < timeout/2
		if other.CanConfirmCommits && (isAhead || outlasts) {
			better++
		}
	}
	return better >= required(c)
}

// replayHoldsUpCommits reports whether commits with remote_apply wait for a replay that has stood still for
// failInterval, while enough other standbys replay. replaceSlow can't be relied on for that, because it needs new WAL
// to measure the others, and clients that wait write none.
func replayHoldsUpCommits(c *election.Cluster, m *election.Member) bool {
	if c.Master.Report == nil || m.Report == nil {
		return false
	}
	commits, replay := c.Master.Report.Stages.Get(cluster.StageCommit), m.Report.Stages.Get(cluster.StageReplay)
	if !commits.AwaitsReplay || commits.DB != m.UID || replay.Idle < c.Settings.FailInterval.Duration {
		return false
	}

	better := 0
	for _, other := range c.Standbys(election.Ready) {
		if other == m || !other.CanConfirmCommits || other.Service.State != cluster.Serving {
			continue
		}
		own := other.Report.Stages.Get(cluster.StageReplay)
		if own.State == cluster.Steady && own.Backlog < replay.Backlog {
			better++
		}
	}
	return better >= required(c)
}

// isSteady reports whether the standby has confirmed WAL without a stall for cluster.SteadyAfter.
func isSteady(m *election.Member) bool { return m.Flush.State == cluster.Steady }

// partitionByConnection omits the standbys that should be evicted, and divides the others into two sorted lists.
// missing has those that have just lost their connection, and for which another standby is available. connected has the
// rest, and is nil only if uids is.
func partitionByConnection(c *election.Cluster, uids []string) (connected, missing []string) {
	kept := slices.DeleteFunc(slices.Clone(uids), func(uid string) bool { return shouldEvict(c, uid) })
	slices.Sort(kept)

	isMissing := func(uid string) bool {
		m := c.Member(uid) // not nil, or it would have been evicted
		return m.Observed.NoSender.Active && alternatives(c, m) > 0
	}
	for _, uid := range kept {
		if isMissing(uid) {
			missing = append(missing, uid)
		}
	}
	return slices.DeleteFunc(kept, isMissing), missing
}

// EnoughWithout reports whether as many other standbys as the spec requires can confirm commits.
func EnoughWithout(c *election.Cluster, m *election.Member) bool {
	return c.Data.EnoughSyncStandbysWithout(m.UID, *c.Settings, func(db *cluster.DB) bool {
		other := c.Member(db.UID)
		return other != nil && other.IsStandby && other.State == election.Ready && other.CanConfirmCommits
	})
}

// alternatives returns the number of standbys other than m that can confirm commits.
func alternatives(c *election.Cluster, m *election.Member) int {
	n := 0
	for _, other := range c.Standbys(election.Ready) {
		if other != m && other.CanConfirmCommits {
			n++
		}
	}
	return n
}

// required returns how many standbys must remain when one is removed voluntarily. That is at least one, because no
// standby can be elected after a commit that none has confirmed.
func required(c *election.Cluster) int { return max(1, int(c.Settings.MinSynchronousStandbys)) }

package judge

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// expectedOutage is what clients must expect from a master that stays, or from its successor. A change of master helps
// if the successor's outage is less than the master's (protocol.md F2).
type expectedOutage int

// The outages, from the least to the worst.
const (
	// promotion lasts about a second.
	promotion expectedOutage = iota
	// crashRecovery lasts until the master has replayed its own WAL.
	crashRecovery
	// catchUp lasts until a standby that is far behind has received and replayed its backlog.
	catchUp
	// uncertain may last until the master changes again: the master keeps crashing, no proxy is known to reach it, or
	// it can't serve all databases.
	uncertain
	// noCommits lasts until a process returns or an operator repairs something. Clients may be able to read.
	noCommits
	// noService is like noCommits, but no client can connect.
	noService
	// unconditional is the outage of a master that must be replaced by any candidate, without a comparison.
	unconditional
)

// outageWith returns what clients must expect if m replaces the master by that method.
func (j *Judge) outageWith(m *election.Member, by method) expectedOutage {
	// The standbys that could confirm the commits of m include the present master if that can follow at once.
	standbys := slices.DeleteFunc(j.possibleSyncStandbys(), func(other *election.Member) bool { return other == m })
	masterWouldFollow := by == bySwitchover || j.onlyPostgresHangs()
	if masterWouldFollow && j.Master.CanBeSynchronous {
		standbys = append(standbys, j.Master)
	}
	lags := func(other *election.Member) bool { return isFarBehind(other, m) }
	caughtUp := slices.DeleteFunc(slices.Clone(standbys), lags)

	// Commits are impossible with fewer than the required standbys. Even if there is no minimum, they wait for a standby
	// if there is one, because a new master lists the standbys that it has (protocol.md S10).
	var required, awaited int
	if j.Settings.Synchronous() {
		required = int(j.Settings.MinSynchronousStandbys)
		awaited = max(required, min(1, len(standbys)))
	}

	switch {
	case !m.Liveness.IsLive() || !m.Service.Responds() || j.proxiesReachNoStandby():
		return noService
	case m.Soundness.Severity() >= cluster.ServesNobody:
		return noService
	case by == bySwitchover && j.evidence.cannotReachMaster(m.UID): // the target would not get the last WAL
		return noService
	case m.Service.Disk != "" || len(standbys) < required:
		return noCommits
	case m.WithholdsGrants || !m.IsSound():
		return uncertain
	case hasReplayBacklog(m) || len(caughtUp) < awaited:
		return catchUp
	}
	return promotion
}

// CouldServe reports whether m, as the target of a switchover, would serve clients sooner than a master whose verdict
// has a Move.
func (j *Judge) CouldServe(m *election.Member) bool {
	return j.outageWith(m, bySwitchover) < uncertain
}

// contenders returns the members that could replace the master by that method.
func (j *Judge) contenders(by method) []*election.Member {
	switch by {
	case bySwitchover:
		// A target need not be eligible yet, because the switchover waits for its replay.
		return j.Select(func(m *election.Member) bool {
			satisfiesReplicationMode := m.InSync || !j.Synchronous()
			return m.IsStandby && m.CanBeMaster && satisfiesReplicationMode
		})
	case byLosslessFailover:
		return slices.DeleteFunc(j.Candidates(), func(m *election.Member) bool {
			// If the master's disk is full, the same data would fill a disk that is degraded already.
			mayFillLikeMaster := j.Master.Service.Disk == cluster.DiskFull && m.Keeper.DiskDegraded.Active
			wouldLoseCommits := !j.Synchronous() && !j.receivesWAL(m)
			if j.Master.Service.Cause == cluster.WALMissing { // only replay shows that what m has confirmed is valid
				wouldLoseCommits = !j.receivesWAL(m) || !replays(m)
			}
			return mayFillLikeMaster || wouldLoseCommits
		})
	}
	return j.Candidates()
}

// receivesWAL reports whether m can be expected to get the rest of the master's WAL.
//
// Normally its stream shows that. A master that keeps crashing has no lasting connections, but each of its recoveries
// writes WAL. So a standby that reaches such a master has advanced shortly before the last crash, or since.
func (j *Judge) receivesWAL(m *election.Member) bool {
	if j.crashedDespiteSwitchover() {
		return j.Master.Observed.Crashes.Since.Sub(m.Observed.Position.Since) <= j.Settings.FailInterval.Duration
	}
	return m.StreamsAtBothEnds() && m.Flush.State != cluster.Stalled
}

// replays reports whether m can be expected to replay the WAL that it receives without a delay.
func replays(m *election.Member) bool {
	if !m.ProvenToStream() {
		return false
	}
	replay := m.Report.Stages.Get(cluster.StageReplay)
	return replay.State != cluster.Stalled && replay.Cause != cluster.ReplayDelayed
}

// possibleSyncStandbys returns the standbys that could confirm the commits of a master that they reach.
func (j *Judge) possibleSyncStandbys() []*election.Member {
	standbys := slices.Concat(j.Standbys(election.Ready), j.Standbys(election.Converging))
	return slices.DeleteFunc(standbys, func(m *election.Member) bool {
		works := m.Liveness.IsLive() && m.Service.Responds() && m.Service.Disk == ""
		return !works || !m.CanBeSynchronous
	})
}

// isFarBehind reports whether m must receive or replay much WAL until it has replayed all that successor has. Until
// then m can neither be promoted, nor confirm a commit on the next timeline (protocol.md K5).
func isFarBehind(m, successor *election.Member) bool {
	replayed := m.ReplayPosition
	if m.MayBeLegacy { // a keeper of 0.17 reports no replay position
		replayed = m.Position
	}
	return wal.Lag(replayed, successor.Position) > detector.MaxCatchUpLag
}

// hasReplayBacklog reports whether m must replay much of its own WAL before it can be promoted.
func hasReplayBacklog(m *election.Member) bool { return isFarBehind(m, m) }

// proxiesReachNoStandby reports whether the proxies can't reach the host of any standby, so that no change of master
// could serve clients.
//
// The evidence is that no proxy gets a grant from a standby's keeper. But a firewall may block only the peer ports. So
// missing grants count only if those ports are known to be open: the master's keeper grants, or a proxy has a short
// lease, for which all keepers must have granted within a minute.
func (j *Judge) proxiesReachNoStandby() bool {
	hasShortLease := func(p cluster.ProxyInfo) bool { return p.LeaseMode == cluster.LeaseShort }
	portsAreOpen := !j.Master.WithholdsGrants || len(j.Detector.LiveProxies(hasShortLease)) > 0
	isReached := func(m *election.Member) bool { return m != j.Master && !m.WithholdsGrants }
	return portsAreOpen && !slices.ContainsFunc(j.Members, isReached)
}

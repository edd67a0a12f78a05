// Package election decides which DB can replace the master, which one is the best, and when the election may take
// place. Whether the master must be replaced is decided by package judge. This package is pure.
//
// Start with [New], which builds a [Cluster] with one [Member] for each DB, and then read [Choose].
//
//   - eligibility.go has the reasons that disqualify a member. They are computed once, so that failover, switchover,
//     reinit and their explanations can't disagree.
//   - record.go has the cases in which the master fails before its standbys are known to be in sync.
//   - connections.go says which processes could connect to a new master.
//   - lag.go has the position from which maxStandbyLag is measured.
//   - rank.go orders the candidates.
//   - gate.go delays the election until the candidates' positions are final.
//   - explain.go describes an election, or the lack of a candidate, for operators.
//   - lastresort.go says with which data an operator can continue without a candidate.
package election

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
)

// Input is what a Cluster is built from.
type Input struct {
	// Detector has the cluster data, which must have a master and the recorded health of all DBs.
	Detector *detector.Detector
	// Record is the result of ValidRecord.
	Record *cluster.ElectionRecord
	// PromotionBegun is that of cluster.View.
	PromotionBegun bool
	// Progress has the recorded WAL positions and losses, by DB UID.
	Progress map[string]cluster.Replayed
	// Reinit is the pending request to reinitialize a standby, or nil.
	Reinit *cluster.Operation
}

// Cluster is a snapshot of the DBs in relation to the master. Its methods return facts and decide nothing. It must be
// built again after the cluster data has changed.
type Cluster struct {
	// Master is never nil, and is one of Members.
	Master *Member
	// Members has all DBs including the master, sorted by UID.
	Members []*Member
	// Record is the record of the master's election. It is nil once the master's synchronous standbys have changed, and
	// after an election by a sentinel of 0.17. See record.go for its use (protocol.md S11).
	Record *cluster.ElectionRecord
	// MasterRanAfterReset is true if the master has run since its WAL was reset. It and its standbys may then each have
	// commits that the other lacks, so only an operator can choose (protocol.md K42).
	MasterRanAfterReset bool

	Detector *detector.Detector
	// Data, Settings and Timer are those of Detector.
	Data     *cluster.ClusterData
	Settings *cluster.Settings
	Timer    detector.Timer

	promotionBegun bool
	// fencedAt is when the route last changed, which is the time of the fence while the route is empty. The standbys' WAL
	// receivers should then have ended by receiverDeadline, and every running keeper must have reported by reportDeadline.
	fencedAt, receiverDeadline, reportDeadline mono.Time
}

// New builds the members and evaluates their eligibility.
func New(in Input) *Cluster {
	d := in.Detector
	c := &Cluster{Record: in.Record, Detector: d, Data: d.Data, Settings: &d.Settings, Timer: d.Timer}
	c.promotionBegun = in.PromotionBegun
	c.fencedAt = d.State.Route.Since
	c.receiverDeadline = c.fencedAt.Add(receiverTimeout)
	c.reportDeadline = c.fencedAt.Add(d.ReportTimeout() + d.State.Store.Delay(detector.ReportCalls))

	for _, uid := range cluster.SortedKeys(d.Data.DBs) {
		c.Members = append(c.Members, newMember(in, d.Data.DBs[uid]))
	}
	c.Master = c.Member(d.Data.Cluster.Status.Master)
	c.MasterRanAfterReset = in.Progress[c.Master.UID].RanAfterReset
	if report := c.Master.Report; report != nil {
		c.MasterRanAfterReset = report.WALReset == cluster.ResetAndRun
	}
	for _, m := range c.Members {
		m.Isolated = m != c.Master && c.SwitchoverConnections(m, "").isolated()
	}

	c.evaluateEligibility()
	return c
}

// ValidRecord returns the record if it is about the master of cd in its stored generation, and nil otherwise. stored is
// the cluster data in the store, from which cd is derived.
//
// A sentinel of 0.17 changes the synchronous standbys without updating the record, which would then name standbys that
// lack commits. Such a change increases the master's generation, and so makes the record void (protocol.md V7).
func ValidRecord(r *cluster.ElectionRecord, stored, cd *cluster.ClusterData) *cluster.ElectionRecord {
	if r == nil || r.ClusterUID != cd.Cluster.UID || r.DB != cd.Cluster.Status.Master {
		return nil
	}
	if db := stored.DBs[r.DB]; db == nil || db.Generation != r.Generation {
		return nil
	}
	return r
}

// Member returns the member with that DB UID, or nil.
func (c *Cluster) Member(uid string) *Member {
	i, found := slices.BinarySearchFunc(c.Members, uid, func(m *Member, uid string) int { return cmp.Compare(m.UID, uid) })
	if !found {
		return nil
	}
	return c.Members[i]
}

// MemberOf returns the member of that keeper, or nil.
func (c *Cluster) MemberOf(keeperUID string) *Member {
	if db := c.Data.DBOf(keeperUID); db != nil {
		return c.Member(db.UID)
	}
	return nil
}

// Select returns the members that match, sorted by UID.
func (c *Cluster) Select(match func(*Member) bool) []*Member {
	var members []*Member
	for _, m := range c.Members {
		if match(m) {
			members = append(members, m)
		}
	}
	return members
}

// Standbys returns the standbys in that state, sorted by UID. Former masters are not standbys.
func (c *Cluster) Standbys(state State) []*Member {
	return c.Select(func(m *Member) bool { return m.IsStandby && m.State == state })
}

// Candidates returns the members that can replace the master, the best first. One that GivesWrongResults is among them
// only after "stolonctl failkeeper --force", and only if there is no other (protocol.md S28).
func (c *Cluster) Candidates() []*Member {
	eligible := c.eligible()
	candidates := slices.DeleteFunc(slices.Clone(eligible), (*Member).GivesWrongResults)
	if len(candidates) == 0 && c.Master.ForceFailed && c.Data.Keepers[c.Master.KeeperUID].Status.ForceFailUnsound {
		return eligible
	}
	return candidates
}

// ForcedSuccessor returns the member that only "stolonctl failkeeper --force" would elect. It returns nil if there are
// Candidates, or if that command would find none either.
func (c *Cluster) ForcedSuccessor() *Member {
	if eligible := c.eligible(); len(eligible) > 0 && len(c.Candidates()) == 0 {
		return eligible[0]
	}
	return nil
}

// eligible returns the members that are Eligible, the best first.
func (c *Cluster) eligible() []*Member {
	members := c.Select((*Member).Eligible)
	sortByProgress(members, c.Master.Keeper.Info.Zone)
	return members
}

// AsReportedByMaster returns a copy in which each streaming standby has the positions that the master has reported for
// it.
//
// The standbys' own reports are from other moments than the master's, so under load every standby seems to lag. An
// election waits for new reports, but a prediction of its result can't, and uses this copy instead.
func (c *Cluster) AsReportedByMaster() *Cluster {
	aligned := *c
	aligned.Members = nil
	last := c.Master.Observed.LastHealthy
	for _, original := range c.Members {
		m := *original
		streamsFromMaster := last != nil && m.Streaming && m.Timeline == last.TimelineID
		if streamsFromMaster {
			m.Position = cmp.Or(last.FlushPositions[m.UID], m.Position)
			m.ReplayPosition = cmp.Or(last.ReplayPositions[m.UID], m.ReplayPosition)
		}
		aligned.Members = append(aligned.Members, &m)
	}
	aligned.Master = aligned.Member(c.Master.UID)
	aligned.evaluateEligibility()
	return &aligned
}

// Successors returns the candidates that an election would compare if the master failed now, the best first.
func (c *Cluster) Successors() []*Member {
	return slices.DeleteFunc(c.AsReportedByMaster().Candidates(), func(m *Member) bool {
		reports := m.Report != nil && m.Liveness.IsLive()
		return !reports || c.positionPending(c.Member(m.UID))
	})
}

// HasLiveCandidate reports whether there is a candidate whose keeper's heartbeat is not overdue.
func (c *Cluster) HasLiveCandidate() bool {
	return slices.ContainsFunc(c.Candidates(), func(m *Member) bool { return m.Liveness.IsLive() })
}

// MasterSuspected reports whether the master has failed by a suspicion. If no standby could replace the master, the
// connections that it still has may be all that clients have, so a suspicion counts only if there is a candidate, or
// one may be about to report (protocol.md S3).
func (c *Cluster) MasterSuspected() bool {
	return c.Detector.Suspected(c.Master.DB) && (c.HasLiveCandidate() || c.awaitsFirstStandbys())
}

// Synchronous reports whether the master's own spec has synchronous replication. The cluster spec
// may differ while a change is being applied.
func (c *Cluster) Synchronous() bool { return c.Master.DB.Spec.SynchronousReplication }

// Routed reports whether the cluster data routes clients to the master.
func (c *Cluster) Routed() bool { return c.Data.IsMasterRouted() }

// Fenced reports whether the cluster data has no route, so that the proxies forward no clients.
func (c *Cluster) Fenced() bool { return c.Data.IsFenced() }

// MasterServing reports whether the master runs in its role and has applied its current generation. Its role is
// primary, or standby in a standby cluster. Clients may be routed to it only then, because its list of synchronous
// standbys would otherwise not be in force (protocol.md S12).
func (c *Cluster) MasterServing() bool { return c.Master.Healthy && c.MasterReportedServing() }

// MasterReportedServing is MasterServing according to the last report, however old that is.
func (c *Cluster) MasterReportedServing() bool {
	m := c.Master
	if !m.Converged || !m.ReportedHealthy() {
		return false
	}
	inRole := m.MayBeLegacy || m.Report.Primary == (m.DB.Spec.Role == cluster.RoleMaster) // 0.17 doesn't report its role
	return inRole && m.Report.Generation == m.DB.Generation
}

// MasterLostCommits reports whether the master has lost WAL that a synchronous standby may have
// confirmed.
func (c *Cluster) MasterLostCommits() bool { return c.Synchronous() && c.Master.LostFrom != 0 }

// LastKnownPosition returns the highest position that the master has reported, or that a keeper or a proxy has got from
// it.
func (c *Cluster) LastKnownPosition() wal.LSN {
	position := c.Master.Position
	for _, m := range c.Members {
		if read := m.Keeper.Info.MasterPosition; read != nil && read.DB == c.Master.UID {
			position = max(position, read.Position)
		}
	}
	for _, p := range c.Detector.State.Proxies {
		if granted := p.Info.MasterPosition; granted.DB == c.Master.UID {
			position = max(position, granted.Position)
		}
	}
	return position
}

// WritesWAL reports whether the master, or a standby that streams from it, has recently reported new WAL.
func (c *Cluster) WritesWAL() bool {
	return slices.ContainsFunc(c.Members, func(m *Member) bool {
		fromMaster := m.ProvenToStream() || (m == c.Master && m.ReportedHealthy())
		return fromMaster && !c.Timer.Expired(c.newWALExpiry(m))
	})
}

// newWALExpiry returns until when the last change of the member's position counts as recent.
func (c *Cluster) newWALExpiry(m *Member) mono.Time {
	return m.Observed.Position.Since.Add(c.MaxPositionGap())
}

// MaxPositionGap returns for how long a member's reported position may stay the same, although the member advances.
func (c *Cluster) MaxPositionGap() time.Duration {
	return max(c.Settings.FailInterval.Duration/2, c.Detector.State.Store.MaxHeartbeatGap(c.Settings))
}

// positionPending reports whether the member's position is not known yet, because it is down or still replays the WAL
// from before its start.
//
// The position that it reported earlier proves little, because its disk may have been restored. With synchronous
// replication the member is therefore never elected on that position. Without, one that runs is accepted after the
// report deadline.
func (c *Cluster) positionPending(m *Member) bool {
	lacksPosition := !m.MayBeLegacy && m.Report != nil && m.ReplayPosition == 0 // a keeper of 0.17 never reports one
	if !lacksPosition {
		return false
	}
	return c.Synchronous() || !m.Report.Healthy || !c.Timer.Expired(c.reportDeadline)
}

// Latency returns how long a standby takes to confirm WAL, and whether the master's last report says so.
func (c *Cluster) Latency(uid string) (latency cluster.Latency, measured bool) {
	if c.Master.Report != nil {
		latency, measured = c.Master.Report.Latencies[uid]
	}
	return latency, measured
}

package election

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
)

// A new master may fail before a sentinel has seen its new timeline, or any of its standbys in sync. By the normal rule
// no DB could then be elected. The functions in this file use the record of the master's election to find the DBs that
// have every acknowledged commit nevertheless (protocol.md S11).

// wasListedAtElection reports whether the member was among the master's first synchronous standbys. If so, c.Record is
// not nil.
func (c *Cluster) wasListedAtElection(m *Member) bool {
	return c.Record != nil && slices.Contains(c.Record.SynchronousStandbys, m.UID)
}

// followedUnseenPromotion reports whether the member has WAL of the master's new timeline, although no sentinel has
// seen the master on that timeline.
func (c *Cluster) followedUnseenPromotion(m *Member) bool {
	if c.Record == nil || !m.ReportedSinceFence || c.Master.Timeline > c.Record.Timeline {
		return false
	}

	history := m.Report.TimelinesHistory
	if len(history) == 0 {
		return false
	}

	// The member has left the timeline on which the master was elected, and has WAL beyond that fork.
	last := history[len(history)-1]
	return last.TimelineID == c.Record.Timeline && m.Report.XLogPos > last.SwitchPoint
}

// followedBeforeSeenInSync reports whether the member is one of the master's first synchronous standbys, and has
// followed the master onto its timeline. It then has all WAL from before the promotion, and every later commit has
// waited for it.
func (c *Cluster) followedBeforeSeenInSync(m *Member) bool {
	return c.wasListedAtElection(m) && m.ReportedSinceFence && m.Timeline > c.Record.Timeline
}

// awaitsFirstStandbys reports whether one of the master's first synchronous standbys has yet to report since the fence.
// That standby is no candidate without such a report. The fence must stay, because routing clients back to the master
// would make the standby's next report outdated too.
func (c *Cluster) awaitsFirstStandbys() bool {
	return c.Fenced() && slices.ContainsFunc(c.Members, func(m *Member) bool {
		return c.wasListedAtElection(m) && !m.ReportedSinceFence && m.Liveness.IsLive()
	})
}

// isRestorablePreviousMaster reports whether the member is the previous master, and can be elected again. Its successor
// was never promoted, so the member still has every acknowledged commit. Its WAL beyond the start of the successor's
// timeline then doesn't count as divergent.
func (c *Cluster) isRestorablePreviousMaster(m *Member) bool {
	if !c.masterNeverPromoted() || m.UID != c.Record.Previous {
		return false
	}
	return m.Timeline == c.Record.Timeline && m.ReportedSinceFence && !m.NeedsResync
}

// hasWALOfUnpromotableMaster reports whether the member can take the place of an elected master that never served
// clients, because it can't be started or has lost WAL (protocol.md K22).
//
// That master has acknowledged nothing itself. If its position at the election was final, it has confirmed no commit
// beyond that position either, so any standby that has reached it has every acknowledged commit.
func (c *Cluster) hasWALOfUnpromotableMaster(m *Member) bool {
	if !c.masterNeverPromoted() || !c.Record.PositionFinal {
		return false
	}
	unpromotable := c.MasterLostCommits() || c.Detector.Diagnose(c.Master.DB) == detector.StartFailed
	hasWAL := m.Timeline == c.Record.Timeline && m.Position >= c.Master.Position
	return unpromotable && hasWAL && m.IsStandby && m.ReportedSinceFence
}

// masterNeverPromoted reports whether the master provably has not begun its promotion since its election, and so has
// acknowledged nothing. If so, c.Record is not nil. The absence of a route proves less, because subscriptions,
// background jobs and direct clients commit as soon as the promotion ends.
func (c *Cluster) masterNeverPromoted() bool {
	r := c.Record
	if r == nil || c.promotionBegun || c.masterIsLegacy() { // a keeper of 0.17 promotes without registering
		return false
	}
	// Like 0.17, the cluster waits for a master that was elected without the standbys that its spec requires.
	mayLackStandbys := c.Synchronous() && c.Settings.MinSynchronousStandbys == 0
	if len(r.SynchronousStandbys) == 0 && !mayLackStandbys {
		return false
	}

	// A sentinel of 0.17 routes clients without setting Routed, but it increases the route's generation.
	mayHaveBeenRouted := r.Routed || r.Route != c.Data.Proxy.Generation
	// A switchover doesn't wait for silent proxies, and one of them may still have the address of the master's keeper.
	return r.AllFenced && !mayHaveBeenRouted
}

// hasAllCommitsSincePromotion reports whether the master is that of a promoted standby cluster, and
// each of its commits has waited for the member, or for the placeholder, which nothing confirms.
func (c *Cluster) hasAllCommitsSincePromotion(m *Member) bool {
	r := c.Record
	isPromotedStandbyCluster := r != nil && r.Previous == "" // only that record names no previous master
	if !isPromotedStandbyCluster || !r.AlwaysWaited {
		return false
	}
	return len(r.SynchronousStandbys) == 0 || c.wasListedAtElection(m)
}

// isOnPreviousTimeline reports whether the member is a standby on the timeline that the master left. A standby on an
// even earlier timeline is no candidate. Its promotion would create a timeline with a lower number than the master's,
// and the sentinel would take that for a restored store.
func (c *Cluster) isOnPreviousTimeline(m *Member) bool {
	return m.IsStandby && m.Timeline+1 == c.Master.Timeline && c.masterSeenPromoted()
}

// masterSeenPromoted reports whether the master's recorded timeline is from after its promotion.
func (c *Cluster) masterSeenPromoted() bool {
	if c.Record != nil {
		return c.Master.Timeline > c.Record.Timeline
	}
	last := c.Master.Observed.LastHealthy // a sentinel of 0.17 writes no record
	return last != nil && last.Primary
}

// MayHaveForked reports whether the master may have created a timeline whose number its successor will use too.
//
// Two standbys that are promoted from the same timeline give their new timelines the same number, although the WAL
// differs (protocol.md K7). That is possible here if the master was asked to promote, and is replaced either before
// clients were routed to it, or by a DB that has not reached its timeline.
func (c *Cluster) MayHaveForked(successor *Member) bool {
	if c.Record == nil || c.Master.DB.Spec.Role != cluster.RoleMaster {
		return false
	}
	return !c.Record.Routed || successor.Timeline <= c.Record.Timeline
}

package election

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
)

// Reason is a reason why a member can't become the master. Its value is its description.
//
// To add one, declare it here and return it from the function that the comment of its group names.
type Reason string

// Reasons that concern the instance and its keeper; see InstanceDisqualifiers.
const (
	Unhealthy      Reason = "unhealthy"
	NotConverged   Reason = "latest change not applied"
	CannotBeMaster Reason = "canBeMaster or --can-be-master is false"
)

// ShuttingDown is the reason of a member whose keeper would stop before it has served a client. Its election would
// depose the master all the same, whose return would then no longer end the outage. See evaluateEligibility.
const ShuttingDown Reason = "keeper is shutting down"

// Reasons that concern the member's WAL; see checkWAL.
const (
	IsMaster      Reason = "already the master"
	MasterReset   Reason = "the master has run since its WAL was reset, and may have other commits"
	Forked        Reason = "timeline may differ from the master's despite the same number"
	Diverged      Reason = "data diverged from the master's"
	NotInSync     Reason = "not known to have every acknowledged commit"
	Lagging       Reason = "lag exceeds maxStandbyLag"
	LagUnknown    Reason = "lag unknown, because the master may have served long after its last known position"
	OtherTimeline Reason = "not on the master's timeline"
	Superseded    Reason = "another standby is on a later timeline"
)

// Reasons that only prevent a switchover to the member; see targetDisqualifiers.
const (
	Leaving             Reason = "keeper has stopped or is stopping"
	NoSwitchoverSupport Reason = "keeper doesn't support switchovers (does it run 0.17?)"
	NotStreaming        Reason = "not streaming from the master"
	ReplayLagging       Reason = "too far behind"
)

// Reasons is a list of reasons. It is empty if nothing disqualifies the member.
type Reasons []Reason

// Has reports whether the list contains the reason.
func (r Reasons) Has(reason Reason) bool { return slices.Contains(r, reason) }

// String joins the descriptions.
func (r Reasons) String() string {
	texts := make([]string, len(r))
	for i, reason := range r {
		texts[i] = string(reason)
	}
	return strings.Join(texts, ", ")
}

// Eligible reports whether the member can be elected. If it GivesWrongResults, that also takes an operator's consent.
func (m *Member) Eligible() bool { return len(m.Disqualifiers) == 0 }

// Promotable reports whether the member could be elected if it had the necessary WAL.
func (m *Member) Promotable() bool { return len(m.InstanceDisqualifiers()) == 0 }

// InstanceDisqualifiers returns those of Disqualifiers that more WAL would not remove.
func (m *Member) InstanceDisqualifiers() Reasons {
	var reasons Reasons
	if !m.Healthy { // this includes a keeper that is silent, or was failed by an operator
		reasons = append(reasons, Unhealthy)
	}
	if !m.Converged {
		reasons = append(reasons, NotConverged)
	}
	if !m.CanBeMaster {
		reasons = append(reasons, CannotBeMaster)
	}
	return reasons
}

// lineage says how a member's timeline relates to the master's. Only the members with the highest lineage are
// candidates, because members with a lower one lack WAL that these have.
type lineage int

const (
	previousTimeline lineage = iota // the member had not followed the master onto its timeline
	masterTimeline                  // the member is on the master's recorded timeline, or is the previous master
	unseenTimeline                  // the member is on a timeline of the master that no sentinel has seen
)

// evaluateEligibility sets the disqualifiers of all members.
func (c *Cluster) evaluateEligibility() {
	lineages := make([]lineage, len(c.Members))
	best := previousTimeline
	for i, m := range c.Members {
		var reason Reason
		lineages[i], reason = c.checkWAL(m)

		m.Disqualifiers = m.InstanceDisqualifiers()
		if reason != "" && !m.Disqualifiers.Has(reason) {
			m.Disqualifiers = append(m.Disqualifiers, reason)
		}
		if m.Eligible() && m.Keeper.Info.ShuttingDown {
			m.Disqualifiers = Reasons{ShuttingDown}
		}
		m.TargetDisqualifiers = c.targetDisqualifiers(m)

		if m.Eligible() {
			best = max(best, lineages[i])
		}
	}

	// Positions on different timelines can't be compared, so only the members with the best lineage remain.
	for i, m := range c.Members {
		if m.Eligible() && lineages[i] < best {
			m.Disqualifiers = Reasons{Superseded}
		}
	}
}

// checkWAL returns the member's lineage, or the reason why its WAL disqualifies it.
func (c *Cluster) checkWAL(m *Member) (lineage, Reason) {
	switch {
	case m == c.Master:
		return 0, IsMaster
	case c.MasterRanAfterReset:
		return 0, MasterReset
	case m.Forked:
		return 0, Forked
	}

	l, reason := c.checkHistory(m)
	if reason == "" && c.Synchronous() && m.mayLackConfirmedCommits() {
		return 0, NotInSync
	}
	return l, reason
}

// checkHistory applies the rules for timelines and positions.
//
// Without synchronous replication, a standby must have the master's history and an acceptable lag.
//
// With synchronous replication, a standby must have every acknowledged commit. Normally that is proven because the
// master had to wait for the standby, and the standby was known to be in sync (protocol.md S9). If the master fails
// soon after its election, no standby is known to be in sync yet, and the cases in record.go apply instead (S11). In a
// standby cluster that was just promoted, the rule about lag applies to the standbys that have every commit since the
// promotion.
func (c *Cluster) checkHistory(m *Member) (lineage, Reason) {
	sync := c.Synchronous()

	// In these two cases the member's WAL extends beyond the master's recorded history, and yet it has not diverged.
	if c.followedUnseenPromotion(m) {
		if sync && !c.wasListedAtElection(m) {
			return 0, NotInSync
		}
		return unseenTimeline, ""
	}
	if c.isRestorablePreviousMaster(m) {
		return masterTimeline, ""
	}

	if reason := m.reasonOfState(); reason != "" {
		return 0, reason
	}

	lagDecides := !sync || c.hasAllCommitsSincePromotion(m)
	if lagDecides && c.isOnPreviousTimeline(m) && c.checkLag(m) == "" {
		return previousTimeline, ""
	}
	if m.Timeline != c.Master.Timeline {
		return 0, OtherTimeline
	}

	hasAllCommits := sync && (m.InSync || c.followedBeforeSeenInSync(m) || c.hasWALOfUnpromotableMaster(m))
	switch {
	case hasAllCommits:
		return masterTimeline, ""
	case lagDecides:
		return masterTimeline, c.checkLag(m)
	}
	return 0, NotInSync
}

// reasonOfState returns why the member's State disqualifies it, or "" if it is Ready.
func (m *Member) reasonOfState() Reason {
	switch {
	case m.State == Ready:
		return ""
	case m.State == Invalid:
		return Diverged
	case !m.Converged:
		return NotConverged
	}
	return Unhealthy
}

// targetDisqualifiers returns why the member can't be the target of a switchover, even if it is eligible.
func (c *Cluster) targetDisqualifiers(m *Member) Reasons {
	var reasons Reasons
	if m.Leaving {
		reasons = append(reasons, Leaving)
	}
	if !m.SupportsSwitchover() {
		reasons = append(reasons, NoSwitchoverSupport)
	}
	if !m.ProvenToStream() {
		reasons = append(reasons, NotStreaming)
	}
	if c.ReplayLagByOwnReport(m) > detector.MaxCatchUpLag {
		reasons = append(reasons, ReplayLagging)
	}
	return reasons
}

// Describe returns the description of one of the member's reasons, with its figures.
func (c *Cluster) Describe(m *Member, reason Reason) string {
	if reason == ReplayLagging {
		return fmt.Sprintf("its replay is %d MiB behind, and at most %d are allowed",
			c.ReplayLagByOwnReport(m)>>20, detector.MaxCatchUpLag>>20)
	}
	return string(reason)
}

// ReplayLagByOwnReport returns how many bytes of the master's WAL the member has not replayed, or 0 if the master has
// not reported. It disregards the position that the master has seen for the member, so it may overstate the lag. A
// prediction avoids that by calling it on the result of AsReportedByMaster.
func (c *Cluster) ReplayLagByOwnReport(m *Member) uint64 {
	if c.Master.Report == nil {
		return 0
	}
	return wal.Lag(m.ReplayPosition, c.Master.Report.XLogPos)
}

// mayLackConfirmedCommits reports whether commits that were confirmed in the member's name may be
// missing from its data.
func (m *Member) mayLackConfirmedCommits() bool {
	// A keeper of 0.17 doesn't report whether its disk was restored or its standby still replays WAL. A standby that was
	// restored from a snapshot must not be elected, so any position that has decreased counts as a loss (protocol.md S9).
	legacyRegressed := m.MayBeLegacy && m.Report != nil && m.Position < m.Observed.Replay.Position
	return m.Unverified || m.LostFrom != 0 || legacyRegressed
}

package election

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// ExplainNoCandidates returns why there is no candidate, and which keepers must return.
func ExplainNoCandidates(c *Cluster) string {
	switch forced := c.ForcedSuccessor(); {
	case forced != nil:
		return fmt.Sprintf("keeper %s %s", forced.KeeperUID, forced.Soundness)
	case c.MasterRanAfterReset:
		return "it has run since pg_resetwal, so it and its standbys may each have commits that the other lacks"
	case !c.Synchronous() && slices.ContainsFunc(c.Members, (*Member).lagIsUnknown):
		return "it may have served long after its last known position, and no standby is known to have streamed until the end"
	case !c.Synchronous():
		return "no other healthy standby is close enough to it"
	case c.MasterLostCommits():
		return "it may lack acknowledged commits, so its data replaces no other data"
	case masterRuns(c):
		return explainNoStandbyInSync(c)
	}

	holders := "its synchronous standbys hold"
	uids := append(slices.Clone(c.Master.DB.Spec.SynchronousStandbys), c.Master.UID)
	if c.masterNeverPromoted() {
		holders = "it and the master before it hold"
		uids = []string{c.Master.UID, c.Record.Previous}
	}

	var keepers []string
	for _, uid := range uids {
		m := c.Member(uid)
		if m == nil || !holdsAllCommits(c, m) {
			continue
		}
		if m.CanBeMaster {
			keepers = append(keepers, m.KeeperUID)
		} else {
			keepers = append(keepers, m.KeeperUID+" (once it may be the master)")
		}
	}
	return fmt.Sprintf("only %s every acknowledged commit: one of these keepers must return: %s",
		holders, strings.Join(keepers, ", "))
}

// masterRuns reports whether nothing suggests that the master or its keeper has failed.
func masterRuns(c *Cluster) bool {
	m := c.Master
	return m.Healthy && m.Service.Responds() && !c.Detector.Suspected(m.DB) && c.Detector.Keeper(m.KeeperUID).IsLive()
}

// explainNoStandbyInSync returns why a running master has no successor. Any standby that catches up can become one.
func explainNoStandbyInSync(c *Cluster) string {
	var obstacles []string
	for _, m := range c.Members {
		if m.InSync && !m.Eligible() {
			obstacles = append(obstacles, m.KeeperUID+" can't be elected: "+c.Describe(m, m.Disqualifiers[0]))
		}
		if m.CatchingUp && m.CanBeSynchronous && m.Healthy && m.StreamsAtBothEnds() {
			obstacles = append(obstacles, m.KeeperUID+" is still catching up")
		}
	}
	if len(obstacles) == 0 {
		obstacles = []string{"there is none yet"}
	}
	return "only a standby that is in sync holds every acknowledged commit, and " + strings.Join(obstacles, "; ")
}

func (m *Member) lagIsUnknown() bool { return m.Disqualifiers.Has(LagUnknown) }

// holdsAllCommits reports whether the member may turn out to have every acknowledged commit when it returns.
func holdsAllCommits(c *Cluster, m *Member) bool {
	if m.mayLackConfirmedCommits() {
		return false
	}
	// A listed standby that runs, but has not followed the master onto its timeline, can't do so once the master is gone.
	mayHaveFollowed := c.wasListedAtElection(m) && (!m.Service.Responds() || m.Timeline > c.Record.Timeline)
	isPreviousMaster := c.Record != nil && m.UID == c.Record.Previous
	return m == c.Master || m.InSync || mayHaveFollowed || isPreviousMaster
}

// Summarize summarizes the election of winner for the history.
func Summarize(c *Cluster, winner *Member) *event.Evidence {
	evidence := &event.Evidence{
		Facts:       []string{fmt.Sprintf("%s had WAL up to %s and was elected", winner.KeeperUID, winner.Position)},
		Synchronous: c.Synchronous(),
		Behind:      wal.Lag(winner.Position, c.LastKnownPosition()),
		CommitGuard: c.Master.Keeper.Info.Checkup.HasCommitGuard(),
	}
	if !winner.IsSound() {
		evidence.Facts = append(evidence.Facts, fmt.Sprintf("%s %s", winner.KeeperUID, winner.Soundness))
	}
	if shutdown := shutdownPosition(c); shutdown != 0 {
		evidence.Complete = winner.ReplayPosition > shutdown
	}

	for _, m := range c.Members {
		if m == winner || m == c.Master {
			continue
		}

		fact := m.KeeperUID + " "
		if m.Position != 0 {
			fact += fmt.Sprintf("had WAL up to %s and ", m.Position)
		}
		switch {
		case !m.Eligible():
			fact += "could not be elected: " + c.Describe(m, m.Disqualifiers[0])
		case !m.IsSound():
			fact += m.Soundness.String()
		default:
			fact += "could have been elected too"
		}
		evidence.Facts = append(evidence.Facts, fact)
	}
	return evidence.Bounded()
}

// shutdownPosition returns the start of the master's shutdown checkpoint, or 0 if the master is not known to have shut
// down cleanly.
func shutdownPosition(c *Cluster) wal.LSN {
	if sw := c.Detector.Records.Switchover; sw != nil && sw.Master == c.Master.UID {
		if progress := c.Master.SwitchoverProgress(sw); progress != nil && progress.Stopped {
			return progress.Position
		}
	}
	return c.Master.Keeper.Info.ShutDownAt
}

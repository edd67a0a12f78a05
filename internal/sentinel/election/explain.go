package election

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// ExplainNoCandidates returns why there is no candidate, and which keepers must return.
func ExplainNoCandidates(c *Cluster) string {
	switch {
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
	if c.masterNeverRouted() {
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
			keepers = append(keepers, m.KeeperUID+" (restarted with --can-be-master)")
		}
	}
	return fmt.Sprintf("only %s every acknowledged commit: one of these keepers must return: %s",
		holders, strings.Join(keepers, ", "))
}

// masterRuns reports whether nothing suggests that the master or its keeper has failed.
func masterRuns(c *Cluster) bool {
	m := c.Master
	return m.Healthy && m.Running() && !c.Detector.Suspected(m.DB) && c.Detector.Keeper(m.KeeperUID).IsLive()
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
	mayHaveFollowed := c.wasListedAtElection(m) && (!m.Running() || m.Timeline > c.Record.Timeline)
	isPreviousMaster := c.Record != nil && m.UID == c.Record.Previous
	return m == c.Master || m.InSync || mayHaveFollowed || isPreviousMaster
}

// LastResort returns how an operator can continue without a candidate. loss is empty or a sentence,
// with a leading full stop, about the WAL that this would lose. There is no last resort while the
// master runs, or for a standby cluster, whose data exists elsewhere.
func LastResort(c *Cluster) (loss string, remedy []event.Action) {
	master := c.Master
	if c.MasterLostCommits() {
		return "", lostCommitsRemedy(c)
	}
	if master.Healthy || master.ForceFailed || c.Settings.Role != cluster.RoleMaster {
		return "", nil
	}

	usable := c.Select(func(m *Member) bool {
		hasData := m.DB.Status.CurrentGeneration != 0 && !m.NeedsResync && !m.Diverged
		return hasData && m.Healthy && m.CanBeMaster
	})
	SortByProgress(usable)

	// After a switchover the former master has all WAL of its timeline, so only a standby on a later one has more.
	former := rejoiningFormerMaster(c)
	formerIsBest := former != nil && (len(usable) == 0 || usable[0].Timeline <= c.Record.Timeline)

	var best *Member
	switch {
	case formerIsBest:
		best = former
		loss = fmt.Sprintf(". The data of keeper %s has every commit from before the switchover", best.KeeperUID)
	case len(usable) > 0:
		best = usable[0]
		loss = fmt.Sprintf(". The data of keeper %s ends at %s, and the master was last seen at %s",
			best.KeeperUID, best.Position, c.LastKnownPosition())
	default:
		return "", nil
	}

	condition := "if the master is gone for good"
	if c.Synchronous() {
		condition = "if none of these keepers can return"
	}
	return loss, []event.Action{{
		Do:         "continue with this data and lose all later commits, " + condition,
		Command:    event.AdoptCommand(best.KeeperUID),
		LastResort: true,
	}}
}

// rejoiningFormerMaster returns the new DB of the keeper from which a switchover has moved the master, provided that
// the keeper is healthy and the new DB has not streamed yet. Such a DB still has the former master's data. Otherwise
// the result is nil.
func rejoiningFormerMaster(c *Cluster) *Member {
	for _, m := range c.Members {
		wasMaster := c.Record != nil && m.KeeperUID == c.Record.PreviousKeeper
		isAvailable := m.CanBeMaster && c.Data.Keepers[m.KeeperUID].Status.Healthy
		if wasMaster && isAvailable && m.DB.Status.CurrentGeneration == 0 {
			return m
		}
	}
	return nil
}

// lostCommitsRemedy returns the choices if the master lacks acknowledged commits. Until an operator
// chooses, no data is replaced by a base backup, because it may be the only data with these commits.
func lostCommitsRemedy(c *Cluster) []event.Action {
	remedy := []event.Action{
		{Do: "continue without these commits", Command: event.AdoptCommand(c.Master.KeeperUID), LastResort: true},
	}

	intact := c.Select(func(m *Member) bool { return m.LostFrom == 0 })
	if len(intact) == 0 {
		return remedy
	}
	SortByProgress(intact)
	best := intact[0]
	return append(remedy, event.Action{
		Do:         fmt.Sprintf("continue with the data of keeper %s, which ends at %s", best.KeeperUID, best.Position),
		Command:    event.AdoptCommand(best.KeeperUID),
		LastResort: true,
	})
}

// Summarize summarizes the election of winner for the history.
func Summarize(c *Cluster, winner *Member) *event.Evidence {
	evidence := &event.Evidence{
		Facts:       []string{fmt.Sprintf("%s had WAL up to %s and was elected", winner.KeeperUID, winner.Position)},
		Synchronous: c.Synchronous(),
		Behind:      wal.Lag(winner.Position, c.LastKnownPosition()),
	}
	evidence.NoCommitGuard = c.Master.Keeper.Info.Checkup.LacksCommitGuard()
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
		if m.Eligible() {
			fact += "could have been elected too"
		} else {
			fact += "could not be elected: " + c.Describe(m, m.Disqualifiers[0])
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

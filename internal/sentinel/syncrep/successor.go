package syncrep

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/election"
)

// Only a listed standby can be elected, so the list decides who succeeds the master. This file has the preferences that
// follow from that.

// standing says how good a successor a standby is. It is the cluster.Severity of its defects, or noSuccessor. Lower is
// better.
type standing int

const noSuccessor = standing(cluster.GivesWrongResults) + 1

// standingOf returns the standing of the member, which may be nil.
func standingOf(m *election.Member) standing {
	if m == nil || !m.CanBeMaster {
		return noSuccessor
	}
	return standing(m.Soundness.Severity())
}

// bestStanding returns the standing of the best successor in the list.
func bestStanding(c *election.Cluster, list []string) standing {
	best := noSuccessor
	for _, uid := range list {
		best = min(best, standingOf(c.Member(uid)))
	}
	return best
}

// successorToList returns a standby that is a better successor than any listed one, or nil. It replaces a working
// standby only if it has caught up. An empty list gets any that is available (protocol.md S8).
func successorToList(c *election.Cluster, list []string, available []*election.Member) *election.Member {
	var successor *election.Member
	for _, m := range available {
		isBetter := standingOf(m) < min(bestStanding(c, list), standingOf(successor))
		if isBetter && (len(list) == 0 || isClose(c, m)) {
			successor = m
		}
	}
	return successor
}

// keepsSuccessors reports whether the next list has as good a successor as the present one, and no more standbys that
// are unsound.
func keepsSuccessors(c *election.Cluster, list, next []string) bool {
	return bestStanding(c, next) <= bestStanding(c, list) && countUnsound(c, next) <= countUnsound(c, list)
}

func countUnsound(c *election.Cluster, list []string) (n int) {
	for _, uid := range list {
		if !c.Member(uid).IsSound() {
			n++
		}
	}
	return n
}

// preferSound replaces one unsound standby by a sound one, which may be needed if the best successor fails too.
func preferSound(c *election.Cluster, list []string, available []*election.Member) []string {
	for _, m := range available {
		if slices.Contains(list, m.UID) || !m.IsSound() || !keepsUp(c, m) {
			continue
		}
		for i, listed := range list {
			next := slices.Clone(list)
			next[i] = m.UID
			if !c.Member(listed).IsSound() && keepsSuccessors(c, list, next) {
				return next
			}
		}
	}
	return list
}

// preferPriority lists the successor with the highest priority, unless that costs the list anything else.
func preferPriority(c *election.Cluster, list, current []string, available []*election.Member) []string {
	best, highest := bestStanding(c, list), 0
	for _, uid := range list {
		if m := c.Member(uid); standingOf(m) == best {
			highest = max(highest, m.Priority)
		}
	}

	byPriority := func(a, b *election.Member) int { return cmp.Compare(b.Priority, a.Priority) }
	for _, m := range slices.SortedStableFunc(slices.Values(available), byPriority) {
		isPreferred := m.CanBeMaster && standingOf(m) == best && m.Priority > highest
		isProven := slices.Contains(current, m.UID) || c.Timer.Expired(relistDeadline(m))
		if !isPreferred || !isProven || !keepsUp(c, m) {
			continue
		}
		for _, listed := range slices.Backward(fastestFirst(c, list)) {
			if next, ok := replace(c, list, listed, m.UID); ok && !IsMuchSlower(c, m.UID, listed) {
				return next
			}
		}
	}
	return list
}

// relistDeadline returns from when the standby's priority is a reason to list it again.
//
// Commits have waited each time that it had to be replaced. If it stalls now and then, or is slow only under load, it
// would otherwise be listed and replaced for ever. So the wait is four times as long after each of these times.
func relistDeadline(m *election.Member) mono.Time {
	const first, longest = 15 * time.Second, time.Hour
	drops := m.Observed.Drops
	if drops.Value == 0 {
		return 0
	}
	return drops.Since.Add(min(longest, first<<(2*min(drops.Value-1, 4))))
}

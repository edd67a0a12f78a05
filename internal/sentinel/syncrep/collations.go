package syncrep

import (
	"slices"

	"stolon/internal/sentinel/election"
)

// preferMatchingCollations lists a possible successor with the master's collations if no listed one has them, because
// only a listed standby can be elected. That standby must not be much slower than the one that it replaces.
func preferMatchingCollations(c *election.Cluster, list []string, available []*election.Member) []string {
	isSuccessor := func(m *election.Member) bool { return m.CanBeMaster && m.CollationsMatch }
	if slices.ContainsFunc(list, func(uid string) bool { return isSuccessor(c.Member(uid)) }) {
		return list
	}

	for _, m := range available {
		if !isSuccessor(m) || !keepsUp(c, m) {
			continue
		}
		for _, listed := range list {
			isBetter := !c.Member(listed).CollationsMatch && !IsMuchSlower(c, m.UID, listed)
			if next, ok := replace(c, list, listed, m.UID); ok && isBetter {
				return next
			}
		}
	}
	return list
}

package election

import (
	"cmp"
	"slices"

	"stolon/internal/sentinel/detector"
)

// Preferences only decide between equal standbys.
//   - A standby that proxies reach is preferred to one with the same WAL whose keeper gives none of them a grant.
//   - A standby whose collation libraries have the master's versions is preferred to one with the same WAL whose
//     libraries don't.
//   - --priority decides between standbys that have the same WAL, disks that have been healthy for an hour, and at most
//     16 MiB to replay, or if none fulfils the last two conditions.
//   - --zone decides which standby is listed as synchronous. The list changes by S8, and only to a standby that is
//     close behind. Of the candidates with the same priority, one in the master's zone is preferred, because the
//     clients are probably there too.
//
// None of these makes a standby electable that S9 excludes, or preferred to one with more WAL. Why: a preference would
// lose commits. A switchover waits for its target's replay (protocol.md W4), so it may choose the preferred one of
// all that can take over.

// SortByProgress sorts members by their WAL position, the most advanced first. Preferences only break ties.
func SortByProgress(members []*Member) { sortByProgress(members, "") }

// sortByProgress is SortByProgress with a preference for a zone, or "" for none.
func sortByProgress(members []*Member, zone string) {
	slices.SortFunc(members, func(a, b *Member) int {
		return cmp.Or(
			cmp.Compare(b.Position, a.Position),
			trueFirst(!a.Legacy, !b.Legacy), // 0.17 doesn't guard its promotion
			trueFirst(!a.WithholdsGrants, !b.WithholdsGrants),
			trueFirst(a.CollationsMatch, b.CollationsMatch),
			trueFirst(a.DisksHealthy, b.DisksHealthy),
			trueFirst(a.promotesQuickly(), b.promotesQuickly()),
			cmp.Compare(b.Priority(), a.Priority()),
			trueFirst(a.isIn(zone), b.isIn(zone)),
			cmp.Compare(b.ReplayPosition, a.ReplayPosition),
			cmp.Compare(a.UID, b.UID), // so that all sentinels agree
		)
	})
}

// SortByPreference sorts members that can all take over without loss: those that proxies reach first, then
// those with the master's collations, then those with healthy disks, then by priority, then those in the zone. It is
// stable.
func SortByPreference(members []*Member, zone string) {
	slices.SortStableFunc(members, func(a, b *Member) int {
		return cmp.Or(
			trueFirst(!a.WithholdsGrants, !b.WithholdsGrants),
			trueFirst(a.CollationsMatch, b.CollationsMatch),
			trueFirst(a.DisksHealthy, b.DisksHealthy),
			cmp.Compare(b.Priority(), a.Priority()),
			trueFirst(a.isIn(zone), b.isIn(zone)),
		)
	})
}

func (m *Member) isIn(zone string) bool { return zone != "" && m.Keeper.Info.Zone == zone }

// promotesQuickly reports whether the member has so little WAL to replay that clients won't notice
// the delay. Keepers of 0.17 don't report this, but they are only compared with each other.
func (m *Member) promotesQuickly() bool {
	return m.Position <= m.ReplayPosition+detector.MaxCatchUpLag
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

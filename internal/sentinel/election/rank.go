package election

import (
	"cmp"
	"slices"

	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
)

// SortByProgress sorts members by their WAL position, the most advanced first. Preferences only break ties.
func SortByProgress(members []*Member) { sortByProgress(members, "") }

// sortByProgress is SortByProgress with a preference for a zone, or "" for none.
//
// The position comes first, because a preference must never cost commits (protocol.md S9). Among members with the same
// WAL, the preferred one has these properties, in the order of their weight:
//   - Its machine can serve what the master's serves.
//   - Its keeper doesn't run 0.17.
//   - Proxies and standbys can connect to it.
//   - Proxies get grants from its keeper, so clients can probably reach it.
//   - It lacks fewer of the master's logical failover slots.
//   - Its disks have been healthy for an hour.
//   - It has at most 16 MiB to replay.
//   - Its keeper has the higher --priority.
//   - It is in the zone, which is the master's, because the clients are probably there too.
//   - It has replayed more.
func sortByProgress(members []*Member, zone string) {
	slices.SortFunc(members, func(a, b *Member) int {
		return cmp.Or(
			cmp.Compare(b.Position, a.Position),
			cmp.Compare(a.Soundness.Severity(), b.Soundness.Severity()),
			trueFirst(!a.MayBeLegacy, !b.MayBeLegacy), // 0.17 doesn't guard its promotion
			trueFirst(!a.Isolated, !b.Isolated),
			trueFirst(!a.WithholdsGrants, !b.WithholdsGrants),
			cmp.Compare(len(a.MissingSlots), len(b.MissingSlots)),
			trueFirst(a.DisksHealthy, b.DisksHealthy),
			trueFirst(a.promotesQuickly(), b.promotesQuickly()),
			cmp.Compare(b.Priority, a.Priority),
			trueFirst(a.isIn(zone), b.isIn(zone)),
			cmp.Compare(b.ReplayPosition, a.ReplayPosition),
			cmp.Compare(a.UID, b.UID), // so that all sentinels agree
		)
	})
}

// SortByPreference sorts the possible targets of a switchover. It ignores their positions, because a switchover waits
// for its target's replay (protocol.md W4). Sound members come first, then those that others reach, those with
// the master's failover slots, those with healthy disks, those with a higher priority, and those in the zone. The
// sort is stable.
func SortByPreference(members []*Member, zone string) {
	slices.SortStableFunc(members, func(a, b *Member) int {
		return cmp.Or(
			cmp.Compare(a.Soundness.Severity(), b.Soundness.Severity()),
			trueFirst(!a.Isolated, !b.Isolated),
			trueFirst(!a.WithholdsGrants, !b.WithholdsGrants),
			cmp.Compare(len(a.MissingSlots), len(b.MissingSlots)),
			trueFirst(a.DisksHealthy, b.DisksHealthy),
			cmp.Compare(b.Priority, a.Priority),
			trueFirst(a.isIn(zone), b.isIn(zone)),
		)
	})
}

func (m *Member) isIn(zone string) bool { return zone != "" && m.Keeper.Info.Zone == zone }

// promotesQuickly reports whether the member has so little WAL to replay that clients won't notice the delay. Keepers
// of 0.17 report no replay position, but their members are only compared with each other.
func (m *Member) promotesQuickly() bool {
	return wal.Lag(m.ReplayPosition, m.Position) <= detector.MaxCatchUpLag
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

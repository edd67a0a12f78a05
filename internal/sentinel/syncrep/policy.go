package syncrep

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/election"
)

// Initial returns the sorted list of a new master: the most advanced of its followers that run. The master can then
// acknowledge commits as soon as these followers stream from it (protocol.md S10). Beyond the minimum, commits
// don't wait for one that has to catch up first.
func Initial(c *election.Cluster, followers []*election.Member) []string {
	followers = slices.Clone(followers)
	election.SortByProgress(followers)

	// A follower that has failed to log in at the new master would probably block its commits. It comes last, and is
	// listed only to reach the minimum (protocol.md W7).
	fails := func(m *election.Member) bool { return m.FailsToConnectTo(c.Master) }
	connecting := slices.DeleteFunc(slices.Clone(followers), fails)
	failing := slices.DeleteFunc(followers, func(m *election.Member) bool { return !fails(m) })

	list := []string{}
	for _, m := range slices.Concat(connecting, failing) {
		available := m.CanBeSynchronous && m.ReportedSinceFence && m.Service.Responds()
		isLate := fails(m) || isFarBehind(c, m)
		delaysCommits := len(list) >= int(c.Settings.MinSynchronousStandbys) && isLate
		if available && !delaysCommits && len(list) < int(c.Settings.MaxSynchronousStandbys) {
			list = append(list, m.UID)
		}
	}
	slices.Sort(list)
	return list
}

// Desired returns the standbys that commits should wait for, given the current list. nextMaster is the target of a
// switchover, or nil. The result may be unsafe as the next list, so pass it through Transition.
func Desired(c *election.Cluster, current []string, nextMaster *election.Member) []string {
	minimum, maximum := int(c.Settings.MinSynchronousStandbys), int(c.Settings.MaxSynchronousStandbys)
	available := availableStandbys(c)

	// Keep the standbys that work, and make sure that one of them could replace the master.
	connected, missing := partitionByConnection(c, current)
	commitsNeedNoOther := len(connected) >= max(minimum, len(current))
	if commitsNeedNoOther && nextMaster == nil {
		available = slices.DeleteFunc(available, func(m *election.Member) bool {
			return !slices.Contains(current, m.UID) && !c.Timer.Expired(steadyDeadline(c, m))
		})
	}
	list := trimToMaximum(c, connected)
	if successor := successorToList(c, list, available); successor != nil {
		list = append(list[:min(len(list), maximum-1)], successor.UID)
	}

	// Fill the list. Beyond the minimum, commits must not wait for a standby to catch up, or to stall again.
	for _, m := range available {
		delaysCommits := len(list) >= minimum && !keepsUp(c, m)
		if len(list) < maximum && !slices.Contains(list, m.UID) && !delaysCommits {
			list = append(list, m.UID)
		}
	}

	// Improve the list by single replacements. A switchover needs its target listed, whatever its slots and its speed.
	list = preferSound(c, list, available)
	list = spreadOverZones(c, list, current, available)
	if nextMaster == nil {
		list = preferFailoverSlots(c, list, available)
		list = replaceSlow(c, list, available)
		list = preferPriority(c, list, current, available)
	}
	list = includeNextMaster(c, list, nextMaster)

	// A standby that has just lost its connection stays, unless another one has taken its place.
	room := maximum - len(list)
	list = append(list, missing[:min(len(missing), room)]...)

	// Below the minimum even a failed standby stays, so that commits wait instead of being unconfirmed.
	for _, uid := range current {
		if len(list) < minimum && c.Member(uid) != nil && !slices.Contains(list, uid) {
			list = append(list, uid)
		}
	}
	return list
}

// steadyDeadline returns from when a standby may be listed again, unless commits need it.
//
// Each time that a listed standby falls silent, commits wait for seconds. So if its link or its machine has just failed
// twice, it must first work for a while, and for twice as long after a further failure.
func steadyDeadline(c *election.Cluster, m *election.Member) mono.Time {
	drops := m.Observed.SilentDrops.Value
	if drops < 2 {
		return 0
	}
	wait := min(3*c.Settings.FailInterval.Duration, time.Minute)
	if drops == 2 {
		wait /= 2
	}
	return m.Observed.Silent.Since.Add(wait)
}

// trimToMaximum returns at most maxSynchronousStandbys of the list. The fastest standbys stay, and the best
// successor.
func trimToMaximum(c *election.Cluster, list []string) []string {
	maximum := int(c.Settings.MaxSynchronousStandbys)
	if len(list) <= maximum {
		return list
	}

	list = fastestFirst(c, list)
	best := bestStanding(c, list)
	firstSuccessor := slices.IndexFunc(list, func(uid string) bool { return standingOf(c.Member(uid)) == best })
	if firstSuccessor >= maximum {
		list[0] = list[firstSuccessor]
	}
	return list[:maximum]
}

// availableStandbys returns the standbys that may be added to the list: the steady ones, and then those that
// have resumed after a stall. In each group the most advanced is first.
func availableStandbys(c *election.Cluster) []*election.Member {
	standbys := c.Standbys(election.Ready)
	election.SortByProgress(standbys)

	var available []*election.Member
	for _, state := range []cluster.StageState{cluster.Steady, cluster.Resumed} {
		for _, m := range standbys {
			if m.CanConfirmCommits && m.Flush.State == state {
				available = append(available, m)
			}
		}
	}
	return available
}

// spreadOverZones replaces one standby that shares its zone with the master or another listed standby by one in a new
// zone, so that the commits survive the loss of a zone.
func spreadOverZones(c *election.Cluster, list, current []string, available []*election.Member) []string {
	redundant := slices.IndexFunc(list, func(uid string) bool { return !addsZone(c, c.Member(uid), list) })
	if redundant < 0 {
		return list
	}

	for _, m := range available {
		// A standby of the current list is in sync. It only seems to lag if its report is older
		// than the master's.
		caughtUp := slices.Contains(current, m.UID) || isClose(c, m)
		if slices.Contains(list, m.UID) || !addsZone(c, m, list) || !caughtUp {
			continue
		}

		next := slices.Clone(list)
		next[redundant] = m.UID
		if keepsSuccessors(c, list, next) {
			return next
		}
	}
	return list
}

// preferFailoverSlots replaces one listed standby that lacks a logical failover slot by a possible successor that has
// them all and is not much slower, because only a listed standby can be elected.
func preferFailoverSlots(c *election.Cluster, list []string, available []*election.Member) []string {
	for _, m := range available {
		isSuccessorWithSlots := m.CanBeMaster && len(m.MissingSlots) == 0
		if slices.Contains(list, m.UID) || !isSuccessorWithSlots || !keepsUp(c, m) {
			continue
		}
		for _, listed := range list {
			isBetter := len(c.Member(listed).MissingSlots) > 0 && !IsMuchSlower(c, m.UID, listed)
			if next, ok := replace(c, list, listed, m.UID); ok && isBetter {
				return next
			}
		}
	}
	return list
}

// replace returns the list with spare in place of listed. ok is false if that costs the list a zone, its best
// successor, a sound standby, or a copy of a logical failover slot.
func replace(c *election.Cluster, list []string, listed, spare string) (next []string, ok bool) {
	next = slices.Clone(list)
	next[slices.Index(list, listed)] = spare

	keepsSlots := len(c.Member(spare).MissingSlots) <= len(c.Member(listed).MissingSlots)
	keepsZones := otherZones(c, next) >= otherZones(c, list)
	return next, keepsSuccessors(c, list, next) && keepsSlots && keepsZones
}

// addsZone reports whether the standby is in another zone than the master and the rest of the list.
func addsZone(c *election.Cluster, m *election.Member, list []string) bool {
	zone := m.Keeper.Info.Zone
	if zone == "" || zone == c.Master.Keeper.Info.Zone {
		return false
	}
	return !slices.ContainsFunc(list, func(uid string) bool {
		return uid != m.UID && c.Member(uid).Keeper.Info.Zone == zone
	})
}

// includeNextMaster lists the target of a switchover in place of another standby, because only a
// listed standby can be elected (protocol.md W4).
func includeNextMaster(c *election.Cluster, list []string, m *election.Member) []string {
	if m == nil || len(list) == 0 || c.Master.Report == nil {
		return list
	}

	suitable := m.CanBeMaster && slices.Contains(availableStandbys(c), m)
	if !suitable || slices.Contains(list, m.UID) {
		return list
	}
	return append(slices.Clone(list[:len(list)-1]), m.UID)
}

// keepsUp reports whether the standby may be added to the list although the minimum doesn't require it: it has not
// stalled lately, and is not far behind.
func keepsUp(c *election.Cluster, m *election.Member) bool {
	return isSteady(m) && !m.CatchingUp && !isFarBehind(c, m)
}

// isClose reports whether commits would hardly notice if the standby replaced one that works. Unlike keepsUp, it needs
// proof in the standby's own report, so it also applies under a master of 0.17.
func isClose(c *election.Cluster, m *election.Member) bool {
	return isSteady(m) && wal.Lag(m.Position, c.Master.Position) < cluster.MaxJoinLag
}

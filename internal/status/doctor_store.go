package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"stolon/internal/event"
)

// checkStoreQuorum reports members of the store that are unreachable or can't be checked, and a store that would lose
// its quorum with any one member.
func checkStoreQuorum(f Facts) []event.Problem {
	if f.Store.Unknown != "" {
		return []event.Problem{event.StoreUnknown.Problem(f.Store.Unknown)}
	}

	voters := 0
	var unreachable, unknown, denied []string
	for _, m := range f.Store.Members {
		if m.Unknown != "" {
			unknown = append(unknown, fmt.Sprintf("%s (%s)", m.Name, m.Unknown))
		}
		if m.Denied {
			denied = append(denied, m.Name)
		}
		if m.Learner {
			continue
		}
		voters++
		if m.Error != "" {
			unreachable = append(unreachable, fmt.Sprintf("%s (%s)", m.Name, m.Error))
		}
	}

	var problems []event.Problem
	if len(unreachable) > 0 {
		problems = append(problems, unreachableMembers(voters, unreachable))
	}
	if len(unknown) > 0 {
		problems = append(problems, event.StoreUnknown.Problem("the store works, but this command can't query "+
			commaList(unknown)))
	}
	if len(denied) > 0 {
		problems = append(problems, event.StoreUnknown.Problem("this user may not read the version and size of "+
			commaList(denied)+", or its token was not accepted there"))
	}
	if voters == 1 || voters == 2 {
		problems = append(problems, event.StoreNotRedundant.Problem(plural(voters, "one member", "two members")))
	}
	return problems
}

// unreachableMembers returns the problem of a store with unreachable voting members. The problem is critical if the
// store tolerates no further failure.
func unreachableMembers(voters int, unreachable []string) event.Problem {
	describe := func(consequence string) event.Problem {
		return event.StoreMemberSilent.Problem(len(unreachable), voters, commaList(unreachable), consequence)
	}

	switch tolerated := (voters-1)/2 - len(unreachable); {
	case tolerated > 1:
		return describe(fmt.Sprintf("%d more members may fail", tolerated))
	case tolerated == 1:
		return describe("One more member may fail")
	}
	p := describe("If one more member fails, the store accepts no writes, and a failed master is not replaced")
	p.Severity = event.Critical
	return p
}

// etcdBug is a known defect of etcd 3.
type etcdBug struct {
	severity    event.Severity
	description string
}

var (
	etcdUnmaintained  = etcdBug{event.Warning, "this release series is no longer maintained"}
	etcdWatchBug      = etcdBug{event.Warning, "its watches can deliver events twice, or not at all"}
	etcdPermissionBug = etcdBug{event.Note, "it allows some requests that its users have no permission for"}
)

// etcdFixes has the releases 3.minor.patch that fixed a bug, the most serious bug first. examples/packaging/tools/etcd
// pins a version accordingly, and doc/operations/store.md recommends versions.
var etcdFixes = []struct {
	minor, patch int
	bug          etcdBug
}{
	{5, 22, etcdWatchBug},
	{6, 2, etcdWatchBug},
	{5, 30, etcdPermissionBug},
	{6, 9, etcdPermissionBug},
}

// worstEtcdBug returns the most serious known bug of a version such as 3.5.21 or 3.7.0-rc.1.
func worstEtcdBug(version string) (etcdBug, bool) {
	var minor, patch int
	if _, err := fmt.Sscanf(version, "3.%d.%d", &minor, &patch); err != nil {
		return etcdBug{}, false
	}
	if minor < 5 {
		return etcdUnmaintained, true
	}
	for _, fix := range etcdFixes {
		if minor == fix.minor && patch < fix.patch {
			return fix.bug, true
		}
	}
	return etcdBug{}, false
}

// checkEtcdVersions finds releases of etcd with known bugs.
func checkEtcdVersions(f Facts) []event.Problem {
	if !f.Store.Etcd {
		return nil
	}

	affected := map[etcdBug][]string{}
	for _, m := range f.Store.Members {
		if bug, ok := worstEtcdBug(m.Version); ok {
			affected[bug] = append(affected[bug], m.Name+" "+m.Version)
		}
	}

	var problems []event.Problem
	for bug, members := range affected {
		p := event.StoreVersion.Problem(bug.description, commaList(members))
		p.Severity = bug.severity
		problems = append(problems, p)
	}
	slices.SortFunc(problems, func(a, b event.Problem) int { return cmp.Compare(a.Text, b.Text) })
	return problems
}

const (
	// defaultEtcdQuota applies to members that don't report their quota. It is in bytes.
	defaultEtcdQuota = 2 << 30
	// maxQuotaPercent is how much of its quota a member may use without a warning.
	maxQuotaPercent = 80
)

// checkStoreSpace reports alarms of etcd, and members that have nearly used up their quota.
func checkStoreSpace(f Facts) []event.Problem {
	var problems []event.Problem
	for _, m := range f.Store.Members {
		for _, alarm := range m.Alarms {
			problems = append(problems, etcdAlarm(m.Name, alarm))
		}
		quota := cmp.Or(m.Quota, defaultEtcdQuota)
		if f.Store.Etcd && m.Size > quota/100*maxQuotaPercent {
			p := event.StoreFillsUp.Problem(m.Name, FormatBytes(uint64(m.Size)), FormatBytes(uint64(quota)))
			problems = append(problems, p)
		}
	}
	return problems
}

func etcdAlarm(member, alarm string) event.Problem {
	p := event.StoreAlarm.Problem(member, alarm)
	if alarm != "NOSPACE" {
		return p.With(event.Action{Do: "read etcd's documentation of this alarm before you do anything else"})
	}

	p.Text += " Until it is disarmed, the store accepts no writes, so a failed master is not replaced."
	return p.With(event.Action{
		Do:      "disarm the alarm, after you have freed space as doc/operations/troubleshooting.md shows",
		Command: "etcdctl alarm disarm",
	})
}

// checkStoreLatency reports a store whose writes take at least this long.
const (
	warningWriteLatency  = 100 * time.Millisecond
	criticalWriteLatency = time.Second
)

// checkStoreLatency reports that writes to the store are slow.
func checkStoreLatency(f Facts) []event.Problem {
	latency := f.Store.WriteTime
	if latency < warningWriteLatency {
		return nil
	}
	p := event.StoreSlow.Problem(latency.Round(time.Millisecond))
	if latency >= criticalWriteLatency {
		p.Severity = event.Critical
	}
	return []event.Problem{p}
}

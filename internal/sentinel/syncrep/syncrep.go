// Package syncrep decides which standbys the master's commits wait for. It is pure.
//
// The master has two lists (protocol.md S8). Its spec has the listed standbys, for which it must
// wait. Its status has those of them that were since seen in sync. Only a standby in both can be
// elected, so neither list may change in a way that lets such a standby lack an acknowledged commit.
//
// One change is in progress at a time, and it has three steps. [Desired] is the policy: it chooses
// the standbys. [Transition] is the safety rule: it goes from {a} to {b} by way of {a, b}. [Confirm]
// waits until the new standbys are in sync, or abandons them.
package syncrep

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel/election"
)

// Transition returns the sorted list that safely follows current on the way to desired. All of current must be known to
// be in sync.
//
// A new standby may lack earlier commits, so it can't be elected until it is known to be in sync. The master would have
// no successor meanwhile if the present standbys left at once. So no standby is removed while another one is added.
//
// No standby is removed before a heartbeat of the master's keeper was seen either. After a pause the master counts as
// healthy although it may be dead, and then only its listed standbys can replace it.
func Transition(c *election.Cluster, current, desired []string) []string {
	next := slices.Clone(desired)
	adds := slices.ContainsFunc(desired, func(uid string) bool { return !slices.Contains(current, uid) })
	if adds || !c.Master.Keeper.HeartbeatSeen {
		for _, uid := range current {
			if c.Member(uid) != nil && !slices.Contains(next, uid) {
				next = append(next, uid)
			}
		}
	}
	slices.Sort(next)
	return next
}

// Apply makes the master wait for the sorted list, and for a placeholder that never confirms if the
// list is shorter than minSynchronousStandbys. inSync has the standbys that are known to be in sync.
func Apply(master *cluster.DB, list, inSync []string, settings *cluster.Settings) {
	master.Spec.SynchronousReplication = true
	master.Spec.SynchronousStandbys = list
	master.Spec.ExternalSynchronousStandbys = []string{}
	if len(list) < int(settings.MinSynchronousStandbys) {
		master.Spec.ExternalSynchronousStandbys = []string{conf.FakeStandby}
	}

	master.Status.SynchronousStandbys = cluster.Intersect(inSync, list)
	slices.Sort(master.Status.SynchronousStandbys)
}

// Disable turns synchronous replication off. The lists become null, which 0.17 distinguishes from empty.
func Disable(db *cluster.DB) {
	db.Spec.SynchronousReplication = false
	db.Spec.SynchronousStandbys = nil
	db.Spec.ExternalSynchronousStandbys = nil
	db.Status.SynchronousStandbys = nil
}

// CommitsWait reports whether the master can't acknowledge commits, because a standby that must
// confirm them is not in sync according to the master's report, which may be nil.
func CommitsWait(master *cluster.DB, report *cluster.PostgresState) bool {
	if !master.Spec.SynchronousReplication {
		return false
	}
	if report == nil || len(master.Spec.ExternalSynchronousStandbys) > 0 {
		return true
	}
	return slices.ContainsFunc(master.Spec.SynchronousStandbys, func(uid string) bool {
		return !slices.Contains(report.SynchronousStandbys, uid)
	})
}

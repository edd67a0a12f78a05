package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/switchover"
	"stolon/internal/sentinel/syncrep"
)

// updateSyncStandbys moves the master's synchronous standbys one step. It first completes the change in progress, by
// confirming that the listed standbys are in sync, and only then begins the next one (protocol.md S8).
func updateSyncStandbys(d *draft, c *election.Cluster) {
	master := c.Master.DB
	if suspendsSyncReplication(d, c) || !d.settings.Synchronous() {
		syncrep.Disable(master)
		return
	}

	before := master.Spec.SynchronousStandbys
	current := before
	if !cluster.SameSet(master.Status.SynchronousStandbys, before) {
		confirmation := confirmSyncStandbys(d, c)
		if !confirmation.Complete() {
			return
		}
		current = confirmation.Listed
		c = d.members() // more standbys are in sync now
	}

	// The target of a switchover must be listed. A switchover that has ended in this pass still counts for that, so the
	// records are those of the input. But a schedule that was dropped in this pass doesn't count.
	intents := d.in.Records
	intents.Scheduled = d.records.Scheduled

	next := syncrep.Transition(c, current, syncrep.Desired(c, current, switchover.NextMaster(c, intents)))
	if !cluster.SameSet(next, before) {
		d.emit(event.Event{
			Code: event.SyncStandbysChanged,
			DB:   master.UID,
			Why:  fmt.Sprintf("%v -> %v", keeperUIDs(d, before), keeperUIDs(d, next)) + describeSlow(c, before, next),
		})
	}
	syncrep.Apply(master, next, master.Status.SynchronousStandbys, d.settings)
}

// describeSlow names a standby that leaves the list and is much slower than one that stays, or returns "".
func describeSlow(c *election.Cluster, before, next []string) string {
	for _, m := range c.Members {
		leaves := slices.Contains(before, m.UID) && !slices.Contains(next, m.UID)
		if leaves && slices.ContainsFunc(next, func(uid string) bool { return syncrep.IsMuchSlower(c, m.UID, uid) }) {
			latency, _ := c.Latency(m.UID)
			return fmt.Sprintf("; %s is slow, and takes %s to confirm WAL", m.KeeperUID, latency.Mean.Round(time.Millisecond))
		}
	}
	return ""
}

// updateFirstSyncStandbys replaces a failed standby although the master has not applied its generation yet.
//
// The checkpoints that put the master's first list into force can take minutes, while commits already wait (protocol.md
// K29); see UpdateSharedMemoryConfig in checkpointer.c. A listed standby may die meanwhile. The early change is safe as
// long as no standby is known to be in sync and no election's record names one, because the list then makes no DB
// electable (S8).
func updateFirstSyncStandbys(d *draft, c *election.Cluster) {
	master := c.Master
	runsAsPrimary := master.Healthy && master.ReportedHealthy() && master.Report.Primary
	isApplyingList := runsAsPrimary && master.Report.Generation < master.DB.Generation
	noneInSync := master.DB.Spec.SynchronousReplication && len(master.DB.Status.SynchronousStandbys) == 0
	recordNamesStandby := c.Record != nil && len(c.Record.SynchronousStandbys) > 0
	if !c.Routed() || !isApplyingList || !noneInSync || recordNamesStandby {
		return
	}

	if kept := syncrep.Confirm(c, d.wal.syncStandbyLost).Listed; len(kept) < len(master.DB.Spec.SynchronousStandbys) {
		updateSyncStandbys(d, c)
	}
}

// confirmSyncStandbys records which of the listed standbys are in sync.
func confirmSyncStandbys(d *draft, c *election.Cluster) syncrep.Confirmation {
	master := c.Master.DB
	confirmation := syncrep.Confirm(c, d.wal.syncStandbyLost)
	master.Status.SynchronousStandbys = confirmation.InSync
	for _, uid := range confirmation.Proven {
		d.wal.markIntact(uid)
	}

	for _, uid := range master.Spec.SynchronousStandbys {
		if m := c.Member(uid); m != nil && m.Unverified {
			d.wait(m.Event(event.SyncStandbyIneligible, fmt.Sprintf(
				"it may lack acknowledged commits until it has caught up; if another WAL client uses its application_name %s, "+
					"give that client another name", conf.ApplicationName(uid))))
		}
	}
	if !confirmation.Complete() {
		d.wait(event.Event{
			Level:   event.Info,
			Message: "waiting for new defined synchronous standbys to be in sync",
			DB:      master.UID,
			Why: fmt.Sprintf("listed %v, in sync %v",
				keeperUIDs(d, confirmation.Listed), keeperUIDs(d, confirmation.InSync)),
		})
	}
	return confirmation
}

// keeperUIDs maps DB UIDs to keeper UIDs, which are what operators know. A DB that was removed in an earlier pass
// keeps its UID.
func keeperUIDs(d *draft, dbUIDs []string) []string {
	names := slices.Clone(dbUIDs)
	for i, uid := range dbUIDs {
		names[i] = cmp.Or(d.data.KeeperOf(uid), d.in.Data.KeeperOf(uid), uid)
	}
	return names
}

package plan

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/switchover"
)

// PauseRefusal returns why the cluster can't be paused now, or "". Each process that could elect a
// master, or start and stop PostgreSQL, must support pauses.
func PauseRefusal(v cluster.View, sentinels map[string]cluster.SentinelInfo) string {
	if v.Data.Cluster.Status.Phase != cluster.Normal || v.Data.Master() == nil {
		return "the cluster has no master yet"
	}
	if v.Switchover != nil {
		return string(v.Switchover.Purpose) + " is in progress; wait for its end"
	}
	if v.Operation(cluster.OpSwitchover) != nil {
		return "a switchover is in progress; wait for its end"
	}
	u := v.Data.Upgrade()
	newVersionServes := u.In(cluster.UpgradeServed, cluster.UpgradeFinishing) && !u.HoldsMaster()
	if u != nil && !newVersionServes {
		return "an upgrade is in progress; wait until the new version serves clients"
	}

	const unsupported = "%s %s runs a version without pauses, and would ignore this one; " +
		"upgrade it, or stop it and wait 20 s"
	for _, uid := range cluster.SortedKeys(sentinels) {
		if !sentinels[uid].Protocol.IsExtended() {
			return fmt.Sprintf(unsupported, "sentinel", uid)
		}
	}
	for _, uid := range cluster.SortedKeys(v.Keepers) {
		if info := v.Keepers[uid]; !info.Stopping && !info.Protocol.IsExtended() {
			return fmt.Sprintf(unsupported, "keeper", uid)
		}
	}
	return ""
}

// reconcilePaused is reconcile for a paused cluster.
//
// An operator pauses the cluster to work on its instances by hand, so no DB is elected, added or removed, and none
// changes its role. But a pause never removes a protection: a route to another DB than the master is fenced, the
// synchronous standbys are maintained, and losses of WAL are recorded (protocol.md S18).
func reconcilePaused(d *draft) {
	pause := d.in.Pause
	if pause.Expired(d.timer.Wall) {
		// The timeouts start again when the detector observes the end of the pause. Until then they may have expired, so this
		// pass decides nothing else.
		d.data.ResetMasterHealth()
		d.records.Pause = nil
		until := pause.Until.UTC().Format(time.DateTime)
		d.emit(event.Event{Code: event.Resumed, Why: "the pause was set to end at " + until + " UTC"})
		return
	}

	if d.records.Operation(cluster.OpSwitchover) != nil {
		adoptStep(d, switchover.Refuse(d.records, cluster.PausedBy(pause.By)))
	}
	if pendingReinit(d) != nil {
		refuseReinit(d, cluster.PausedBy(pause.By))
	}
	if d.data.Master() == nil {
		return
	}

	j, verdict := assess(d)
	c := j.Cluster
	if verdict.Failure != "" {
		d.wait(c.Master.Notice(event.Warning, "the master is not replaced while the cluster is paused",
			string(verdict.Failure)+`; after "stolonctl resume" its keeper starts it, or another master is elected`))
	}
	if updateRoute(d, c) {
		return
	}
	if !c.MasterServing() {
		updateFirstSyncStandbys(d, c)
		return
	}

	completeProvisioning(c)
	updateSyncStandbys(d, c)
	reportBlockedWrites(d)
}

// refuseForceFail removes the marks of "stolonctl failkeeper" from a paused cluster.
func refuseForceFail(d *draft) {
	for _, uid := range cluster.SortedKeys(d.data.Keepers) {
		if k := d.data.Keepers[uid]; k.Status.ForceFail {
			k.Status.ClearForceFail()
			d.emit(event.Event{Code: event.FailkeeperRefused, Keeper: uid, Why: cluster.PausedBy(d.in.Pause.By)})
		}
	}
}

package plan

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// While the cluster is paused, no DB is elected, added or removed, and none changes its role.
// Protection of commits and clients continues: a route to another DB than the master is cut, the
// list of synchronous standbys is kept up to date, and losses of WAL are recorded
// (doc/protocol.md S18).

// WhyNotPaused returns why the cluster can't be paused now; "" if it can. Each process that could
// elect a master, or start and stop PostgreSQL, must support pauses.
func WhyNotPaused(v View, sentinels map[string]cluster.SentinelInfo) string {
	if v.Data.Cluster.Status.Phase != cluster.Normal || v.Data.Master() == nil {
		return "the cluster has no master yet"
	}
	if v.Request != nil || v.Switchover != nil {
		return "a switchover is under way; wait for its end"
	}
	const old = "%s %s runs a version without pauses, and would ignore this one; upgrade it, or stop it and wait 20 s"
	for _, uid := range cluster.SortedKeys(sentinels) {
		if !sentinels[uid].Features.Has(cluster.Pausing) {
			return fmt.Sprintf(old, "sentinel", uid)
		}
	}
	for _, uid := range cluster.SortedKeys(v.Keepers) {
		if info := v.Keepers[uid]; !info.Stopping && !info.Features.Has(cluster.Pausing) {
			return fmt.Sprintf(old, "keeper", uid)
		}
	}
	return ""
}

// refuseForced removes the marks of failkeeper while the cluster is paused.
func (p *pass) refuseForced() {
	if p.Pause == nil {
		return
	}
	for _, uid := range cluster.SortedKeys(p.cd.Keepers) {
		if k := p.cd.Keepers[uid]; k.Status.ForceFail {
			k.Status.ForceFail = false
			p.addEvent(event.FailkeeperRefused, event.Event{Keeper: uid, Why: cluster.PausedBy(p.Pause.By)})
		}
	}
}

// stepPaused does what must continue while the cluster is paused.
func (p *pass) stepPaused() {
	if p.Pause.Expired(p.Wall) {
		// The pass ends here, because silence counts only from the end of the pause.
		p.cd.ResetMasterHealth()
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtPause})
		p.addEvent(event.PauseExpired, event.Event{Why: "it was set to end at " + p.Pause.Until.UTC().Format(time.DateTime) + " UTC"})
		return
	}
	if !p.Pause.Until.IsZero() {
		p.wakeAt(p.Now + p.Pause.Until.Sub(p.Wall))
	}
	if p.Request != nil {
		p.addEvent(event.SwitchoverRefused, event.Event{Why: cluster.PausedBy(p.Pause.By)})
		p.endSwitchover(p.Request.ID, false, cluster.PausedBy(p.Pause.By))
	}
	if p.Reinit != nil {
		p.refuseReinit(cluster.PausedBy(p.Pause.By))
	}
	master := p.cd.Master()
	if master == nil {
		return
	}
	p.recordFlushed(master)
	p.noteLostWAL(master)
	p.tellUnanswered(master)
	p.tellSilentProxies()
	if why := p.masterFailed(master); why != "" {
		p.addWaiting(event.FailoverPaused, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID,
			Why: why + "; after \"stolonctl resume\" its keeper starts it, or another master is elected"})
	}
	if p.routeProxies(master) || !p.isServing(master) {
		return
	}
	p.settleStandbys(master)
	p.syncStandbys(master)
	p.tellWhoIsAwaited(master)
}

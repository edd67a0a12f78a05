package plan

import (
	"cmp"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// beginScheduled begins the scheduled switchover when its time has come. It waits for up to
// cluster.MaxScheduleDelay if something prevents it. If the master has changed since it was
// scheduled, it is dropped. The record is deleted when clients are disconnected for the switchover. So if this
// sentinel dies earlier, the next leader begins it again (doc/protocol.md S20).
func (p *pass) beginScheduled(master *cluster.DB) bool {
	s := p.Scheduled
	if s == nil {
		return false
	}
	since := p.Wall.Sub(s.At)
	if since < 0 {
		p.wakeAt(p.Now - since)
		return false
	}
	req := cluster.SwitchoverRequest{ClusterUID: s.ClusterUID, Master: s.Master, Target: s.Target}
	target, why, _ := p.mayHandOver(master, &req)
	switch {
	case since > cluster.MaxScheduleDelay || s.Master != master.UID:
		p.addEvent(event.ScheduledSwitchoverDropped, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID,
			Why: cmp.Or(why, fmt.Sprintf("no sentinel could begin it within %s of the scheduled time", cluster.MaxScheduleDelay))})
		p.dropScheduled()
		return false
	case target == nil:
		p.addWaiting(event.ScheduledSwitchoverBlocked, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID, Why: why})
		p.wakeAt(p.Now + cluster.MaxScheduleDelay - since)
		return false
	}
	p.beginUnasked(master, target, cluster.CauseScheduled, "scheduled by "+s.By)
	return true
}

func (p *pass) dropScheduled() {
	p.Scheduled = nil
	p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtScheduled})
}

package plan

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// keepersJustHeard iterates over the keepers that have reported within the last moment.
func (p *pass) keepersJustHeard() iter.Seq[cluster.KeeperInfo] {
	return func(yield func(cluster.KeeperInfo) bool) {
		for _, uid := range cluster.SortedKeys(p.mem.keepers) {
			if s := p.mem.keepers[uid]; s.proven && !s.info.Stopping && p.Now <= s.since+p.silenceLimit(s.info) && !yield(s.info) {
				return
			}
		}
	}
}

// contradicted reports whether a primary was elected after the cluster data was written. Then the
// store was restored from an older state, or swapped. To continue would stop the real master and
// elect one with older data.
func (p *pass) contradicted() bool {
	master := p.cd.Master()
	if p.cd.Cluster.Status.Phase != cluster.Normal || master == nil {
		return false
	}
	for info := range p.keepersJustHeard() {
		st := info.PostgresState
		if st == nil || info.Foreign != nil || !st.Healthy || !st.Primary || st.UID == master.UID || st.SystemID != master.Status.SystemID {
			continue
		}
		stored := p.old.DBs[st.UID]
		if stored != nil && st.Generation <= stored.Generation || stored == nil && st.TimelineID <= master.Status.TimelineID {
			continue
		}
		p.addWaiting(event.StoreContradictsData, event.Event{DB: st.UID, Keeper: info.UID, Why: fmt.Sprintf(
			"keeper %s runs a primary on timeline %d at %s, but the store names db %s of keeper %s on timeline %d as master: was the store restored or swapped? "+
				"The sentinel changes nothing until this is resolved",
			info.UID, st.TimelineID, st.XLogPos, master.UID, master.Spec.KeeperUID, master.Status.TimelineID)})
		return true
	}
	return false
}

// freeze only cuts the route, and decides nothing else. The master that the store names would
// accept writes beside the real one.
func (p *pass) freeze() Decision {
	out := Decision{Waiting: p.out.Waiting, Wake: p.out.Wake}
	p.out.Events = nil
	if p.routeBefore() != "" {
		p.cd = p.old.Clone()
		p.cutProxies()
		p.addEvent(event.ProxiesFenced, event.Event{Why: "store and data contradict each other"})
		p.setChangeTimes()
		out.Data, out.Events = p.cd, p.out.Events
	}
	return out
}

// foreignData reports whether a keeper has data of another cluster, so that no new database may
// be created: the store was wiped or swapped. Data that an operator gave up for this cluster
// doesn't count. A spec that restores or adopts data can't come from a wiped store. With such a
// spec only data of this cluster counts, because it was in use already.
func (p *pass) foreignData(mode cluster.InitMode) bool {
	var found []cluster.KeeperInfo
	for info := range p.keepersJustHeard() {
		f := info.Foreign
		if f == nil || mode != cluster.InitNew && f.ClusterUID != p.cd.Cluster.UID {
			continue
		}
		if !p.Init.AllowsDiscard(p.cd.Cluster.UID, cluster.DataIdentity{KeeperUID: info.UID, ClusterUID: f.ClusterUID, SystemID: f.SystemID}) {
			found = append(found, info)
		}
	}
	if len(found) == 0 {
		return false
	}
	best := slices.MaxFunc(found, func(a, b cluster.KeeperInfo) int {
		x, y := a.Foreign, b.Foreign
		return cmp.Or(cmp.Compare(x.TimelineID, y.TimelineID), cmp.Compare(x.Checkpoint, y.Checkpoint),
			cmp.Compare(boolInt(!x.Standby), boolInt(!y.Standby)), cmp.Compare(b.UID, a.UID))
	})
	names := ""
	for _, info := range found {
		names += " " + info.UID
	}
	p.addWaiting(event.ForeignData, event.Event{Keeper: best.UID, Why: fmt.Sprintf(
		"so no new database is created. Was the store wiped or swapped? Keepers with data:%s; that of keeper %s looks newest, on timeline %d",
		names, best.UID, best.Foreign.TimelineID)})
	return true
}

// refusals reports the keepers that refuse what the cluster data says.
func (p *pass) refusals() {
	for info := range p.keepersJustHeard() {
		if info.Refuses != nil {
			p.addWaiting(event.RefusalReported, event.Event{Keeper: info.UID, Why: info.Refuses.String()})
		}
	}
}

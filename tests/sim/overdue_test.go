package sim

import (
	"slices"
	"time"

	"stolon/internal/cluster"
)

// findOverdue looks for what the leading sentinel has been shown for long and does nothing
// about. The limits are those of doc/protocol.md, and time for two more passes.
func (j *judge) findOverdue() {
	next := map[string]time.Time{}
	o := overdue{judge: j, shown: &j.shown, cd: j.shown.view.Data, next: next}
	o.set, o.master = o.cd.Cluster.Spec.Settings(), o.cd.Master()
	o.soon = 2*o.set.SleepInterval.Duration + time.Second
	o.health()
	if !o.hands() {
		if o.master.Status.Healthy {
			o.route()
		} else {
			o.election()
		}
	}
	if o.isRouted() && o.master.Status.Healthy && o.serves() {
		o.standbys()
		o.reinit()
		if o.master.Spec.SynchronousReplication && o.set.Synchronous() {
			o.syncList()
		}
	}
	j.since = next
}

// overdue is what is looked at after a read.
type overdue struct {
	*judge
	*shown
	cd     *cluster.ClusterData
	set    cluster.Settings
	master *cluster.DB
	soon   time.Duration
	next   map[string]time.Time
}

func (o *overdue) hands() bool { return o.view.Switchover != nil || o.view.Request != nil }

func (o *overdue) isRouted() bool { return o.cd.Proxy.Spec.MasterDBUID == o.master.UID }

// serves reports whether the master says that it is one, as its generation asks.
func (o *overdue) serves() bool {
	rep := o.report(o.master)
	return rep != nil && rep.Healthy && rep.Generation == o.master.Generation && (rep.Primary || !o.isOurs(o.master)) == (o.master.Spec.Role == cluster.RoleMaster)
}

// health looks for the silent and the sick that count as well, and for those that are well and
// count as failed (doc/protocol.md S7).
func (o *overdue) health() {
	silence := max(o.set.FailInterval.Duration, 2*o.set.SleepInterval.Duration+storeTimeout)
	for _, uid := range cluster.SortedKeys(o.cd.Keepers) {
		if last := o.reported[uid]; o.cd.Keepers[uid].Status.Healthy {
			o.due(o.next, silence+o.soon, "%s counts as well, which was last heard of at %s", uid, last.Sub(o.s.start))
		}
	}
	for _, uid := range cluster.SortedKeys(o.cd.DBs) {
		db := o.cd.DBs[uid]
		k, rep := o.cd.Keepers[db.Spec.KeeperUID], o.report(db)
		fresh := o.shown.at.Sub(o.reported[k.UID]) < 2*o.set.SleepInterval.Duration
		switch {
		case rep == nil || !fresh || k.Status.ForceFail:
		case rep.Healthy && !db.Status.Healthy:
			o.due(o.next, o.soon, "db %s counts as failed, which is reported in health", uid)
		case !rep.Healthy && db.Status.Healthy && db.Status.CurrentGeneration > 0 && rep.LoginError == "" && !o.hands():
			o.due(o.next, max(o.set.FailInterval.Duration, 10*time.Second)+o.soon, "db %s counts as well, which is reported in bad health", uid)
		}
	}
}

// haveCut reports whether each proxy says that it leads where it shall. One whose key has gone is
// remembered for a while (doc/protocol.md S4).
func (o *overdue) haveCut() bool {
	for uid, p := range o.promises {
		if _, there := o.view.Proxies[uid]; !there && o.shown.at.Sub(p.until) < o.set.ProxyTimeout.Duration+25*time.Second {
			return false
		}
	}
	for _, px := range o.view.Proxies {
		if px.Generation != o.cd.Proxy.Generation {
			return false
		}
	}
	return !slices.ContainsFunc(o.cd.Proxy.Spec.EnabledProxies, func(uid string) bool { _, ok := o.view.Proxies[uid]; return !ok })
}

// heir returns a standby that can take the master's place without a doubt, nil for none (S9).
func (o *overdue) heir() *cluster.DB {
	sync := o.master.Spec.SynchronousReplication
	inSync := cluster.Intersect(o.master.Spec.SynchronousStandbys, o.master.Status.SynchronousStandbys)
	for _, uid := range cluster.SortedKeys(o.cd.DBs) {
		db := o.cd.DBs[uid]
		if uid == o.master.UID || !o.isSound(db, o.cd) || !canBeMaster(o.cd.Keepers[db.Spec.KeeperUID]) || sync && !slices.Contains(inSync, uid) {
			continue
		}
		rep := o.report(db)
		lag := int64(o.master.Status.XLogPos) - int64(rep.XLogPos)
		if rep.TimelineID == o.master.Status.TimelineID && (sync || lag <= int64(o.set.MaxStandbyLag)) {
			return db
		}
	}
	return nil
}

// election looks for a failed master that could be replaced (doc/protocol.md S2 and S9).
func (o *overdue) election() {
	heir := o.heir()
	switch {
	case heir == nil:
	case o.isRouted():
		o.due(o.next, o.soon, "clients are led to %s, which has failed, and %s could take its place", o.master.UID, heir.UID)
	case o.haveCut():
		o.due(o.next, storeTimeout+o.soon, "%s has failed, all proxies have cut, and %s is not elected", o.master.UID, heir.UID)
	}
}

// route looks for a master that serves without clients (doc/protocol.md S12).
func (o *overdue) route() {
	if o.cd.Proxy.Spec.MasterDBUID == "" && o.serves() && o.haveCut() {
		o.due(o.next, o.soon, "%s serves, and no client is led to it", o.master.UID)
	}
}

// standbys looks for keepers without a db where there are too few standbys, and for standbys that
// don't follow the master.
func (o *overdue) standbys() {
	others := len(o.cd.DBs) - 1
	for _, uid := range cluster.SortedKeys(o.cd.Keepers) {
		k := o.cd.Keepers[uid]
		if others < int(o.set.MaxStandbysPerSender) && o.cd.DBOf(uid) == nil && k.Status.Healthy && !k.Status.ForceFail {
			o.due(o.next, o.soon, "%s has no db, and there are %d standbys", uid, others)
		}
	}
	proven := !o.master.Spec.SynchronousReplication || len(o.master.Status.SynchronousStandbys) > 0
	for _, uid := range cluster.SortedKeys(o.cd.DBs) {
		db := o.cd.DBs[uid]
		if f := db.Spec.FollowConfig; uid != o.master.UID && proven && (f == nil || f.DBUID != o.master.UID) {
			o.due(o.next, o.soon, "db %s doesn't follow the master %s", uid, o.master.UID)
		}
	}
}

// reinit looks for a standby that is to be copied anew, and could be (doc/protocol.md S19).
func (o *overdue) reinit() {
	req := o.view.Reinit
	if req == nil || o.cd.DBs[req.DB] == nil {
		return
	}
	for _, uid := range o.able() {
		if uid != req.DB {
			o.due(o.next, 3*o.soon, "db %s is to be copied anew, and %s could take over", req.DB, uid)
			return
		}
	}
}

// able returns the standbys that stream, and that can take any part.
func (o *overdue) able() (uids []string) {
	for _, uid := range cluster.SortedKeys(o.cd.DBs) {
		db := o.cd.DBs[uid]
		if k := o.cd.Keepers[db.Spec.KeeperUID]; uid != o.master.UID && o.isSound(db, o.cd) && o.streams(db, o.master) && canBeMaster(k) && canBeSynchronous(k) {
			uids = append(uids, uid)
		}
	}
	return uids
}

// syncList looks for commits that wait for a standby that is gone while another one could confirm
// them, and for standbys in sync that don't count as that (doc/protocol.md S8 and S16).
func (o *overdue) syncList() {
	m, rep := o.master, o.report(o.master)
	able := o.able()
	listed := cluster.Intersect(m.Spec.SynchronousStandbys, able)
	for _, uid := range m.Spec.SynchronousStandbys {
		if slices.Contains(rep.Missing, uid) && len(able) >= max(1, int(o.set.MinSynchronousStandbys)) {
			o.due(o.next, 3*o.soon, "commits wait for %s, to which nothing is sent, and %v stream", uid, able)
		}
		if slices.Contains(listed, uid) && slices.Contains(rep.SynchronousStandbys, uid) && rep.SyncGeneration == m.Generation && !slices.Contains(m.Status.SynchronousStandbys, uid) {
			o.due(o.next, o.soon, "%s does not count as in sync, which it is", uid)
		}
	}
	if len(m.Spec.SynchronousStandbys) < min(int(o.set.MaxSynchronousStandbys), len(able)) {
		o.due(o.next, 2*o.soon, "commits wait for %v, and %v stream", m.Spec.SynchronousStandbys, able)
	}
	// As many failure domains as possible are covered (S17).
	zone := func(uid string) string { return o.view.Keepers[o.cd.DBs[uid].Spec.KeeperUID].Zone }
	covered := []string{"", zone(m.UID)}
	for _, uid := range listed {
		covered = append(covered, zone(uid))
	}
	if len(listed) == 0 || len(listed) != len(m.Spec.SynchronousStandbys) || !slices.ContainsFunc(listed, func(uid string) bool { return slices.Contains(covered[:2], zone(uid)) }) {
		return
	}
	for _, uid := range able {
		if !slices.Contains(covered, zone(uid)) {
			o.due(o.next, 3*o.soon, "commits wait for %v, and %s is in another zone", listed, uid)
		}
	}
}

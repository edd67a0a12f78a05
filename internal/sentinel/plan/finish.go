package plan

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"time"

	"stolon/internal/cluster"
)

// copySpec copies the cluster's settings to the spec of each DB.
func (p *pass) copySpec() {
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		s := db.Spec
		s.RequestTimeout = p.settings.RequestTimeout
		s.MaxStandbys = p.settings.MaxStandbys
		s.UsePgrewind = p.settings.UsePgrewind
		s.PGParameters = p.settings.PGParameters
		s.PGHBA = p.settings.PGHBA
		s.AdditionalWalSenders = p.settings.AdditionalWalSenders
		s.AdditionalReplicationSlots = nil
		if isMasterType(db) {
			s.AdditionalReplicationSlots = p.settings.AdditionalMasterReplicationSlots
		}
	}
}

// bumpGenerations increases the generation of every DB whose spec has changed. An elected DB
// always gets a new generation: a former master may have the same spec as before, but must show
// that it has become a primary again. The master also gets one if it must report again which
// standbys are in sync.
func (p *pass) bumpGenerations() {
	for uid, db := range p.cd.DBs {
		old := p.old.DBs[uid]
		elected := p.elected != nil && p.elected.DB == uid
		proves := p.proveAgain && uid == p.cd.Cluster.Status.Master
		if old != nil && db.Generation == old.Generation && (elected || proves || !equalJSON(db.Spec, old.Spec)) {
			db.Generation++
		}
	}
}

// keepRecords keeps the record of the last election while it is valid, and the marks of forked
// DBs while these exist. If another WAL client may have confirmed commits of clients in the name of
// a listed standby, that standby may lack them, and the record would say otherwise to a leader that
// hasn't heard of the master.
func (p *pass) keepRecords() {
	for _, uid := range p.Forked {
		if p.cd.DBs[uid] == nil {
			p.out.Ext = append(p.out.Ext, ExtWrite{Name: ExtForked + uid})
		}
	}
	p.dropCopyOrders()
	master := p.cd.Master()
	r := p.elected
	if r == nil && master != nil {
		r = p.validElection(master)
	}
	// A sentinel of 0.17 that routes clients changes no record.
	routed := r != nil && (r.Routed || p.cd.Proxy.Spec.MasterDBUID == master.UID || p.routeBefore() == master.UID)
	if r == nil || !cluster.SameSet(r.SynchronousStandbys, master.Spec.SynchronousStandbys) || routed && p.isAnyDoubted(r.SynchronousStandbys, master) {
		if p.Election != nil {
			p.out.Ext = append(p.out.Ext, ExtWrite{Name: ExtElection})
		}
		return
	}
	next := *r
	next.Generation, next.Routed = master.Generation, routed
	next.AlwaysWaited = (p.elected != nil || r.AlwaysWaited) && len(master.Spec.SynchronousStandbys)+len(master.Spec.ExternalSynchronousStandbys) > 0 &&
		(p.runsOurKeeper(master) || !p.isHeardOf(master))
	if !equalJSON(&next, p.Election) {
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: ExtElection, Value: next})
	}
}

// refreshAfter returns how old the recorded time of health may become. It is short enough that no
// keeper is removed earlier than deadKeeperRemovalInterval says.
func (p *pass) refreshAfter() time.Duration {
	return min(10*time.Minute, p.settings.DeadKeeperRemovalInterval.Duration/4)
}

// finish decides whether there is anything to write. Changed positions alone are written once per
// sleepInterval, and times of health alone only when they are old. So a healthy idle cluster
// writes only heartbeats.
func (p *pass) finish() {
	refresh := p.isRecordStale() || p.NewLeader && len(p.cd.DBs) > 0
	if len(p.out.Ext) == 0 && !p.lossNoted && !refresh && equalJSON(withoutVolatile(p.cd), withoutVolatile(p.old)) {
		return
	}
	p.keepReplayed()
	p.setChangeTimes()
	p.out.Data = p.cd
}

// withoutVolatile returns cd without the parts that change all the time. The result shares the
// rest with cd.
func withoutVolatile(cd *cluster.ClusterData) *cluster.ClusterData {
	out, cl := *cd, *cd.Cluster
	out.ChangeTime, cl.ChangeTime, out.Cluster = time.Time{}, time.Time{}, &cl
	out.Keepers, out.DBs = maps.Clone(cd.Keepers), maps.Clone(cd.DBs)
	for uid, k := range cd.Keepers {
		if k != nil {
			k := *k
			// This is written together with the decision that it causes.
			k.ChangeTime, k.Status.LastHealthyTime, k.Status.Ended, k.Status.DiedAfter, out.Keepers[uid] = time.Time{}, time.Time{}, "", "", &k
		}
	}
	for uid, db := range cd.DBs {
		if db != nil {
			db := *db
			db.ChangeTime, db.Status.XLogPos, db.Status.OlderWalFile, out.DBs[uid] = time.Time{}, 0, "", &db
		}
	}
	return &out
}

// isRecordStale reports whether the records are too old for the next leader, for tools, or for
// sentinels of 0.17. These compare the positions of DBs in the cluster data, which must be from
// about the same moment.
func (p *pass) isRecordStale() bool {
	for uid, k := range p.cd.Keepers {
		if old := p.old.Keepers[uid]; old != nil && k.Status.Healthy && k.Status.LastHealthyTime.Sub(old.Status.LastHealthyTime) > p.refreshAfter() {
			return true
		}
	}
	age := p.Wall.Sub(p.old.ChangeTime)
	if age >= 0 && age < p.settings.SleepInterval.Duration {
		return false
	}
	for uid, db := range p.cd.DBs {
		if old := p.old.DBs[uid]; old != nil && (db.Status.XLogPos != old.Status.XLogPos || db.Status.OlderWalFile != old.Status.OlderWalFile) {
			return true
		}
	}
	return false
}

// setChangeTimes sets the change time of each part that has changed.
func (p *pass) setChangeTimes() {
	p.cd.ChangeTime = p.Wall
	if !equalJSON(p.cd.Cluster, p.old.Cluster) {
		p.cd.Cluster.ChangeTime = p.Wall
	}
	if !equalJSON(p.cd.Proxy, p.old.Proxy) {
		p.cd.Proxy.ChangeTime = p.Wall
	}
	for uid, k := range p.cd.Keepers {
		if !equalJSON(k, p.old.Keepers[uid]) {
			k.ChangeTime = p.Wall
		}
	}
	for uid, db := range p.cd.DBs {
		if !equalJSON(db, p.old.DBs[uid]) {
			db.ChangeTime = p.Wall
		}
	}
}

// equalJSON compares the JSON of two values. For 0.17, null and an empty list differ.
func equalJSON[T any](a, b *T) bool {
	if a == nil || b == nil {
		return a == b
	}
	if reflect.DeepEqual(a, b) {
		return true // the usual case, and much cheaper to check
	}
	x, err := json.Marshal(a)
	if err != nil {
		panic("decide: compare: " + err.Error())
	}
	y, err := json.Marshal(b)
	if err != nil {
		panic("decide: compare: " + err.Error())
	}
	return bytes.Equal(x, y)
}

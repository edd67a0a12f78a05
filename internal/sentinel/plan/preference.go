package plan

import (
	"cmp"
	"slices"

	"stolon/internal/cluster"
)

// Operators can prefer some keepers as master, and want the synchronous standbys in other failure
// domains than the master. Both only choose among equally safe DBs (doc/protocol.md S17).

// priority returns the priority of the DB's keeper.
func (p *pass) priority(db *cluster.DB) int {
	return p.mem.keepers[db.Spec.KeeperUID].info.EffectivePriority()
}

// byPriority sorts DBs that could all take over without loss: those with healthy disks first,
// then by priority. Otherwise it keeps their order.
func (p *pass) byPriority(dbs []*cluster.DB) {
	slices.SortStableFunc(dbs, func(a, b *cluster.DB) int {
		return cmp.Or(cmp.Compare(boolInt(p.hasGoodDisks(b.Spec.KeeperUID)), boolInt(p.hasGoodDisks(a.Spec.KeeperUID))), cmp.Compare(p.priority(b), p.priority(a)))
	})
}

// zone returns the failure domain of the DB's keeper, "" if unknown.
func (p *pass) zone(uid string) string {
	return p.mem.keepers[p.cd.DBs[uid].Spec.KeeperUID].info.Zone
}

// isInNewZone reports whether the DB is in another failure domain than the master and the listed
// standbys.
func (p *pass) isInNewZone(uid string, listed []string, master *cluster.DB) bool {
	zone := p.zone(uid)
	return zone != "" && zone != p.zone(master.UID) && !slices.ContainsFunc(listed, func(other string) bool { return other != uid && p.zone(other) == zone })
}

// spreadOverZones replaces a listed standby, whose zone the master or another listed standby
// covers, by one in a new zone. It changes one standby at a time, and skips standbys that lag,
// because writes would wait for them. A standby in prev is in sync. If it seems to lag, that is
// because its report and the master's are from different moments.
func (p *pass) spreadOverZones(listed, prev []string, standbys []*cluster.DB, master *cluster.DB) []string {
	spare := slices.IndexFunc(listed, func(uid string) bool { return !p.isInNewZone(uid, listed, master) })
	if spare < 0 {
		return listed
	}
	for _, db := range standbys {
		if slices.Contains(listed, db.UID) || !p.isInNewZone(db.UID, listed, master) || !p.canConfirmCommits(db, master) ||
			!slices.Contains(prev, db.UID) && db.Status.XLogPos+nearlyThere <= master.Status.XLogPos {
			continue
		}
		next := slices.Clone(listed)
		next[spare] = db.UID
		if p.anyCanBeMaster(next) || !p.anyCanBeMaster(listed) {
			return next
		}
	}
	return listed
}
